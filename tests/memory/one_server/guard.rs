//! The recipe of `docs/migrating.md`: the old TTL with each request, and a limited pause.

use std::future::pending;
use std::time::Duration;

use redquorum::{LockError, MemoryMaster, Redlock, Wait};
use tokio::time::{Instant, sleep};

use super::ports::guard::{self, run_or_skip};
use crate::helpers::*;

const OLD_TTL: Duration = Duration::from_secs(60);

pub(super) async fn connect(masters: &[MemoryMaster]) -> Redlock {
    let builder = guard::builder().memory_masters(masters);
    builder.connect().await.unwrap()
}

/// Makes an attempt every second, and returns how long it took until one was granted.
pub(super) async fn time_to_grant(redlock: &Redlock, key: &str) -> Duration {
    let began = Instant::now();
    while redlock.lock(key).try_once().await.is_err() {
        sleep(ms(1_000)).await;
    }
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn the_error_and_the_manual_give_the_same_advice_for_a_long_ttl() {
    let masters = masters::<1>();
    masters[0].kill();
    masters[0].restart();
    let builder = Redlock::builder().memory_masters(&masters).ttl(OLD_TTL);
    let error = builder.connect().await.unwrap_err().to_string();
    for text in [
        error.as_str(),
        include_str!("../../../docs/production.md"),
        include_str!("../../../docs/tutorial.md"),
    ] {
        assert_contains!(text, "because a held lock is extended", "`max_pause`");
    }
}

#[tokio::test(start_paused = true)]
async fn a_hung_holder_blocks_others_for_the_old_ttl() {
    for count in [1, 2, 3] {
        let masters = &masters::<3>()[..count];
        let (holder, rival) = tokio::join!(connect(masters), connect(masters));
        let took = tokio::select! {
            biased;
            result = run_or_skip(&holder, KEY, OLD_TTL, pending()) => panic!("{result:?}"),
            took = time_to_grant(&rival, KEY) => took,
        };
        assert_eq!(took, OLD_TTL);
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_holder_outlasts_a_stall_or_a_restart_of_any_length_within_its_ttl() {
    let ttl = 15 * OLD_TTL;
    for fail in [MemoryMaster::kill, MemoryMaster::cut_off] {
        for outage in [1, 12, 60, 600].map(Duration::from_secs) {
            let masters = masters::<1>();
            let (holder, rival) = tokio::join!(connect(&masters), connect(&masters));
            let work = async {
                sleep(ms(500)).await;
                fail(&masters[0]);
                sleep(outage).await;
                masters[0].restart();
                assert!(time_to_grant(&rival, "other").await <= ms(4_000));
                let refused = rival.lock(KEY).try_once().await.unwrap_err();
                assert!(refused.is_busy(), "{refused}");
                Ok(())
            };
            assert!(run_or_skip(&holder, KEY, ttl, work).await.unwrap());
            assert_eq!(masters[0].get(KEY), None);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_port_of_acquire_outwaits_a_holder_but_not_a_dead_server() {
    let masters = masters::<1>();
    let (holder, waiter) = tokio::join!(connect(&masters), connect(&masters));
    let _held = holder.lock(KEY).auto_extend().await.unwrap();
    let request = waiter.lock(KEY).ttl(OLD_TTL);
    let waiting = request.wait(Wait::Forever).max_outage(ms(60_000));
    let (result, killed) = tokio::join!(waiting, async {
        sleep(5 * OLD_TTL).await;
        masters[0].kill();
        Instant::now()
    });
    let error = result.unwrap_err();
    assert_matches!(error.cause(), LockError::NoQuorum { .. });
    assert!((60..=63).contains(&killed.elapsed().as_secs()));
}
