//! Work that can be stopped, as `docs/migrating.md` describes it.

use std::future::pending;
use std::time::Duration;

use redquorum::{MemoryMaster, Redlock};
use tokio::time::{Instant, sleep};

use super::ports::stoppable::run_or_skip;
use crate::helpers::*;

pub(super) const TTL: Duration = Duration::from_secs(10);
pub(super) const OLD_TTL: Duration = Duration::from_secs(15 * 60);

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
