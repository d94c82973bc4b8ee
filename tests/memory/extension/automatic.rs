//! Extending a lock automatically: when, for how long, and when not (S9, S10,
//! S12).

use std::time::Duration;

use futures::FutureExt;
use redquorum::{Guard, LossReason, MemoryMaster, Request};
use tokio::time::sleep;

use crate::helpers::*;
use crate::support::time::{HOUR, SECOND};

pub(crate) fn kept(masters: &[MemoryMaster], ttl: Duration) -> Request {
    redlock(masters).lock(KEY).ttl(ttl).auto_extend()
}

pub(crate) async fn keep(masters: &[MemoryMaster], ttl: Duration) -> Guard {
    kept(masters, ttl).await.unwrap()
}

/// How many commands the first master executes in this time.
pub(crate) async fn executed_in(masters: &[MemoryMaster], time: Duration) -> usize {
    let before = masters[0].executed();
    sleep(time).await;
    masters[0].executed() - before
}

#[tokio::test(start_paused = true)]
async fn s10_a_kept_lock_outlives_its_ttl_by_far() {
    let masters = masters::<3>();
    let lock = keep(&masters, SECOND).await;
    for _ in 0..1000 {
        sleep(ms(170)).await;
        assert!(lock.remaining() >= ms(988 - 334), "{:?}", lock.remaining());
        assert_backed(&lock, &masters);
    }
    assert_eq!(lock.release().await.unwrap().removed, 3);
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn it_is_extended_at_a_third_of_the_ttl() {
    let masters = masters::<3>();
    let lock = keep(&masters, 3 * SECOND).await;
    assert_eq!(executed_in(&masters, ms(999)).await, 0);
    assert_eq!(executed_in(&masters, ms(2)).await, 1);
    assert_eq!(executed_in(&masters, ms(998)).await, 0);
    assert_eq!(executed_in(&masters, ms(2)).await, 1);
    drop(lock);
}

#[tokio::test(start_paused = true)]
async fn a_third_of_the_ttl_counts_from_the_start_of_the_round_that_won() {
    let masters = masters::<3>();
    delay(&masters, &[20, 20, 20]);
    let lock = keep(&masters, 3 * SECOND).await;
    // It took 40 ms to take it, and the extension is under way for 20.
    assert_eq!(executed_in(&masters, ms(979)).await, 0);
    assert_eq!(executed_in(&masters, ms(2)).await, 1);
    drop(lock);
}

#[tokio::test(start_paused = true)]
async fn renewal_is_never_a_tight_loop_whatever_the_ttl() {
    for (ttl, most) in [(200, 10), (250, 10), (500, 7), (100, 18), (20, 110)] {
        let masters = masters::<3>();
        let lock = keep(&masters, ms(ttl)).await;
        let executed = executed_in(&masters, 10 * SECOND).await;
        assert!(
            executed <= 10 * most,
            "{executed} extensions, TTL of {ttl} ms"
        );
        assert!(lock.is_valid(), "TTL of {ttl} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn renewal_is_never_a_tight_loop_while_masters_are_down() {
    for ttl in [20, 200, 1_000, 10_000] {
        let masters = masters::<3>();
        let lock = keep(&masters, ms(ttl)).await;
        masters[1].cut_off();
        masters[2].cut_off();
        let executed = executed_in(&masters, ms(2 * ttl)).await;
        assert!(executed <= 60, "{executed} extensions, TTL of {ttl} ms");
        assert!(!lock.is_valid());
    }
}

#[tokio::test(start_paused = true)]
async fn without_it_nothing_is_extended() {
    let masters = masters::<3>();
    let lock = redlock(&masters).lock(KEY).ttl(SECOND).await.unwrap();
    assert_eq!(executed_in(&masters, 2 * SECOND).await, 0);
    assert!(!lock.is_valid());
}

#[tokio::test(start_paused = true)]
async fn s10_one_connection_error_does_not_end_renewal() {
    let masters = masters::<3>();
    let lock = keep(&masters, SECOND).await;
    masters.iter().for_each(MemoryMaster::cut_off);
    sleep(ms(600)).await;
    masters.iter().for_each(MemoryMaster::restart);
    sleep(10 * SECOND).await;
    assert!(lock.is_valid());
    assert_backed(&lock, &masters);
}

#[tokio::test(start_paused = true)]
async fn s10_one_lost_reply_does_not_end_renewal() {
    let masters = masters::<3>();
    let lock = keep(&masters, SECOND).await;
    masters.iter().for_each(|master| master.lose_replies(1));
    sleep(10 * SECOND).await;
    assert!(lock.is_valid());
    assert_backed(&lock, &masters);
}

#[tokio::test(start_paused = true)]
async fn s10_a_stall_that_is_shorter_than_what_is_left_is_survived() {
    for begins in [0, 100, 300, 333, 340, 500] {
        let masters = masters::<5>();
        let lock = keep(&masters, SECOND).await;
        sleep(ms(begins)).await;
        masters[..3].iter().for_each(MemoryMaster::stall);
        // 50 ms before the lease would end.
        sleep(lock.remaining() - ms(50)).await;
        masters[..3].iter().for_each(MemoryMaster::resume);
        sleep(10 * SECOND).await;
        assert!(lock.is_valid(), "stalled after {begins} ms");
        assert_backed(&lock, &masters);
    }
}

#[tokio::test(start_paused = true)]
async fn an_undecided_extension_does_not_release_the_lock() {
    let masters = masters::<3>();
    let lock = keep(&masters, SECOND).await;
    masters[0].cut_off();
    masters[1].cut_off();
    sleep(ms(900)).await;
    assert!(lock.is_valid());
    assert_eq!(having(&masters, lock.token()), 3);
}

#[tokio::test(start_paused = true)]
async fn s12_renewal_stops_when_the_guard_is_released_or_dropped() {
    for is_dropped in [false, true] {
        for at in [1, 100, 333, 334, 400, 5_000] {
            let masters = masters::<3>();
            let lock = keep(&masters, SECOND).await;
            sleep(ms(at)).await;
            if is_dropped {
                drop(lock);
            } else {
                lock.release().await.unwrap();
            }
            let executed = executed_in(&masters, 10 * SECOND).await;
            assert_eq!(executed, 0, "at {at} ms, dropped: {is_dropped}");
            assert_no_keys(&masters);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn s12_no_extension_is_sent_after_max_hold() {
    for max_hold in [0, 100, 2_000, 2_500] {
        let masters = masters::<3>();
        let request = kept(&masters, SECOND).max_hold(ms(max_hold));
        let lock = request.await.unwrap();
        sleep(ms(max_hold)).await;
        assert!(lock.is_valid());
        assert_eq!(executed_in(&masters, 988 * SECOND / 1000).await, 0);
        assert_eq!(lock.loss(), Some(LossReason::MaxHold));
        assert_eq!(executed_in(&masters, HOUR).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn s12_the_max_hold_of_the_builder_ends_a_lock_that_nobody_releases() {
    let masters = masters::<3>();
    let redlock = builder(&masters).max_hold(HOUR).build().unwrap();
    let lock = redlock.lock(KEY).await.unwrap();
    sleep(HOUR - SECOND).await;
    assert!(lock.is_valid());
    sleep(11 * SECOND).await;
    assert_eq!(lock.loss(), Some(LossReason::MaxHold));
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn the_cap_can_be_set_for_all_locks() {
    let masters = masters::<3>();
    let redlock = builder(&masters).max_hold(5 * SECOND).build().unwrap();
    let request = redlock.lock(KEY).ttl(SECOND).auto_extend();
    let capped = request.clone().await.unwrap();
    sleep(7 * SECOND).await;
    assert_eq!(capped.loss(), Some(LossReason::MaxHold));
    drop(capped);
    let endless = request
        .ttl(HOUR / 10)
        .max_hold(Duration::MAX)
        .await
        .unwrap();
    sleep(2 * HOUR).await;
    assert!(endless.is_valid());
}

#[tokio::test(start_paused = true)]
async fn s10_a_release_during_an_extension_leaves_nothing() {
    // The extension is under way from 333 to 353 ms.
    for at in 333..355 {
        let masters = masters::<3>();
        let lock = keep(&masters, SECOND).await;
        delay(&masters, &[5, 10, 20]);
        sleep(ms(at)).await;
        let released = lock.release().await.unwrap();
        assert!(released.removed >= 2);
        sleep(5 * SECOND).await;
        assert_no_keys(&masters);
    }
}

#[tokio::test(start_paused = true)]
async fn s10_an_extension_by_hand_is_not_shortened_by_one_that_waited_for_it() {
    let masters = masters::<3>();
    let lock = keep(&masters, SECOND).await;
    sleep(ms(325)).await;
    delay(&masters, &[10, 10, 10]);
    // Under way from 325 to 345 ms; the automatic one is due at 333.
    lock.extend(60 * SECOND).await.unwrap();
    sleep(10 * SECOND).await;
    assert!(lock.remaining() > 48 * SECOND, "{:?}", lock.remaining());
}

#[tokio::test(start_paused = true)]
async fn an_extension_by_hand_to_less_is_renewed_in_time() {
    let masters = masters::<3>();
    let lock = keep(&masters, 10 * SECOND).await;
    lock.extend(ms(100)).await.unwrap();
    sleep(SECOND).await;
    assert!(lock.remaining() > 6 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn locks_are_kept_side_by_side() {
    let (masters, redlock) = masters_and_client::<3>();
    let mut locks = Vec::new();
    for number in 0..500 {
        let request = redlock.lock(format!("a:{number}")).ttl(SECOND);
        locks.push(request.auto_extend().await.unwrap());
    }
    sleep(2 * SECOND).await;
    assert!(locks.iter().all(Guard::is_valid));
    drop(locks);
    assert_no_keys(&masters);
}

/// As in a `select!` over `&mut extension`, while its other arm works.
#[tokio::test(start_paused = true)]
async fn s12_an_extension_that_is_kept_and_not_polled_stops_no_automatic_one() {
    let masters = masters::<1>();
    masters[0].delay(ms(1));
    let lock = redlock(&masters).lock(KEY).auto_extend().await.unwrap();
    let mut extension = Box::pin(lock.extend(ms(10_000)));
    assert!((&mut extension).now_or_never().is_none());
    sleep(ms(30_000)).await;
    assert_eq!(lock.loss(), None);
}
