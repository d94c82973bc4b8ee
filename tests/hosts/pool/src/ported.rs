//! The code of `docs/one-server.md`, letter for letter but for `pub(crate)`.

use redquorum::{Builder, Redlock};
use std::future::Future;
use std::time::Duration;

pub(crate) fn configure(url: &str) -> Builder {
    Redlock::builder().masters([url])
}

pub(crate) async fn connect(builder: Builder) -> anyhow::Result<Redlock> {
    let redlock = builder.build()?;
    // `build` does not connect. This does, and it also returns if the server is down.
    redlock.masters().await;
    Ok(redlock)
}

/// Does the work and returns true, or returns false if somebody else holds the lock.
pub(crate) async fn run_or_skip(
    redlock: &Redlock,
    key: &str,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<bool> {
    let longest_work = Duration::from_secs(15 * 60);
    let request = redlock.lock(key).auto_extend().max_hold(longest_work);
    let guard = match request.try_once().await {
        Ok(guard) => guard,
        Err(error) if error.is_busy() => return Ok(false),
        Err(error) => return Err(error.into()),
    };
    tokio::select! {
        biased;
        reason = guard.lost() => anyhow::bail!("the lock {key} is lost: {reason}"),
        result = work => result?,
    }
    if let Err(error) = guard.release().await {
        eprintln!("{key}: {error}");
    }
    Ok(true)
}
