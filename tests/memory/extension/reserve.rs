//! A holder gets any time that the TTL allows, within the limits of S12.

use std::time::Duration;

use futures::future::join_all;
use redquorum::{LeaseTooShort, LossReason, MemoryMaster, Wait};
use tokio::time::{Instant, sleep, timeout};

use crate::helpers::{
    KEY, assert_backed, assert_no_keys, delay, executed, masters, masters_and_client, ms, redlock,
};
use crate::support::kind::Kind;

const TTL: Duration = Duration::from_secs(10);

#[tokio::test(start_paused = true)]
async fn each_kind_gets_nearly_its_whole_ttl_at_any_time() {
    // A blocking section runs in real time, and has its own test.
    for kind in Kind::all_but(&[Kind::Blocking]) {
        let masters = masters::<3>();
        delay(&masters, &[3, 5, 10]);
        let call = kind.call(&redlock(&masters), KEY).size(3).auto_extend();
        let held = call.acquire(Wait::No).await.unwrap();
        let lease = held.lease();
        for wanted in [ms(8_000), ms(9_800)] {
            for pause in (0..5_000).step_by(237) {
                sleep(ms(pause)).await;
                let reserved = timeout(ms(50), lease.reserve(wanted)).await;
                assert_eq!(reserved, Ok(Ok(())), "{kind:?}");
                assert!(lease.remaining() >= wanted, "{kind:?}");
            }
        }
        held.release().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_guard_that_expires_is_extended_once_for_all_who_ask() {
    let masters = masters::<3>();
    let guard = redlock(&masters).lock(KEY).ttl(TTL).await.unwrap();
    sleep(TTL / 2).await;
    let refused = guard.ensure(ms(8_000)).unwrap_err().to_string();
    assert_contains!(refused, "`reserve`");
    let reserved = join_all([(); 5].map(|()| guard.reserve(ms(8_000)))).await;
    assert_eq!(reserved, [Ok(()); 5]);
    assert_backed(&guard, &masters);
    sleep(ms(100)).await;
    let before = executed(&masters);
    sleep(TTL).await;
    assert_eq!(guard.loss(), Some(LossReason::Expired));
    assert_eq!(executed(&masters), before);
}

#[tokio::test(start_paused = true)]
async fn s12_nothing_is_sent_if_enough_is_left_or_no_extension_may_help() {
    let (masters, redlock) = masters_and_client::<3>();
    for (request, wanted, is_granted) in [
        (redlock.lock("enough"), ms(7_000), true),
        (redlock.lock("ttl"), TTL, false),
        (redlock.lock("ttl"), Duration::MAX, false),
        (redlock.lock("hold").max_hold(ms(1_000)), ms(9_000), false),
        (redlock.lock("beat").heartbeat(ms(1_000)), ms(9_000), false),
    ] {
        let guard = request.auto_extend().await.unwrap();
        sleep(ms(2_000)).await;
        let before = executed(&masters);
        let asked = Instant::now();
        assert_eq!(guard.reserve(wanted).await.is_ok(), is_granted, "{guard:?}");
        assert_eq!(asked.elapsed(), Duration::ZERO);
        sleep(ms(100)).await;
        assert_eq!(executed(&masters), before, "{guard:?}");
        guard.release().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn s12_a_release_ends_a_reservation_and_leaves_no_key() {
    for release_after in 0..25 {
        let masters = masters::<3>();
        let guard = redlock(&masters).lock(KEY).ttl(TTL).await.unwrap();
        sleep(TTL / 2).await;
        delay(&masters, &[3, 5, 10]);
        let lease = guard.lease();
        let (reserved, released) = tokio::join!(lease.reserve(ms(8_000)), async {
            sleep(ms(release_after)).await;
            guard.release().await
        });
        released.unwrap();
        assert!(reserved.is_err() || release_after >= 10);
        lease.reserve(ms(1)).await.unwrap_err();
        sleep(ms(100)).await;
        assert_no_keys(&masters);
    }
}

#[tokio::test(start_paused = true)]
async fn it_waits_through_an_outage_until_the_lease_ends() {
    let masters = masters::<3>();
    let guard = redlock(&masters).lock(KEY).await.unwrap();
    sleep(ms(3_000)).await;
    masters.iter().for_each(|master| master.reject(true));
    let (reserved, ()) = tokio::join!(guard.reserve(ms(9_000)), async {
        sleep(ms(3_000)).await;
        masters.iter().for_each(|master| master.reject(false));
    });
    reserved.unwrap();

    sleep(ms(3_000)).await;
    masters.iter().for_each(MemoryMaster::stall);
    let remaining = Duration::ZERO;
    let wanted = ms(9_000);
    let refused = timeout(TTL, guard.reserve(wanted)).await.unwrap();
    assert_eq!(refused, Err(LeaseTooShort { remaining, wanted }));
    assert!(!refused.unwrap_err().to_string().contains("TTL"));
}
