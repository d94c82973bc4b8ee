//! A lock behind a trait that returns a guard. Each caller passes its own TTL and wait.

use std::future::Future;
use std::time::Duration;

use anyhow::Result;
use redquorum::{Guard, Redlock, ReleaseError};

/// Your own trait.
pub trait Locker {
    type Guard: Send;

    /// Returns `None` if somebody else still holds the lock after `wait`. Returns an error if the
    /// server can't grant locks within `wait`, and may do so early if that is already certain.
    fn acquire(
        &self,
        key: &str,
        ttl: Duration,
        wait: Duration,
    ) -> impl Future<Output = Result<Option<Self::Guard>>> + Send;

    /// Returns false if the lock had expired or was lost. After an error, the release goes on in the
    /// background. Dropping the guard releases the lock too.
    fn release(&self, guard: Self::Guard) -> impl Future<Output = Result<bool>> + Send;
}

/// Connect the client with the recipe's builder, which sets `max_pause`.
pub struct RedisLocker(pub Redlock);

impl Locker for RedisLocker {
    type Guard = Guard;

    async fn acquire(&self, key: &str, ttl: Duration, wait: Duration) -> Result<Option<Guard>> {
        let request = self.0.lock(key).ttl(ttl);
        // A wait of zero would also give up at once while the server stalls or restarts.
        let request = if wait.is_zero() {
            request.fail_if_busy()
        } else {
            request.wait(wait)
        };
        match request.await {
            Ok(guard) => Ok(Some(guard)),
            Err(error) if error.is_busy() => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    async fn release(&self, guard: Guard) -> Result<bool> {
        match guard.release().await {
            Ok(_) => Ok(true),
            Err(ReleaseError::NotHeld { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}
