use redquorum::Redlock;
use std::future::Future;
use std::time::Duration;

const OLD_TTL: Duration = Duration::from_secs(15 * 60);

/// Does the work and returns true, or returns false if somebody else holds the lock.
pub async fn run_or_skip(
    redlock: &Redlock,
    key: &str,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<bool> {
    let request = redlock.lock(key).fail_if_busy().max_hold(OLD_TTL);
    match request.hold(|_lease| work).await {
        Ok(result) => result.map(|()| true),
        Err(error) if error.is_busy() => Ok(false),
        Err(error) => Err(error.into()),
    }
}
