//! Limits how long a listing waits for the masters that are slower than its quorum.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::settings::timing::LONG_TIMEOUT;

/// The time that one listing may still spend on waiting for a minority. All steps of the listing
/// share it, because a master that is a little late in each of a thousand steps is very late.
pub(super) struct Grace {
    left: Duration,
    used: Duration,
}

impl Grace {
    /// One second, and half of the time that the quorum takes. Healthy masters need the second
    /// part, because they differ by more in a longer scan.
    pub(super) fn short() -> Self {
        Self::new(LONG_TIMEOUT)
    }

    /// Only the timeout of each command limits the wait.
    pub(super) fn unlimited() -> Self {
        Self::new(Duration::MAX)
    }

    fn new(left: Duration) -> Self {
        let used = Duration::ZERO;
        Self { left, used }
    }

    /// Waits for the rest of the masters, in a step that `began` earlier and that a quorum has just
    /// finished. Drops `rest` when the grace is used up.
    pub(super) async fn wait(&mut self, began: Instant, rest: impl Future<Output = ()>) {
        let finished = Instant::now();
        self.left = self.left.saturating_add((finished - began) / 2);
        let _ = timeout(self.left, rest).await;
        let waited = finished.elapsed();
        self.left = self.left.saturating_sub(waited);
        self.used += waited;
    }

    pub(super) fn used(&self) -> Duration {
        self.used
    }
}
