//! Work that can be stopped, as `docs/one-server.md` describes it: handlers, drains and long work.

use std::future::pending;
use std::time::Duration;

use redquorum::{MemoryMaster, Redlock};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::ports::stoppable::run_or_skip;
use super::ports::unstoppable;
use crate::helpers::*;

pub(super) const TTL: Duration = Duration::from_secs(10);
pub(super) const OLD_TTL: Duration = Duration::from_secs(15 * 60);

/// `run_or_skip` with the change that the page advises for a web handler.
async fn spawn_or_skip(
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

pub(super) async fn attempt(redlock: &Redlock) -> anyhow::Result<bool> {
    run_or_skip(redlock, KEY, async { Ok(()) }).await
}

/// Makes an attempt every second, and returns how long it took until one ran.
pub(super) async fn time_to_run(redlock: &Redlock) -> Duration {
    let began = Instant::now();
    while !matches!(attempt(redlock).await, Ok(true)) {
        assert!(began.elapsed() < 2 * OLD_TTL, "it never runs");
        sleep(ms(1_000)).await;
    }
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn hung_work_is_stopped_after_max_hold_and_before_a_rival_runs() {
    let masters = masters::<1>();
    let began = Instant::now();
    let holding = async {
        let result = run_or_skip(&redlock(&masters), KEY, pending()).await;
        assert!(result.unwrap_err().to_string().contains("max_hold"));
        began.elapsed()
    };
    let rival = redlock(&masters);
    let (stopped, taken) = tokio::join!(biased; holding, time_to_run(&rival));
    let times = [OLD_TTL, stopped, taken, OLD_TTL + TTL];
    assert!(times.is_sorted(), "{times:?}");
}

#[tokio::test(start_paused = true)]
async fn work_outlasts_an_outage_of_6_s_and_is_stopped_in_one_of_10_s() {
    for fail in [MemoryMaster::kill, MemoryMaster::cut_off] {
        for begins in (100..3_500).step_by(200) {
            for (outage, is_kept) in [(ms(6_000), true), (TTL, false)] {
                let masters = masters::<1>();
                let work = async {
                    sleep(ms(begins)).await;
                    fail(&masters[0]);
                    sleep(outage).await;
                    assert!(is_kept, "it works without the lock");
                    masters[0].restart();
                    sleep(2 * TTL).await;
                    Ok(())
                };
                let result = run_or_skip(&redlock(&masters), KEY, work).await;
                assert_eq!(result.is_ok(), is_kept, "from {begins} ms: {result:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn work_that_fails_frees_the_lock() {
    let redlock = redlock(&masters::<1>());
    let work = async { anyhow::bail!("no feed") };
    run_or_skip(&redlock, KEY, work).await.unwrap_err();
    assert!(attempt(&redlock).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_minimum_hold_replaces_a_key_that_was_never_deleted() {
    let redlock = redlock(&masters::<1>());
    let request = redlock.lock(KEY).fail_if_busy().max_hold(OLD_TTL);
    let work = ms(60_500);
    request
        .min_hold(OLD_TTL)
        .hold(|_| sleep(work))
        .await
        .unwrap();
    assert_eq!(work + time_to_run(&redlock).await, OLD_TTL + ms(500));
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

#[tokio::test(start_paused = true)]
async fn a_drain_that_is_too_short_fails_and_stops_only_stoppable_work() {
    let (masters, redlock) = masters_and_client::<1>();
    let work = || async {
        sleep(3 * TTL).await;
        Ok(())
    };
    let long_lived = unstoppable::builder()
        .memory_masters(&masters)
        .build()
        .unwrap();
    let guarded = unstoppable::run_or_skip(&long_lived, "guarded", work());
    let held = run_or_skip(&redlock, "held", work());
    let spawned = spawn_or_skip(&redlock, "spawned", work());
    let draining = async {
        sleep(ms(100)).await;
        let drains = tokio::join!(redlock.drain(TTL), long_lived.drain(TTL));
        assert_matches!(drains, (Err(_), Err(_)));
    };
    let ticking = async {
        redlock.shutting_down().await;
        attempt(&redlock).await.unwrap_err();
        assert!(redlock.masters().await.has_quorum());
    };
    let (guarded, held, spawned, ..) = tokio::join!(guarded, held, spawned, draining, ticking);
    held.unwrap_err();
    assert!(guarded.unwrap());
    spawned.unwrap_err();
}
