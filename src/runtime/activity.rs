//! Counts requests and guards, so that a shutdown can wait for them.

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Shared by all clones of one `Redlock`.
#[derive(Default)]
pub(crate) struct Activity {
    /// Each pending request and each guard has one of its tokens: a pointer and an atomic count.
    pub(crate) users: TaskTracker,
    pub(crate) shutdown: CancellationToken,
}
