use redquorum::{Guard, LockError, Redlock};
use std::time::Duration;

pub async fn acquire_lease(redlock: &Redlock, key: &str) -> Result<Guard, LockError> {
    let request = redlock.lock(key).auto_extend().max_hold(Duration::MAX);
    request.fail_if_busy().await
}
