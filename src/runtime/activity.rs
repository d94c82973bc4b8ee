//! Counts requests and guards, so that a shutdown can wait for them.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::runtime::incident::IncidentLog;
use crate::runtime::refusals::Refusals;
use crate::runtime::sections;

/// The live requests and guards of one `Redlock` and its clones in one process, and the state of
/// its shutdown.
#[derive(Default)]
pub(crate) struct Activity {
    /// Each pending request and each guard holds a token of this tracker.
    pub(crate) users: TaskTracker,
    /// Cancelled when no more locks may be granted, except to the running sections of a drain.
    pub(crate) closing: CancellationToken,
    /// Cancelled when the running *sections*, the user's code under a lock, must be dropped. A
    /// shutdown cancels this token at once, and a drain does so shortly before its time limit.
    pub(crate) stopping: CancellationToken,
    /// How many sections were dropped, or were refused a lock, because `stopping` was cancelled.
    pub(crate) stopped: AtomicUsize,
    pub(crate) refusals: Refusals,
    /// How many sections were dropped because their runtime ended.
    pub(crate) abandoned: AtomicUsize,
    /// How many of the `abandoned` sections a drain has already reported.
    pub(crate) abandoned_reported: AtomicUsize,
    pub(crate) incidents: Arc<IncidentLog>,
}

impl Activity {
    /// A forked child counts only its own requests and guards, but inherits a shutdown.
    pub(crate) fn new(parent: Option<&Self>) -> Self {
        let activity = Self::default();
        // Check `users` and not `closing`: reading a `CancellationToken` takes a mutex, which may
        // have been locked at the fork.
        if parent.is_some_and(|parent| parent.users.is_closed()) {
            activity.close();
        }
        activity
    }

    /// Completes when the request that polls this future must be refused. A drain lets sections
    /// finish, so a request inside a section is refused only when the sections are stopped.
    pub(crate) async fn until_refused(&self) {
        self.closing.cancelled().await;
        if sections::is_inside(self) {
            self.stopping.cancelled().await;
        }
    }

    /// Stops the granting of locks.
    pub(crate) fn close(&self) {
        self.closing.cancel();
        self.users.close();
    }
}
