//! An orderly end of the program. Only the owner of a guard ever releases its lock; a shutdown makes requests
//! and sections drop theirs, and waits for the rest.

use std::time::Duration;

use thiserror::Error;
use tokio::time::timeout;

use crate::Redlock;
use crate::runtime::activity::Activity;

/// [`Redlock::shutdown`] reached its time limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the shutdown did not finish within {limit:?}: {}; what is not released expires after its TTL", match active {
    0 => "masters have not confirmed all releases".to_owned(),
    _ => format!("guards or requests are still alive ({active})"),
})]
#[non_exhaustive]
pub struct ShutdownError {
    /// The time limit.
    pub limit: Duration,
    /// The guards that were not dropped, and the requests that were not polled.
    pub active: usize,
}

impl Redlock {
    /// Ends all locking through this `Redlock` and its clones, and waits up to `limit` for the releases.
    ///
    /// 1. New and waiting requests fail with [`LockError::Shutdown`](crate::LockError::Shutdown).
    /// 2. Each [`hold`](crate::Request::hold) section is dropped at its next `.await`, and then its lock is
    ///    released. A section with [`finish_on_loss`](crate::Request::finish_on_loss) may finish.
    /// 3. It waits until all guards are released or dropped, and then until a quorum has confirmed each release, or the
    ///    key has expired.
    ///
    /// It never takes a lock from a guard, whose owner may be in the middle of a write. Such owners can watch
    /// [`shutting_down`](Self::shutting_down). In a forked child, the guards and requests that the parent had at
    /// the fork count until the child drops them.
    ///
    /// # Errors
    ///
    /// [`ShutdownError`] at the limit. The remaining guards stay valid, and you can call it again.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime, or in one without its timer.
    ///
    /// # Cancel safety
    ///
    /// The shutdown begins at the first poll, and can't be undone.
    pub async fn shutdown(&self, limit: Duration) -> Result<(), ShutdownError> {
        let Activity { users, shutdown } = &self.coordinator.activity;
        shutdown.cancel();
        users.close();
        let released = async {
            users.wait().await;
            self.settled().await;
            self.coordinator.unconfirmed().closed().await;
        };
        timeout(limit, released).await.map_err(|_| ShutdownError {
            limit,
            active: users.len(),
        })
    }

    /// Waits until a [`shutdown`](Self::shutdown) begins. Race it with work that holds a guard.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing.
    pub async fn shutting_down(&self) {
        self.coordinator.activity.shutdown.cancelled().await;
    }
}
