//! The thread `redquorum-log`, which passes the queued lines to the subscriber and reports how many
//! were lost. The functions that wait for this thread are here too.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use tracing::Dispatch;

use super::{Line, has_subscriber, statement};
use crate::runtime::clock::Clock;
use crate::runtime::flush;
use crate::runtime::outbox::Outbox;
use crate::runtime::per_process::PerProcess;
use crate::settings::timing::{LOST_LINES_PAUSE, REPORT_TIMEOUT, STUCK_THREAD};

const THREAD_NAME: &str = "redquorum-log";

const TARGET: &str = "redquorum::log";

/// A forked child leaves its parent's lines to the parent.
static LINES: PerProcess<Outbox<Line>> = PerProcess::new();

/// Set once starting the thread has failed. Every request reads this flag, so it has no mutex.
static MAY_LACK_THREAD: AtomicBool = AtomicBool::new(false);

/// Queues a line, or returns `false` if `capacity` lines are waiting. Starts the thread if needed.
pub(super) fn queue(line: Line, capacity: usize) -> bool {
    flush_at_exit();
    let lines = &*LINES;
    let is_queued = lines.add(line, capacity);
    let started = lines.start_thread(THREAD_NAME, || write_lines(LostLines::new()));
    if started.is_err() {
        MAY_LACK_THREAD.store(true, Ordering::Relaxed);
    }
    is_queued
}

/// Returns a guard. Each [`flush()`] also waits for the lines queued while the guard lives.
pub(crate) fn announce() -> impl Drop {
    flush_at_exit();
    LINES.announce()
}

/// Like [`Outbox::flush`], for the queued lines.
pub(crate) fn flush() -> impl FnMut() -> bool + Send {
    write_if_without_thread();
    LINES.flush(REPORT_TIMEOUT)
}

/// Like [`catch_up`], but waits longer if the lock `was_lost`. A holder can see the loss before the
/// warning is even queued, and may then exit at once.
pub(crate) async fn wait_after_release(clock: Clock, was_lost: bool) {
    if was_lost {
        // Boxed, to keep the future of every release small.
        Box::pin(flush::until(clock, || LINES.emptied(), flush())).await;
    } else {
        catch_up(clock).await;
    }
}

/// Waits for the queued lines, at the end of a call that leaves its caller without a lock. The
/// program may flush its own log next, and queued lines keep the program's spans open. The wait
/// ends once the writer has been behind for [`STUCK_THREAD`], so a stuck log delays no later calls.
pub(crate) async fn catch_up(clock: Clock) {
    let is_worth_waiting = || LINES.behind_for().is_some_and(|time| time < STUCK_THREAD);
    if LINES.newest_satisfies(Outbox::is_behind) && is_worth_waiting() {
        let mut is_flushed = flush();
        let is_over = move || is_flushed() || !is_worth_waiting();
        Box::pin(flush::until(clock, || LINES.emptied(), is_over)).await;
    }
}

/// Writes the queued lines on the current thread if the writer thread could not be started.
/// Otherwise nobody would see the warning about the limit on threads. The subscriber may block, so
/// call this only from a function that the program has called, and never from background work.
pub(crate) fn write_if_without_thread() {
    while MAY_LACK_THREAD.load(Ordering::Relaxed)
        && let Some(line) = LINES.take_without_thread()
    {
        line.write();
    }
}

/// Makes the process wait for the queued lines when it returns from `main` or calls `exit`.
fn flush_at_exit() {
    static IS_REGISTERED: AtomicBool = AtomicBool::new(false);

    extern "C" fn wait_for_lines() {
        flush::block_until(LINES.flush(STUCK_THREAD));
    }

    if !IS_REGISTERED.load(Ordering::Relaxed) && !IS_REGISTERED.swap(true, Ordering::Relaxed) {
        // This fails only if memory is exhausted.
        shutdown_hooks::add_shutdown_hook(wait_for_lines);
    }
}

/// Blocks until the subscriber has received all queued lines, however long that takes.
#[cfg(feature = "testing")]
pub fn wait_for_log() {
    flush::block_until(LINES.flush(REPORT_TIMEOUT));
    let (written, is_written) = std::sync::mpsc::channel::<()>();
    let statement = statement!(EVENT, "event", TRACE, TARGET);
    let last = Line::without_context(statement, Box::new(|| drop(written)), None);
    queue(last, usize::MAX);
    is_written.recv().expect_err("nothing is sent");
}

fn write_lines(mut lost: LostLines) {
    let lines = &*LINES;
    loop {
        let mut has_panicked = false;
        let mut has_caught_up = false;
        if let Some(line) = lines.next(lost.due_in()) {
            lost.subscriber = line.subscriber();
            has_panicked = !line.write();
            has_caught_up = !has_panicked && lines.is_empty();
        }
        lost.count += u64::from(has_panicked) + lines.take_dropped();
        if lost.count > 0 && (has_caught_up || lost.due_in().is_zero()) {
            lines.note_busy();
            has_panicked |= !lost.report();
        }
        if lost.count == 0 {
            lost.subscriber = None;
        }
        // A panic can corrupt the subscriber's thread-locals, so continue on a new thread. For
        // example, the buffer of `tracing_subscriber::fmt` would grow with each later line.
        if has_panicked && continue_on_new_thread(lost.clone()) {
            return;
        }
    }
}

fn continue_on_new_thread(lost: LostLines) -> bool {
    let successor = thread::Builder::new().name(THREAD_NAME.into());
    successor.spawn(|| write_lines(lost)).is_ok()
}

/// Counts the lines lost to a full queue or a panicking subscriber, until that count is logged.
#[derive(Clone)]
struct LostLines {
    count: u64,
    /// The subscriber of the latest line.
    subscriber: Option<Dispatch>,
    last_try: Instant,
}

impl LostLines {
    fn new() -> Self {
        Self {
            count: 0,
            subscriber: None,
            last_try: Instant::now(),
        }
    }

    fn due_in(&self) -> Duration {
        match self.count {
            0 => Duration::MAX,
            _ => LOST_LINES_PAUSE.saturating_sub(self.last_try.elapsed()),
        }
    }

    /// Logs the count. Returns `false` if the subscriber has panicked.
    fn report(&mut self) -> bool {
        let count = self.count;
        let message =
            "log lines were lost, because the subscriber was blocked, too slow or panicked";
        let statement = statement!(EVENT, "event", WARN, TARGET, "message", "count");
        let write = move || {
            if has_subscriber() {
                tracing::event!(target: TARGET, tracing::Level::WARN, count, "{message}");
            } else {
                statement.write_to_logger(message.to_owned(), &[&count]);
            }
        };
        let line = Line::without_context(statement, Box::new(write), self.subscriber.clone());
        let is_written = line.write();
        self.last_try = Instant::now();
        if is_written {
            self.count = 0;
        }
        is_written
    }
}
