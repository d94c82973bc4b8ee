//! The deprecated `once_per`, elections and listings.
#![allow(deprecated)]

use std::time::Duration;

use redquorum::{InvalidRequest, LockError, LockKind, MemoryMaster, Retry};
use tokio::time::{sleep, timeout};

use crate::setup::{KEY, builder, executed, masters, ms, redlock};

const HOUR: Duration = Duration::from_secs(3600);
const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

#[tokio::test(start_paused = true)]
async fn a_period_has_one_run_until_its_marker_is_unlocked() {
    let masters = masters::<3>();
    let (here, there) = (redlock(&masters), redlock(&masters));
    let other = || there.lock(KEY).once_per(YEAR).hold(async |_| 7);
    let run = here
        .lock(KEY)
        .fenced()
        .once_per(YEAR)
        .await
        .unwrap()
        .unwrap();
    sleep(HOUR / 60).await;
    assert!(run.guard.is_valid());
    // It does not wait for the run to end.
    assert_eq!(timeout(ms(100), other()).await.unwrap().unwrap(), None);
    drop(run.guard);
    sleep(24 * HOUR).await;
    masters[0].wipe();
    assert_eq!(other().await.unwrap(), None);
    here.unlock(&here.find(&run.marker).await.unwrap()[0])
        .await
        .unwrap();
    assert_eq!(other().await.unwrap(), Some(7));
}

#[tokio::test(start_paused = true)]
async fn a_request_that_gives_up_does_not_use_up_the_period() {
    let redlock = redlock(&masters::<1>());
    let earlier_run = redlock.lock(KEY).auto_extend().await.unwrap();
    let error = redlock.lock(KEY).once_per(YEAR).await.unwrap_err();
    assert!(matches!(error.cause(), LockError::Taken { .. }), "{error}");
    drop(earlier_run);
    assert!(redlock.lock(KEY).once_per(YEAR).await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn an_unusable_period_is_refused_before_anything_is_sent() {
    let masters = masters::<1>();
    for (period, skew) in [
        (ms(0), ms(0)),
        (ms(99), ms(0)),
        (Duration::MAX, ms(0)),
        (HOUR, HOUR),
    ] {
        let error = redlock(&masters)
            .lock(KEY)
            .once_per(period)
            .skew(skew)
            .await
            .unwrap_err();
        assert!(matches!(
            error,
            LockError::Invalid(InvalidRequest::Period { .. })
        ));
    }
    assert_eq!(executed(&masters), [0]);
}

#[tokio::test(start_paused = true)]
async fn an_election_ignores_the_limits_of_the_builder_and_can_be_watched() {
    let masters = masters::<3>();
    let [first, second] = ["first", "second"].map(|name| {
        let builder = builder(&masters).owner(name).max_hold(ms(1));
        builder
            .retry(Retry::default().attempts(1))
            .build()
            .unwrap()
            .election(KEY)
    });
    let mut watch = first.watch();
    assert_eq!(watch.changed().await, None);
    let leadership = first.campaign().await.unwrap();
    assert_eq!(watch.changed().await.unwrap().owner.unwrap(), "first");
    let successor = tokio::spawn(async move { second.campaign().await });
    timeout(HOUR / 60, watch.changed()).await.unwrap_err();
    let term = leadership.term();
    leadership.resign().await.unwrap();
    let successor = successor.await.unwrap().unwrap();
    assert!(successor.term() > term);
    assert_eq!(watch.changed().await.unwrap().owner.unwrap(), "second");
    timeout(HOUR + HOUR / 60, successor.lost())
        .await
        .unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn list_and_unlock_need_a_quorum_and_no_more() {
    let masters = masters::<3>();
    let redlock = builder(&masters).ttl(HOUR).build().unwrap();
    let _share = redlock.lock("{a}b").shared().await.unwrap();
    let _permit = redlock.lock("{a}b").one_of(1024).await.unwrap();
    masters[0].stall();
    let locks = redlock.list("{a}b").await.unwrap();
    let kinds: Vec<_> = locks.iter().map(|lock| lock.kind).collect();
    assert_eq!(kinds, [LockKind::Shared, LockKind::Permits]);
    assert_eq!(redlock.unlock(&locks[0]).await.unwrap(), 1);
    assert_eq!(redlock.find("{a}b").await.unwrap().len(), 1);
    masters[1].kill();
    let error = redlock.list("").await.unwrap_err();
    assert!(error.to_string().contains("cut off [m2]"), "{error}");
    redlock.unlock(&locks[1]).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn the_leftover_of_a_failed_attempt_is_no_run() {
    let elsewhere = redlock(&masters::<1>()).lock(KEY).once_per(YEAR).await;
    let masters = masters::<3>();
    masters[0].set(
        &elsewhere.unwrap().unwrap().marker,
        "leftover",
        Some(ms(5_000)),
    );
    masters[1].kill();
    assert!(
        redlock(&masters)
            .lock(KEY)
            .once_per(YEAR)
            .await
            .unwrap()
            .is_some()
    );
}

#[tokio::test(start_paused = true)]
async fn an_observer_sees_no_change_when_the_leader_survives_a_restart() {
    let masters = masters::<3>();
    let leadership = redlock(&masters).election(KEY).campaign().await.unwrap();
    let mut watch = redlock(&masters).election(KEY).watch();
    assert_eq!(watch.changed().await.unwrap().token, leadership.token());
    masters.iter().for_each(MemoryMaster::kill);
    timeout(ms(2_000), watch.changed()).await.unwrap_err();
    let mut newcomer = redlock(&masters).election(KEY).watch();
    assert_eq!(newcomer.changed().await, None);
    masters.iter().for_each(MemoryMaster::restart);
    timeout(ms(20_000), watch.changed()).await.unwrap_err();
    leadership.resign().await.unwrap();
    assert_eq!(watch.changed().await, None);
}
