//! The sample `stoppable.rs` in a web handler, which spawns its work.

use redquorum::Redlock;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::stoppable::{OLD_TTL, TTL};
use crate::helpers::*;

/// `run_or_skip` with the change that the tutorial advises for a web handler.
pub(super) async fn spawn_or_skip(
    redlock: &Redlock,
    key: &str,
    work: impl Future<Output = anyhow::Result<()>> + Send + 'static,
) -> anyhow::Result<bool> {
    let request = redlock.lock(key).fail_if_busy().max_hold(OLD_TTL);
    match request.hold_spawned(|_lease| work).await {
        Ok(result) => result.map(|()| true),
        Err(error) if error.is_busy() => Ok(false),
        Err(error) => Err(error.into()),
    }
}

#[tokio::test(start_paused = true)]
async fn the_work_of_a_dropped_handler_finishes_while_others_skip() {
    let redlock = redlock(&masters::<1>());
    let (finish, finished) = oneshot::channel();
    let handler = spawn_or_skip(&redlock, KEY, async {
        sleep(3 * TTL).await;
        finish.send(()).unwrap();
        Ok(())
    });
    timeout(ms(100), handler).await.unwrap_err();
    sleep(2 * TTL).await;
    let rival = || spawn_or_skip(&redlock, KEY, async { Ok(()) });
    assert!(!timeout(ms(100), rival()).await.unwrap().unwrap());
    finished.await.expect("the work has finished");
    sleep(ms(100)).await;
    assert!(rival().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_handler_takes_neither_failed_work_nor_an_outage_for_a_skip() {
    let (masters, redlock) = masters_and_client::<1>();
    let work = async { anyhow::bail!("no feed") };
    spawn_or_skip(&redlock, KEY, work).await.unwrap_err();
    masters[0].kill();
    let work = async { Ok(()) };
    spawn_or_skip(&redlock, KEY, work).await.unwrap_err();
}
