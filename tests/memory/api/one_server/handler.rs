//! The code for handlers in `docs/one-server.md`, letter for letter but for `pub(crate)`.

use redquorum::{HoldError, Redlock, Wait};
use std::future::Future;
use std::time::Duration;

pub(crate) async fn spawn_or_skip(
    redlock: &Redlock,
    key: &str,
    work: impl Future<Output = anyhow::Result<()>> + Send + 'static,
) -> anyhow::Result<bool> {
    let longest_work = Duration::from_secs(15 * 60);
    let request = redlock.lock(key).wait(Wait::No).max_hold(longest_work);
    let running = request.run_spawned(async move |_| Ok::<_, HoldError>(work.await));
    match running.await {
        Ok(result) => result.map(|()| true),
        Err(error) if error.is_busy() => Ok(false),
        Err(error) => Err(error.into()),
    }
}
