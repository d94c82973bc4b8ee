use redquorum::{Guard, LockError, Redlock};
use std::time::Duration;

/// The library renews the lock until the guard is dropped.
pub async fn acquire_lease(
    redlock: &Redlock,
    key: &str,
    ttl: Duration,
) -> Result<Guard, LockError> {
    let request = redlock.lock(key).ttl(ttl).auto_extend();
    request.max_hold(Duration::MAX).fail_if_busy().await
}
