use redquorum::Redlock;
use std::future::Future;
use std::time::Duration;

const OLD_TTL: Duration = Duration::from_secs(60);

/// Does the work and returns true, or returns false if somebody else holds the lock.
pub async fn run_or_skip(
    redlock: &Redlock,
    key: &str,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<bool> {
    let request = redlock.lock(key).auto_extend().max_hold(OLD_TTL);
    let guard = match request.fail_if_busy().await {
        Ok(guard) => guard,
        Err(error) if error.is_busy() => return Ok(false),
        Err(error) => return Err(error.into()),
    };
    let result = work.await;
    if let Err(error) = guard.release().await {
        eprintln!("{error}"); // only logged, because the work is done
    }
    result.map(|()| true)
}
