//! Held locks through restarts (S20).

use std::time::Duration;

use redquorum::{Guard, Incident, LockError, LossReason, MemoryMaster, Redlock, Survives, Wait};
use tokio::time::{Instant, sleep};

use crate::helpers::*;
use crate::max_pause::{PAUSE, QUARANTINE, limited};
use crate::support::kind::Kind;
use crate::support::time::HOUR;

#[tokio::test(start_paused = true)]
async fn s20_locks_of_all_kinds_survive_any_number_of_restarts() {
    for count in [1, 2, 5] {
        let masters = &masters::<5>()[..count];
        let redlock = redlock(masters);
        let plain = redlock.lock(KEY).auto_extend().await.unwrap();
        let mut others = Vec::new();
        // A blocking call runs in real time.
        for kind in Kind::all_but(&[Kind::Plain, Kind::Blocking]) {
            let call = kind.call(&redlock, &format!("{kind:?}")).auto_extend();
            others.push(call.acquire(Wait::No).await.unwrap());
        }
        for pause in [1, 500, 2_000, 4_000, 4_000, 30_000] {
            sleep(ms(pause)).await;
            restart_all(masters);
        }
        sleep(ms(30_000)).await;
        assert_backed(&plain, masters);
        assert_eq!(plain.release().await.unwrap().removed, count);
        for lock in others {
            for lease in lock.lease().each() {
                assert_eq!(lease.loss(), None, "{lock:?} on {count} masters");
                let has_it = |master: &MemoryMaster| master.expires_in(lease.resource()).is_some();
                assert!(masters.iter().all(has_it), "{lock:?} on {count} masters");
            }
            lock.release().await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn s20_a_reply_after_the_verdict_moves_its_masters_grant() {
    let masters = masters::<3>();
    delay(&masters, &[10, 0, 0]);
    let lock = redlock(&masters).lock(KEY).auto_extend().await.unwrap();
    sleep(ms(25_000)).await;
    masters[1].kill();
    restart_all(&masters[..1]);
    sleep(ms(25_000)).await;
    assert_eq!(lock.loss(), None);
}

#[tokio::test(start_paused = true)]
async fn s20_an_expired_or_deleted_lock_is_never_reclaimed() {
    let (masters, redlock) = masters_and_client::<3>();
    let deleted = redlock.lock(KEY).auto_extend().await.unwrap();
    restart_all(&masters);
    sleep(ms(2_000)).await;
    assert_eq!(having(&masters, deleted.token()), 3);
    masters.iter().for_each(MemoryMaster::wipe);
    assert_matches!(deleted.lost().await, LossReason::Gone { .. });

    let expired = redlock.lock(KEY).auto_extend().await.unwrap();
    masters.iter().for_each(MemoryMaster::kill);
    assert_eq!(expired.lost().await, LossReason::Expired);
    heal(&masters).await;
    expired.extend(ms(10_000)).await.unwrap_err();
    sleep(ms(2_000)).await;
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn s20_nothing_is_reclaimed_without_the_quarantine() {
    let masters = masters::<3>();
    let redlock = builder(&masters).restart_quarantine(false).build().unwrap();
    let lock = redlock.lock(KEY).auto_extend().await.unwrap();
    restart_all(&masters);
    assert_matches!(lock.lost().await, LossReason::Gone { .. });
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn s20_a_long_lock_that_nobody_watches_is_put_back_for_the_rest_of_its_lease() {
    for (first_ttl, apart) in [(60_000, 0), (60_000, 12_000), (10_000, 0)] {
        let masters = masters::<3>();
        let lock = redlock(&masters)
            .lock(KEY)
            .ttl(ms(first_ttl))
            .await
            .unwrap();
        if first_ttl < 60_000 {
            lock.extend(ms(60_000)).await.unwrap();
        }
        let lease = lock.remaining();
        restart_all(&masters[..1]);
        sleep(ms(apart)).await;
        restart_all(&masters[1..2]);
        sleep(ms(12_000)).await;
        let other = redlock(&masters).lock(KEY).try_once().await;
        assert_matches!(other, Err(LockError::Taken { .. }));
        assert_eq!(lock.remaining(), lease - ms(apart + 12_000));
        assert_backed(&lock, &masters);
        sleep(lock.remaining() + ms(700)).await;
        assert_no_keys(&masters);
    }
}

#[tokio::test(start_paused = true)]
async fn s20_a_guard_turns_invalid_if_another_owner_came_first() {
    let masters = masters::<3>();
    let lock = redlock(&masters).lock(KEY).ttl(ms(60_000)).await.unwrap();
    restart_all(&masters[..2]);
    take_elsewhere(&masters[..2], None);
    sleep(ms(1_500)).await;
    assert!(!lock.is_valid());
    assert_eq!(having(&masters, "other"), 2);
}

#[tokio::test(start_paused = true)]
async fn s20_a_short_lock_costs_no_command_and_was_held_until_its_release() {
    let masters = masters::<3>();
    let lock = redlock(&masters).lock(KEY).ttl(QUARANTINE).await.unwrap();
    restart_all(&masters);
    sleep(ms(5_000)).await;
    assert_eq!(executed(&masters), [1; 3]);
    assert_eq!(lock.release().await.unwrap().removed, 0);
}

#[tokio::test(start_paused = true)]
async fn s24_a_former_holder_s_key_from_a_snapshot_does_not_end_a_lock() {
    async fn acquire(redlock: &Redlock, is_shared: bool) -> Guard {
        let request = redlock.lock(KEY).auto_extend();
        if is_shared {
            request.shared().await.unwrap()
        } else {
            request.await.unwrap()
        }
    }
    for count in [1, 2, 5, 64] {
        for (was_shared, is_shared) in [(false, false), (false, true), (true, false)] {
            let masters = &masters::<64>()[..count];
            let former = acquire(&redlock(masters), was_shared).await;
            masters.iter().for_each(MemoryMaster::save);
            former.release().await.unwrap();
            let lock = acquire(&redlock(masters), is_shared).await;
            sleep(ms(100)).await;
            restart_all(masters);
            sleep(ms(30_000)).await;
            assert_eq!(
                lock.loss(),
                None,
                "{count} masters, {was_shared}, {is_shared}"
            );
        }
    }
}

/// Only a lease that is longer than the other client's quarantine gets here.
#[tokio::test(start_paused = true)]
async fn s24_a_token_is_not_removed_from_a_master_that_votes_again() {
    let masters = masters::<1>();
    let lock = redlock(&masters).lock(KEY).ttl(ms(60_000)).await.unwrap();
    let token = redlock(&masters)
        .lock("other")
        .await
        .unwrap()
        .token()
        .to_owned();
    sleep(ms(1_000)).await;
    restart_all(&masters);
    masters[0].stall();
    sleep(ms(11_000)).await;
    masters[0].set(KEY, token.clone(), Some(HOUR));
    masters[0].resume();
    sleep(ms(5_000)).await;
    assert_eq!(masters[0].get(KEY), Some(token));
    assert!(!lock.is_valid());
}

/// Each master is away for too long to be reclaimed.
#[tokio::test(start_paused = true)]
async fn a_rolling_restart_keeps_locks_at_the_pace_that_is_named() {
    for (pace, is_kept) in [(Duration::from_secs(10), true), (ms(1_000), false)] {
        let (masters, redlock) = masters_and_client::<3>();
        let forecast = redlock.masters().await.forecast(Incident::Restart);
        assert_eq!(forecast.survives, Survives::Yes);
        let named = "votes again, about 10s after it is back";
        assert!(forecast.detail.ends_with(named), "{forecast:?}");
        let lock = redlock.lock(KEY).auto_extend().await.unwrap();
        for master in &masters {
            master.kill();
            sleep(ms(12_000)).await;
            master.restart();
            sleep(pace).await;
        }
        assert_eq!(lock.is_valid(), is_kept);
    }
}

#[tokio::test(start_paused = true)]
async fn s20_plain_guards_of_all_kinds_are_reclaimed_within_the_limit() {
    for pause in [ms(100), PAUSE] {
        let masters = masters::<3>();
        let client = || builder(&masters).max_pause(pause).build().unwrap();
        let holder = client();
        let mut held = Vec::new();
        for kind in Kind::ALL.into_iter().filter(|kind| kind.has_guard()) {
            let call = kind.call(&holder, &format!("{kind:?}"));
            held.push(call.acquire(Wait::No).await.unwrap());
        }
        restart_all(&masters);
        sleep(pause).await;
        for guard in held.iter().flat_map(|lock| lock.guards()) {
            let second = client().lock(guard.resource()).try_once().await;
            assert_matches!(second, Err(LockError::Taken { .. }));
            assert!(guard.is_valid(), "{guard:?}");
        }
    }
}

/// The late holder must not take the new holder's key for a stale one.
#[tokio::test(start_paused = true)]
async fn s24_a_holder_that_comes_too_late_loses_to_the_new_one() {
    let masters = masters::<1>();
    let redlock = limited(&masters);
    let other = redlock.lock("other").await.unwrap();
    let late = redlock.lock(KEY).await.unwrap();
    sleep(PAUSE).await;
    // This is what a holder finds that has missed the restart and the whole pause: its own count of
    // the pause has only begun.
    restart_all(&masters);
    let newer = other.token();
    masters[0].set(KEY, newer, Some(QUARANTINE));
    assert_matches!(late.lost().await, LossReason::Gone { .. });
    assert_eq!(having(&masters, newer), 1);
}

#[tokio::test(start_paused = true)]
async fn s24_a_recent_holder_removes_the_key_of_its_predecessor() {
    let masters = masters::<1>();
    let redlock = limited(&masters);
    let former = redlock.lock(KEY).await.unwrap();
    masters[0].save();
    former.release().await.unwrap();
    let lock = redlock.lock(KEY).await.unwrap();
    restart_all(&masters);
    sleep(PAUSE).await;
    assert_eq!((lock.loss(), having(&masters, lock.token())), (None, 1));
}

/// An extension that finds a stale key removes it, and is sent again.
#[tokio::test(start_paused = true)]
async fn s12_no_extension_is_repeated_after_the_timeout() {
    for restarts_after in (900..1_000).step_by(10).map(ms) {
        let masters = masters::<1>();
        let former = redlock(&masters).lock(KEY).await.unwrap();
        masters[0].save();
        former.release().await.unwrap();
        let request = redlock(&masters).lock(KEY).heartbeat(ms(1_000));
        let lock = request.await.unwrap();
        let began = Instant::now();
        let latest = ms(1_000) + lock.remaining();
        masters[0].delay(ms(10));
        sleep(restarts_after).await;
        restart(&masters[0]);
        sleep(ms(1_000)).await;
        assert_eq!(masters[0].get(KEY).as_deref(), Some(lock.token()));
        let ends = began.elapsed() + lock.remaining();
        assert!(ends <= latest, "{restarts_after:?}: {ends:?}");
    }
}
