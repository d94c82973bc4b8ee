//! Counts requests and guards, so that a shutdown can wait for them.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::runtime::incident::Incidents;

/// Shared by all clones of one `Redlock` in one process.
#[derive(Default)]
pub(crate) struct Activity {
    /// Each pending request and each guard holds a token of this tracker, which costs a pointer and an atomic count.
    pub(crate) users: TaskTracker,
    /// Cancelled when no more locks may be granted.
    pub(crate) closing: CancellationToken,
    /// Cancelled when running sections must be dropped: by a shutdown together with `closing`, by a drain near its limit.
    pub(crate) stopping: CancellationToken,
    /// How many sections `stopping` has dropped.
    pub(crate) stopped: AtomicUsize,
    /// How many sections were dropped because their runtime ended.
    pub(crate) abandoned: AtomicUsize,
    /// How many of those a drain has reported.
    pub(crate) abandoned_reported: AtomicUsize,
    pub(crate) incidents: Arc<Incidents>,
}

impl Activity {
    /// A forked child counts only its own requests and guards, but inherits a shutdown.
    pub(crate) fn new(parent: Option<&Self>) -> Self {
        let activity = Self::default();
        // Unlike a token, the tracker is read without a mutex.
        if parent.is_some_and(|parent| parent.users.is_closed()) {
            activity.close();
        }
        activity
    }

    /// From now on, no lock is granted.
    pub(crate) fn close(&self) {
        self.closing.cancel();
        self.users.close();
    }
}
