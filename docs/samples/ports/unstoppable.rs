use redquorum::{Builder, Redlock};
use std::future::Future;
use std::time::Duration;

const OLD_TTL: Duration = Duration::from_secs(15 * 60);

/// Use this in place of `Redlock::builder()`.
///
/// Until the server has run for one TTL, the first client to connect waits through the whole
/// `max_pause`. So does the next client to start after a `FLUSHDB`.
pub fn builder() -> Builder {
    let max_pause = Duration::from_secs(10);
    Redlock::builder().ttl(OLD_TTL).max_pause(max_pause)
}

/// For a blocking closure, pass `async move { tokio::task::spawn_blocking(job).await? }` as `work`.
pub async fn run_or_skip(
    redlock: &Redlock,
    key: &str,
    work: impl Future<Output = anyhow::Result<()>> + Send + 'static,
) -> anyhow::Result<bool> {
    let guard = match redlock.lock(key).fail_if_busy().await {
        Ok(guard) => guard,
        Err(error) if error.is_busy() => return Ok(false),
        Err(error) => return Err(error.into()),
    };
    // The task owns the guard, so the lock stays with the work if the caller is dropped.
    let working = tokio::spawn(async move {
        let result = work.await;
        if let Err(error) = guard.release().await {
            eprintln!("{error}");
        }
        result
    });
    working.await?.map(|()| true)
}
