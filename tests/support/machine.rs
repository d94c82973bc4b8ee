//! What the machine itself does to a test's timing: other programs have it too.
//!
//! A limit that a test checks with [`Watch`] may be exceeded by eight times the machine's longest
//! stall, but by no more than 500 ms.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::{Mutex, MutexGuard};

const STEP: Duration = Duration::from_millis(1);

/// What a test waits for passes through some threads and servers. Each of them may have to wait for
/// the machine.
const STALLS: u32 = 8;

/// Stalls excuse no more than this: half of what a lost wake-up costs.
const MOST_EXCUSED: Duration = Duration::from_millis(500);

/// Watches, in a thread of its own, for how long the machine keeps a thread
/// waiting that wants to run.
pub struct Watch {
    longest: Arc<AtomicU64>,
    over: Arc<AtomicBool>,
}

impl Watch {
    /// Begins to watch.
    pub fn begin() -> Self {
        let watch = Self {
            longest: Arc::default(),
            over: Arc::default(),
        };
        let longest = watch.longest.clone();
        let over = watch.over.clone();
        std::thread::spawn(move || {
            while !over.load(Ordering::Relaxed) {
                let slept = Instant::now();
                std::thread::sleep(STEP);
                let late = slept.elapsed().saturating_sub(STEP);
                longest.fetch_max(late.as_micros() as u64, Ordering::Relaxed);
            }
        });
        watch
    }

    /// The longest wait since it began.
    pub fn longest_stall(&self) -> Duration {
        Duration::from_micros(self.longest.load(Ordering::Relaxed))
    }

    /// Panics if something took longer than this, and than the machine explains.
    #[track_caller]
    pub fn assert_within(&self, limit: Duration, took: Duration) {
        let stall = self.longest_stall();
        println!("took {took:?}; the machine stalled for {stall:?}");
        assert!(
            took <= limit + (STALLS * stall).min(MOST_EXCUSED),
            "took {took:?} instead of {limit:?}; the machine stalled for {stall:?}"
        );
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
    }
}

/// Keeps the tests of a `timed` suite apart under `cargo test`, which runs one suite at a time.
/// `scripts/test` and nextest's configuration run nothing beside them either.
pub async fn alone() -> MutexGuard<'static, ()> {
    static MACHINE: Mutex<()> = Mutex::const_new(());
    MACHINE.lock().await
}
