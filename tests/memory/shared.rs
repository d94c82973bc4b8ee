//! Shares of a lock, beside one another and beside locks of one owner.

use std::collections::HashSet;

use futures::future::join_all;
use redquorum::{Guard, InvalidRequest, LockError, LossReason, MemoryMaster};
use tokio::time::{Instant, sleep};

use crate::helpers::*;
use crate::waiting::backoff::retry;

fn is_taken<T>(refused: &Result<T, LockError>) -> bool {
    matches!(refused, Err(LockError::Taken { .. }))
}

#[tokio::test(start_paused = true)]
async fn many_share_a_lock_and_nobody_has_it_alone_meanwhile() {
    let (masters, redlock) = masters_and_client::<5>();
    let shared = || redlock.lock(KEY).shared().try_once();
    let first = shared().await.unwrap();
    let second = shared().await.unwrap();
    assert_ne!(first.token(), second.token());
    assert!(is_taken(&redlock.lock(KEY).try_once().await));
    first.release().await.unwrap();
    assert!(is_taken(&redlock.lock(KEY).try_once().await));
    let released = second.release().await.unwrap();
    assert_eq!((released.removed, released.masters), (5, 5));
    assert_no_keys(&masters);

    let alone = redlock.lock(KEY).try_once().await.unwrap();
    assert!(is_taken(&shared().await));
    alone.release().await.unwrap();
    assert!(shared().await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn s01_a_share_needs_a_quorum_too() {
    let (masters, redlock) = masters_and_client::<5>();
    take_elsewhere(&masters[..3], Some(ms(60_000)));
    assert!(is_taken(&redlock.lock(KEY).shared().try_once().await));
    sleep(ms(200)).await;
    assert!(masters[3].keys().is_empty(), "what was granted is given up");
    masters[0].delete(KEY);
    assert!(redlock.lock(KEY).shared().try_once().await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn each_share_has_its_own_time() {
    let (masters, redlock) = masters_and_client::<3>();
    let shared = |ttl| redlock.lock(KEY).shared().ttl(ms(ttl)).try_once();
    let short = shared(1_000).await.unwrap();
    let long = shared(10_000).await.unwrap();
    // One with less time doesn't cut that of the others.
    let _shortest = shared(500).await.unwrap();
    assert_eq!(masters[0].expires_in(KEY), Some(ms(10_000)));
    assert_eq!(short.lost().await, LossReason::Expired);
    assert!(long.is_valid());
    sleep(ms(100)).await;
    long.release().await.unwrap();
    assert!(
        redlock.lock(KEY).try_once().await.is_ok(),
        "the others have expired"
    );
}

#[tokio::test(start_paused = true)]
async fn s09_a_share_that_has_expired_is_not_extended() {
    let redlock = redlock(&masters::<3>());
    let share = redlock.lock(KEY).shared().ttl(ms(1_000)).await.unwrap();
    let _other = redlock.lock(KEY).shared().await.unwrap();
    assert!(share.extend(ms(5_000)).await.unwrap() > ms(4_900));
    sleep(ms(5_001)).await;
    share.extend(ms(5_000)).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn a_share_is_extended_automatically_while_others_come_and_go() {
    let (masters, redlock) = masters_and_client::<3>();
    let request = redlock.lock(KEY).shared().ttl(ms(1_000));
    let kept = request.clone().auto_extend().await.unwrap();
    for _ in 0..50 {
        let other = request.clone().await.unwrap();
        sleep(ms(100)).await;
        other.release().await.unwrap();
    }
    assert!(kept.is_valid());
    masters.iter().for_each(MemoryMaster::wipe);
    assert_matches!(kept.lost().await, LossReason::Gone { .. });
}

#[tokio::test(start_paused = true)]
async fn s11_the_shares_of_others_are_no_loss() {
    let redlock = redlock(&masters::<3>());
    let section = redlock.lock(KEY).shared().hold(|lease| async move {
        sleep(ms(30_000)).await;
        lease.is_valid()
    });
    let other = async {
        sleep(ms(100)).await;
        redlock
            .lock(KEY)
            .shared()
            .try_once()
            .await
            .unwrap()
            .release()
            .await
    };
    let (held, other) = tokio::join!(section, other);
    assert!(held.unwrap());
    other.unwrap();
}

#[tokio::test(start_paused = true)]
async fn s17_a_share_that_is_dropped_is_given_up_alone() {
    let (masters, redlock) = masters_and_client::<3>();
    let tokens = async |count| {
        let mut shares: Vec<Guard> = Vec::new();
        for _ in 0..count {
            shares.push(redlock.lock(KEY).shared().await.unwrap());
        }
        shares
    };
    let mut shares = tokens(5).await;
    let names: HashSet<String> = shares
        .iter()
        .map(|share| share.token().to_owned())
        .collect();
    assert_eq!(names.len(), 5);
    shares.truncate(1);
    redlock.settled().await;
    assert!(is_taken(&redlock.lock(KEY).try_once().await));
    drop(shares);
    redlock.settled().await;
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn s09_a_master_that_lost_a_share_is_given_it_back() {
    let (masters, redlock) = masters_and_client::<5>();
    let share = redlock.lock(KEY).shared().await.unwrap();
    masters[0].wipe();
    masters[1].wipe();
    share.extend(ms(10_000)).await.unwrap();
    sleep(ms(100)).await;
    assert!(masters.iter().all(|master| !master.keys().is_empty()));
    share.release().await.unwrap();
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn those_who_wait_have_it_when_it_is_free_for_them() {
    let redlock = redlock(&masters::<3>());
    let alone = redlock.lock(KEY).await.unwrap();
    let shares = (0..5).map(|_| tokio::spawn(redlock.lock(KEY).shared().into_future()));
    let shares: Vec<_> = shares.collect();
    sleep(ms(1_000)).await;
    assert!(shares.iter().all(|share| !share.is_finished()));
    let began = Instant::now();
    alone.release().await.unwrap();
    let mut held = Vec::new();
    for share in shares {
        held.push(share.await.unwrap().unwrap());
    }
    assert!(began.elapsed() < ms(1_500), "{:?}", began.elapsed());
    let alone = tokio::spawn(redlock.lock(KEY).into_future());
    sleep(ms(100)).await;
    assert!(!alone.is_finished());
    drop(held);
    assert!(alone.await.unwrap().unwrap().is_valid());
}

#[tokio::test(start_paused = true)]
async fn a_share_has_no_minimum_hold() {
    let masters = masters::<3>();
    let request = redlock(&masters).lock(KEY).min_hold(ms(5)).shared();
    let refused = request.await.unwrap_err();
    assert_matches!(refused, LockError::Invalid(InvalidRequest::SharedMinHold));
    assert_eq!(executed(&masters), [0; 3]);
}

#[tokio::test(start_paused = true)]
async fn s13_a_pause_lasts_until_the_end_of_a_quarantine() {
    let masters = masters::<3>();
    restart_all(&masters);
    let request = redlock(&masters).lock(KEY).retry(retry(2, ms(200)));
    let began = Instant::now();
    for result in join_all((0..64).map(|_| request.clone().shared().into_future())).await {
        drop(result.unwrap());
    }
    assert_eq!(began.elapsed(), ms(10_000));
}
