//! An extension sets the key where the holder has no standing grant (S9).

use redquorum::{ExtendError, Fault, Guard, MemoryMaster, ReleaseError, Vote};
use tokio::time::{sleep, timeout};

use super::automatic::keep;
use crate::helpers::*;
use crate::quarantine::take;
use crate::support::time::SECOND;

#[tokio::test(start_paused = true)]
async fn p1_s09_a_lock_on_a_bare_quorum_moves_to_the_master_that_returned() {
    for fail in [MemoryMaster::kill, MemoryMaster::stall] {
        let (masters, redlock) = masters_and_client::<3>();
        masters[2].cut_off();
        let plain = redlock.lock("a").auto_extend().await.unwrap();
        let shared = redlock.lock("b").shared().auto_extend().await.unwrap();
        sleep(ms(100)).await;
        masters[2].restart();
        fail(&masters[1]);
        sleep(ms(30_000)).await;
        assert_eq!((plain.loss(), shared.loss()), (None, None));
    }
}

#[tokio::test(start_paused = true)]
async fn s09_a_repair_does_not_undo_a_deletion() {
    let masters = masters::<3>();
    masters[2].cut_off();
    let lock = redlock(&masters).lock(KEY).await.unwrap();
    masters[2].restart();
    masters.iter().for_each(MemoryMaster::wipe);
    let extended = lock.extend(ms(10_000)).await;
    assert_matches!(extended, Err(ExtendError::Lost { .. }));
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn s09_a_repair_keeps_a_lease_that_was_extended_by_hand() {
    let masters = masters::<3>();
    let lock = redlock(&masters).lock(KEY).auto_extend().await.unwrap();
    let left = lock.extend(ms(60_000)).await.unwrap();
    sleep(ms(100)).await;
    restart(&masters[0]);
    sleep(ms(1_900)).await;
    assert_eq!(lock.remaining(), left - ms(2_000));
    assert!(masters[0].expires_in(KEY) >= Some(lock.remaining()));
}

/// A replica that is promoted can have the token without having been sent a `SET`.
#[tokio::test(start_paused = true)]
async fn s07_a_release_is_retried_on_a_master_that_granted_only_an_extension() {
    let (masters, redlock) = masters_and_client::<3>();
    masters[2].reject(true);
    let lock = redlock.lock(KEY).await.unwrap();
    masters[2].reject(false);
    masters[2].set(KEY, lock.token(), Some(ms(10_000)));
    lock.extend(ms(10_000)).await.unwrap();
    masters[2].cut_off();
    lock.release().await.unwrap();
    masters[2].restart();
    sleep(ms(1_000)).await;
    assert_no_keys(&masters);
}

/// In quarantine they don't count, so that one at a time may be in it (S13).
#[tokio::test(start_paused = true)]
async fn s09_s13_masters_that_restarted_empty_get_the_key_back() {
    for (quarantine, pause) in [(false, 400), (true, 1_100)] {
        let masters = masters::<3>();
        let builder = builder(&masters).ttl(SECOND);
        let redlock = builder.restart_quarantine(quarantine).build().unwrap();
        let request = redlock.lock(KEY).auto_extend();
        let lock = request.await.unwrap();
        for turn in 0..30 {
            restart(&masters[turn % 3]);
            sleep(ms(pause)).await;
            assert_eq!(having(&masters, lock.token()), 3, "turn {turn}");
        }
        assert!(lock.is_valid());
        assert_eq!(lock.release().await.unwrap().removed, 3);
        assert_no_keys(&masters);
    }
}

#[tokio::test(start_paused = true)]
async fn s09_a_master_that_had_refused_the_lock_gets_the_key_when_it_is_free() {
    let masters = masters::<3>();
    take_elsewhere(&masters[..1], Some(ms(500)));
    let lock = keep(&masters, SECOND).await;
    assert_eq!(lock.granted(), 2);
    sleep(ms(400)).await;
    assert_eq!(having(&masters, "other"), 1, "it is not overwritten");
    sleep(ms(400)).await;
    assert_eq!(having(&masters, lock.token()), 3);
    lock.release().await.unwrap();
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn s09_a_key_that_was_given_back_lives_as_long_as_the_lease() {
    let masters = masters::<3>();
    let lock = redlock(&masters).lock(KEY).ttl(SECOND).await.unwrap();
    masters[0].wipe();
    lock.extend(5 * SECOND).await.unwrap();
    // A lock is looked after from 10 ms on.
    sleep(ms(11)).await;
    assert_eq!(lock.remaining(), ms(5000 - 52 - 11));
    assert_eq!(masters[0].expires_in(KEY), Some(ms(4988)));
    assert_backed(&lock, &masters[..1]);
}

#[tokio::test(start_paused = true)]
async fn s09_no_key_is_given_back_after_a_release() {
    // The extension is under way for 20 ms, its straggler for 60, and what is
    // given back is sent then.
    for at in 0..80 {
        let masters = masters::<3>();
        let lock = redlock(&masters).lock(KEY).ttl(60 * SECOND).await.unwrap();
        masters[2].wipe();
        delay(&masters, &[10, 10, 24]);
        let _ = timeout(ms(at), lock.extend(60 * SECOND)).await;
        sleep(ms(at.saturating_sub(20))).await;
        let release = lock.release().await;
        assert_matches!(release, Ok(_) | Err(ReleaseError::Unconfirmed { .. }));
        sleep(SECOND).await;
        assert_no_keys(&masters);
    }
}

#[tokio::test(start_paused = true)]
async fn s09_a_key_that_was_given_back_is_owed_its_release() {
    let masters = masters::<3>();
    masters[0].cut_off();
    let lock = redlock(&masters).lock(KEY).ttl(60 * SECOND).await.unwrap();
    masters[0].restart();
    lock.extend(60 * SECOND).await.unwrap();
    sleep(ms(1)).await;
    assert_eq!(having(&masters[..1], lock.token()), 1);
    masters[0].cut_off();
    lock.release().await.unwrap();
    masters[0].restart();
    assert_no_keys(&masters);
}

/// A lock on three masters, one of which made no grant, restarted, and was given the key
/// back; without another one it has no quorum of those that never forgot.
async fn given_back(quarantine: bool) -> ([MemoryMaster; 3], Guard) {
    let masters = masters::<3>();
    let redlock = crate::quarantine::builder(&masters)
        .restart_quarantine(quarantine)
        .build();
    masters[1].kill();
    let lock = take(&redlock.unwrap(), SECOND).await.unwrap();
    restart(&masters[1]);
    lock.extend(SECOND).await.unwrap();
    sleep(ms(1)).await;
    assert_eq!(having(&masters, lock.token()), 3, "it was given back");
    masters[2].stall();
    (masters, lock)
}

#[tokio::test(start_paused = true)]
async fn s13_the_yes_of_a_master_in_quarantine_does_not_extend() {
    let (masters, lock) = given_back(true).await;
    let remaining = lock.remaining();
    let undecided = lock.extend(SECOND).await.unwrap_err();
    let ExtendError::Unknown { report, .. } = &undecided else {
        panic!("{undecided}");
    };
    assert_eq!(report.count(Vote::Yes), 1);
    let fault = &report.masters()[1].fault;
    assert!(matches!(fault, Some(Fault::Quarantined { .. })), "{report}");
    assert!(lock.remaining() <= remaining, "the deadline stands");
    // The key lives on all the same, for when the quarantine is over.
    assert_eq!(masters[1].expires_in(KEY), Some(ms(900)));

    let (_masters, lock) = given_back(false).await;
    lock.extend(SECOND).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn s13_when_the_quarantine_is_over_a_key_that_was_given_back_extends() {
    let (masters, lock) = given_back(true).await;
    masters[2].resume();
    for _ in 0..4 {
        sleep(ms(300)).await;
        lock.extend(SECOND).await.unwrap();
    }
    masters[2].stall();
    lock.extend(SECOND).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn s20_a_grant_that_has_ended_is_no_vote() {
    let masters = masters::<3>();
    let lock = redlock(&masters).lock(KEY).await.unwrap();
    masters[0].kill();
    for _ in 0..3 {
        sleep(ms(4_000)).await;
        lock.extend(ms(10_000)).await.unwrap();
    }
    masters[0].restart();
    lock.extend(ms(10_000)).await.unwrap();
    sleep(ms(100)).await;
    assert_eq!(having(&masters, lock.token()), 3, "the key was given back");
    masters[1].kill();
    let extended = lock.extend(ms(10_000)).await;
    assert_matches!(extended, Err(ExtendError::Unknown { .. }));
}
