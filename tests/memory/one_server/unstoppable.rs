//! What `docs/one-server.md` says of work that can't be stopped, of a lease and of a short TTL.

use std::future::pending;
use std::time::Duration;

use redquorum::{MemoryMaster, Redlock, Wait};
use tokio::time::{Instant, sleep, timeout};

use super::ports::lease::acquire_lease;
use super::ports::unstoppable::{self, run_or_skip};
use crate::helpers::*;
use crate::support::kind::DAY;

const OLD_TTL: Duration = Duration::from_secs(15 * 60);

async fn connect(masters: &[MemoryMaster]) -> Redlock {
    let builder = unstoppable::builder().memory_masters(masters);
    builder.connect().await.unwrap()
}

/// Makes an attempt every second, and returns how long it took until one was granted.
async fn time_to_grant(redlock: &Redlock, key: &str) -> Duration {
    let began = Instant::now();
    while redlock.lock(key).try_once().await.is_err() {
        sleep(ms(1_000)).await;
    }
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_never_releases_blocks_others_for_the_old_ttl_even_if_its_caller_is_gone() {
    for count in [1, 2, 3] {
        let masters = &masters::<3>()[..count];
        let (holder, rival) = tokio::join!(connect(masters), connect(masters));
        let caller = run_or_skip(&holder, KEY, pending());
        timeout(ms(1_000), caller).await.unwrap_err();
        assert_eq!(time_to_grant(&rival, KEY).await, OLD_TTL - ms(1_000));
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_holder_outlasts_a_stall_or_a_restart_of_any_length_within_its_ttl() {
    for fail in [MemoryMaster::kill, MemoryMaster::cut_off] {
        for outage in [1, 12, 60, 600].map(Duration::from_secs) {
            let masters = masters::<1>();
            let (holder, rival) = tokio::join!(connect(&masters), connect(&masters));
            let master = masters[0].clone();
            let work = async move {
                sleep(ms(500)).await;
                fail(&master);
                sleep(outage).await;
                master.restart();
                assert!(time_to_grant(&rival, "other").await <= ms(11_000));
                let refused = rival.lock(KEY).try_once().await.unwrap_err();
                assert!(refused.is_busy(), "{refused}");
                Ok(())
            };
            assert!(run_or_skip(&holder, KEY, work).await.unwrap());
            assert_eq!(masters[0].get(KEY), None);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lease_is_kept_for_a_day_through_stalls_of_over_half_its_ttl_and_restarts() {
    for ttl in [ms(30_000), OLD_TTL] {
        let masters = masters::<1>();
        let builder = unstoppable::builder().memory_masters(&masters).ttl(ttl);
        let rival = builder.clone().connect().await.unwrap();
        let lease = acquire_lease(&builder.connect().await.unwrap(), KEY)
            .await
            .unwrap();
        let began = Instant::now();
        for fail in [MemoryMaster::cut_off, MemoryMaster::kill].iter().cycle() {
            fail(&masters[0]);
            sleep(ttl * 6 / 10).await;
            masters[0].restart();
            sleep(ms(1_234_567)).await;
            assert_eq!(lease.loss(), None, "after {:?}", began.elapsed());
            assert!(acquire_lease(&rival, KEY).await.unwrap_err().is_busy());
            if began.elapsed() > DAY {
                break;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_short_ttl_ends_a_lock_within_10_s() {
    let masters = masters::<1>();
    let short = ms(2_000);
    let rival = redlock(&masters);
    for (ttl, ends) in [(None, 10..=10), (Some(short), 2..=4)] {
        let mut request = redlock(&masters).lock(KEY).wait(Wait::No).max_hold(short);
        if let Some(ttl) = ttl {
            request = request.ttl(ttl);
        }
        let hung = request.hold(|_| pending::<()>());
        let (stopped, took) = tokio::join!(biased; hung, time_to_grant(&rival, KEY));
        stopped.unwrap_err();
        assert!(ends.contains(&took.as_secs()), "{took:?}");
        rival.settled().await;
    }
    let _guard = connect(&masters).await.lock(KEY).ttl(short).await.unwrap();
    assert_eq!(time_to_grant(&rival, KEY).await, short);
}
