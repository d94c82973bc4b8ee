use redquorum::{Builder, Redlock};
use std::future::Future;
use std::time::Duration;

/// Call `builder().masters([url]).connect().await?` once, and give each task a clone of the result.
pub fn builder() -> Builder {
    Redlock::builder().max_pause(Duration::from_secs(3))
}

/// Does the work and returns true, or returns false if somebody else holds the lock.
pub async fn run_or_skip(
    redlock: &Redlock,
    key: &str,
    ttl: Duration,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<bool> {
    let guard = match redlock.lock(key).ttl(ttl).fail_if_busy().await {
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
