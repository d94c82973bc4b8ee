//! The only way to stderr.
//!
//! A write to stderr can block for ever, as on a pipe that nobody reads, or raise a fatal signal,
//! as at `ulimit -f`. Neither may happen to a process that supervises a job. So after
//! [`start_queue`], only a thread of its own writes. Subcommands that hold no lock write in place.

mod queue;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal, Write};
use std::panic::{self, PanicHookInfo};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use nix::sys::signal::{SigSet, SigmaskHow};

use self::queue::Queue;

/// The longest wait for the sake of the order of lines.
const ORDER_TIMEOUT: Duration = Duration::from_millis(250);

/// The exit gives up on stderr if writing one line takes this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);

static QUEUE: OnceLock<Arc<Queue>> = OnceLock::new();

/// Queues all later writes. `describe_loss` makes the line that says how many lines were dropped.
pub fn start_queue(describe_loss: impl Fn(u64) -> String + Send + 'static) -> io::Result<()> {
    let queue = Arc::new(Queue::new(STALL_TIMEOUT));
    let writer_queue = queue.clone();
    // The thread inherits a mask that blocks all signals. So it takes no signal that is meant for
    // the job, and SIGXFSZ and SIGPIPE only make its write fail.
    let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
    let writer = thread::Builder::new()
        .name("stderr".to_owned())
        .spawn(move || writer_queue.write_forever(handle(), describe_loss));
    mask.thread_set_mask()?;
    writer?;
    QUEUE.get_or_init(|| queue);
    // The default hook would write in place.
    panic::set_hook(Box::new(report_panic));
    Ok(())
}

/// Writes the text, or queues it. Only a write in place can fail.
pub fn write(text: String) -> io::Result<()> {
    match QUEUE.get() {
        Some(queue) => {
            queue.push(text);
            Ok(())
        }
        None => handle().write_all(text.as_bytes()),
    }
}

/// Waits briefly for the queued lines, so that they come before the output of another process.
pub fn catch_up() {
    if let Some(queue) = QUEUE.get() {
        queue.wait_until_empty(ORDER_TIMEOUT);
    }
}

/// Waits for the queued lines before the process ends, unless stderr stalls.
pub fn finish() {
    if let Some(queue) = QUEUE.get() {
        queue.finish();
    }
}

pub fn is_terminal() -> bool {
    handle().is_terminal()
}

fn report_panic(panic: &PanicHookInfo<'_>) {
    let mut text = format!("redquorum {panic}\n");
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        text += &backtrace.to_string();
    }
    let _ = write(text);
    // The panic may end the process.
    catch_up();
}

#[expect(clippy::disallowed_methods, reason = "this module guards the writes")]
fn handle() -> io::Stderr {
    io::stderr()
}
