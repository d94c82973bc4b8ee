//! Lets the releases of dropped guards reach the masters before the process exits. Nobody awaits
//! such a release, and `main` may return right after it has dropped the guard.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Instant;

use super::flush::block_until;
use super::per_process::PerProcess;
use crate::settings::timing::{RELEASE_AT_EXIT, SHORT_TIMEOUT};

/// A forked child does not wait for its parent's releases.
static DELAYS: PerProcess<DelayCounts> = PerProcess::new();

#[derive(Default)]
struct DelayCounts {
    for_quorum: AtomicUsize,
    for_any_master: AtomicUsize,
}

/// Delays the exit of the process until this value and its clones are dropped, but only briefly.
pub(crate) struct ExitDelay(&'static AtomicUsize);

impl ExitDelay {
    /// For a release that has not freed its lock yet. The exit waits up to [`RELEASE_AT_EXIT`].
    pub(crate) fn for_quorum() -> Self {
        wait_at_exit();
        Self::counted_in(&DELAYS.for_quorum)
    }

    /// For a release to a master that may be one of a slow minority. Once all locks are free, the
    /// exit waits up to [`SHORT_TIMEOUT`] more.
    pub(crate) fn for_any_master() -> Self {
        wait_at_exit();
        Self::counted_in(&DELAYS.for_any_master)
    }

    fn counted_in(count: &'static AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::SeqCst);
        Self(count)
    }
}

impl Clone for ExitDelay {
    fn clone(&self) -> Self {
        Self::counted_in(self.0)
    }
}

impl Drop for ExitDelay {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Makes the process wait for the delays when it returns from `main` or calls `exit`.
fn wait_at_exit() {
    static IS_REGISTERED: AtomicBool = AtomicBool::new(false);

    extern "C" fn wait_for_releases() {
        let counts = &*DELAYS;
        let waits = [
            (&counts.for_quorum, RELEASE_AT_EXIT),
            (&counts.for_any_master, SHORT_TIMEOUT),
        ];
        for (count, limit) in waits {
            let began = Instant::now();
            block_until(|| count.load(Ordering::SeqCst) == 0 || began.elapsed() >= limit);
        }
    }

    if !IS_REGISTERED.load(Ordering::Relaxed) && !IS_REGISTERED.swap(true, Ordering::Relaxed) {
        // This fails only if memory is exhausted.
        shutdown_hooks::add_shutdown_hook(wait_for_releases);
    }
}
