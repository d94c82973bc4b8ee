//! Counts requests and guards, so that a shutdown can wait for them.

use std::sync::atomic::AtomicUsize;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Shared by all clones of one `Redlock`.
#[derive(Default)]
pub(crate) struct Activity {
    /// Each pending request and each guard has one of its tokens: a pointer and an atomic count.
    pub(crate) users: TaskTracker,
    /// No more locks are granted.
    pub(crate) closing: CancellationToken,
    /// Sections are dropped. A shutdown cancels this together with `closing`, a drain near its limit.
    pub(crate) stopping: CancellationToken,
    /// How many sections were dropped for that.
    pub(crate) stopped: AtomicUsize,
}
