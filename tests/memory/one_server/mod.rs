//! The manual's recipes for porting a lock on one server. The tests here cover leases, short
//! TTLs and drains.

mod behind_trait;
mod guard;
mod max_ttl;
mod old_keys;
#[path = "../../../docs/samples/ports/mod.rs"]
#[allow(unreachable_pub)]
mod ports;
mod stoppable;
mod web_handlers;

use std::future::pending;

use redquorum::{MemoryMaster, Wait};
use tokio::time::{Instant, sleep};

use self::guard::{connect, time_to_grant};
use self::ports::lease::acquire_lease;
use self::ports::stoppable::run_or_skip;
use self::stoppable::{OLD_TTL, TTL, attempt};
use self::web_handlers::spawn_or_skip;
use crate::helpers::*;
use crate::support::kind::DAY;

#[tokio::test(start_paused = true)]
async fn a_drain_that_is_too_short_fails_and_stops_only_stoppable_work() {
    let (masters, redlock) = masters_and_client::<1>();
    let work = || async {
        sleep(3 * TTL).await;
        Ok(())
    };
    let long_lived = ports::guard::builder()
        .memory_masters(&masters)
        .build()
        .unwrap();
    let guarded = ports::guard::run_or_skip(&long_lived, "guarded", OLD_TTL, work());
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

#[tokio::test(start_paused = true)]
async fn a_lease_is_kept_for_a_day_through_stalls_of_over_half_its_ttl_and_restarts() {
    for ttl in [ms(30_000), OLD_TTL] {
        let masters = masters::<1>();
        let builder = ports::guard::builder().memory_masters(&masters);
        let rival = builder.clone().connect().await.unwrap();
        let lease = acquire_lease(&builder.connect().await.unwrap(), KEY, ttl)
            .await
            .unwrap();
        let began = Instant::now();
        for fail in [MemoryMaster::cut_off, MemoryMaster::kill].iter().cycle() {
            fail(&masters[0]);
            sleep(ttl * 6 / 10).await;
            masters[0].restart();
            sleep(ms(1_234_567)).await;
            assert_eq!(lease.loss(), None, "after {:?}", began.elapsed());
            assert!(acquire_lease(&rival, KEY, ttl).await.unwrap_err().is_busy());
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
