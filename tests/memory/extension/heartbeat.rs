//! Automatic extension that needs a heartbeat (S12).

use std::future::pending;
use std::time::Duration;

use redquorum::{HoldError, Kind, LossReason, MemoryMaster, Request};
use tokio::time::{Instant, advance, sleep};

use crate::helpers::{KEY, assert_backed, assert_no_keys, executed, masters, ms, redlock};

pub(crate) const TTL: Duration = Duration::from_secs(10);

/// Beats for a minute, and then hangs.
async fn is_lost_after_the_last_beat<K: Kind>(request: Request<K>, timeout: Duration) {
    let mut last_beat = None;
    let held = request.heartbeat(timeout).hold(async |lease| {
        let began = Instant::now();
        while began.elapsed() < 6 * TTL {
            sleep(timeout / 2).await;
            lease.beat();
        }
        last_beat = Some(Instant::now());
        pending::<()>().await;
    });
    let Err(HoldError::Lost { reason, .. }) = held.await else {
        panic!("it must be lost");
    };
    assert_eq!(reason, LossReason::MissedHeartbeat);
    let after = last_beat.expect("it is kept while it beats").elapsed();
    assert!(after > timeout + TTL / 2, "{after:?}");
    assert!(after < timeout + TTL, "{after:?}");
}

#[tokio::test(start_paused = true)]
async fn s12_each_kind_is_kept_while_it_beats_and_lost_within_timeout_and_ttl() {
    for timeout in [ms(100), ms(4_000), 3 * TTL] {
        let redlock = redlock(&masters::<3>());
        let many = (0..64).map(|number| format!("k{number}"));
        is_lost_after_the_last_beat(redlock.lock("a"), timeout).await;
        is_lost_after_the_last_beat(redlock.lock("b").shared(), timeout).await;
        is_lost_after_the_last_beat(redlock.lock("c").one_of(2), timeout).await;
        is_lost_after_the_last_beat(redlock.lock_all(many), timeout).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_beat_resumes_the_extension_at_once() {
    for count in [1, 2, 100] {
        let masters = masters::<3>();
        let names = (0..count).map(|number| format!("k{number}"));
        let request = redlock(&masters).lock_all(names).heartbeat(ms(10));
        let guards = request.await.unwrap();
        for _ in 0..3 {
            guards.expiring(ms(50)).await;
            guards.beat();
            sleep(ms(5)).await;
            assert!(guards.remaining() > ms(9_800), "{count} locks");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn s12_no_beat_revives_a_lock() {
    let masters = masters::<3>();
    let request = redlock(&masters).lock(KEY).heartbeat(ms(1_000));
    let guard = request.clone().await.unwrap();
    sleep(ms(100)).await;
    let before = executed(&masters);
    // Nothing has noticed the deadline when the beat comes.
    futures::FutureExt::now_or_never(advance(TTL));
    guard.beat();
    sleep(TTL).await;
    assert_eq!(guard.loss(), Some(LossReason::MissedHeartbeat));
    assert_eq!(executed(&masters), before);

    let guard = request.await.unwrap();
    let lease = guard.lease();
    guard.release().await.unwrap();
    lease.beat();
    sleep(TTL / 2).await;
    assert_eq!(lease.loss(), Some(LossReason::Released));
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn s12_beats_neither_move_max_hold_nor_hide_an_outage() {
    for reason in [LossReason::MaxHold, LossReason::Expired] {
        let masters = masters::<3>();
        let request = redlock(&masters).lock(KEY).heartbeat(ms(1_000));
        let guard = request.max_hold(2 * TTL).await.unwrap();
        if reason == LossReason::Expired {
            masters.iter().for_each(MemoryMaster::stall);
        }
        for _ in 0..60 {
            assert_backed(&guard, &masters);
            guard.beat();
            sleep(ms(500)).await;
        }
        assert_eq!(guard.loss(), Some(reason));
    }
}

#[tokio::test(start_paused = true)]
async fn a_beat_without_a_heartbeat_extends_nothing() {
    let masters = masters::<3>();
    let guard = redlock(&masters).lock(KEY).ttl(TTL).await.unwrap();
    sleep(TTL / 2).await;
    guard.beat();
    sleep(TTL / 2).await;
    assert_eq!(guard.loss(), Some(LossReason::Expired));
}
