//! A lock stays taken for its minimum hold, also through restarts.

use futures::FutureExt;
use redquorum::{InvalidRequest, LockError, MemoryMaster};
use tokio::time::{Instant, sleep};

use crate::helpers::*;
use crate::support::time::HOUR;

#[tokio::test(start_paused = true)]
async fn a_job_that_ten_hosts_begin_runs_once() {
    let masters = masters::<3>();
    let hosts = (0..10).map(|_| {
        let redlock = redlock(&masters);
        tokio::spawn(async move {
            let request = redlock.lock("job").ttl(ms(60_000)).min_hold(ms(5_000));
            let job = request.wait(ms(500)).hold(|_| sleep(ms(10)));
            job.await.is_ok()
        })
    });
    let mut runs = 0;
    for host in hosts.collect::<Vec<_>>() {
        runs += usize::from(host.await.unwrap());
    }
    assert_eq!(runs, 1);
}

#[tokio::test(start_paused = true)]
async fn a_lock_stays_taken_for_its_minimum_however_it_is_given_up() {
    let (masters, redlock) = masters_and_client::<3>();
    for is_dropped in [false, true] {
        let began = Instant::now();
        let lock = redlock
            .lock(KEY)
            .ttl(ms(60_000))
            .min_hold(ms(5_000))
            .await
            .unwrap();
        sleep(ms(1_000)).await;
        if is_dropped {
            drop(lock)
        } else {
            assert_eq!(lock.release().await.unwrap().removed, 3)
        }
        redlock.settled().await;
        assert_eq!(masters[0].expires_in(KEY), Some(ms(4_000)));
        let next = redlock.lock(KEY).await.unwrap();
        assert!(
            began.elapsed() >= ms(5_000) && began.elapsed() < ms(6_001),
            "{:?}",
            began.elapsed()
        );
        next.release().await.unwrap();
        assert_no_keys(&masters);
    }
    let lock = redlock.lock(KEY).min_hold(ms(100)).await.unwrap();
    sleep(ms(101)).await;
    lock.release().await.unwrap();
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn what_was_not_held_does_not_stay() {
    let masters = masters::<3>();
    delay(&masters, &[1, 1, 1]);
    let redlock = redlock(&masters);
    take_elsewhere(&masters[..2], None);
    redlock
        .lock(KEY)
        .min_hold(ms(5_000))
        .try_once()
        .await
        .unwrap_err();
    redlock.settled().await;
    assert!(masters[2].keys().is_empty());
    let request = redlock.lock("b").min_hold(ms(5_000)).into_future();
    assert!(tokio::time::timeout(ms(1), request).await.is_err());
    redlock.settled().await;
    assert!(masters[2].keys().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_minimum_beyond_what_redis_takes_is_refused() {
    let masters = masters::<3>();
    let request = redlock(&masters)
        .lock(KEY)
        .ttl(ms(1_000))
        .min_hold(std::time::Duration::MAX);
    let refused = request.await.unwrap_err();
    assert_matches!(refused, LockError::Invalid(InvalidRequest::Time(_)));
    assert_eq!(executed(&masters), [0; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_minimum_hold_lengthens_neither_the_lease_nor_the_quarantine() {
    let masters = masters::<3>();
    restart_all(&masters);
    sleep(ms(10_001)).await;
    let redlock = builder(&masters).max_ttl(ms(10_000)).build().unwrap();
    let job = || redlock.lock(KEY).min_hold(23 * HOUR).auto_extend();
    let lock = job().try_once().await.unwrap();
    assert!(lock.remaining() < ms(10_000));
    assert_eq!(masters[0].expires_in(KEY), Some(23 * HOUR));

    restart_all(&masters);
    sleep(ms(20_000)).await;
    assert_eq!(masters[0].expires_in(KEY), Some(23 * HOUR - ms(20_000)));
    lock.release().await.unwrap();
    sleep(22 * HOUR).await;
    assert_matches!(job().try_once().await, Err(LockError::Taken { .. }));
    sleep(HOUR).await;
    assert!(job().try_once().await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_minimum_hold_is_put_back_under_a_short_lock_or_its_release_fails() {
    for (work, is_kept) in [(2_000, true), (0, false)] {
        let masters = masters::<3>();
        let lock = redlock(&masters).lock(KEY).min_hold(HOUR).await.unwrap();
        restart_all(&masters);
        sleep(ms(work)).await;
        assert_eq!(lock.release().await.is_ok(), is_kept);
        assert_eq!(masters[0].expires_in(KEY) > Some(HOUR / 2), is_kept);
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_request_tries_again_if_masters_restart_before_its_hold_is_confirmed() {
    let (masters, redlock) = masters_and_client::<3>();
    // Acquiring takes 20 ms, and lengthening 20 more.
    delay(&masters, &[10; 3]);
    let (one, several, ()) = tokio::join!(
        redlock.lock(KEY).min_hold(HOUR),
        redlock.lock_all(["a", "b"]).min_hold(HOUR),
        sleep(ms(25)).map(|()| restart_all(&masters)),
    );
    assert!(one.is_ok() && several.is_ok(), "{one:?} {several:?}");
    for key in [KEY, "a", "b"] {
        assert!(masters[0].expires_in(key) > Some(HOUR / 2));
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_release_leaves_the_minimum_hold() {
    let (masters, redlock) = masters_and_client::<3>();
    let lock = redlock.lock(KEY).min_hold(ms(60_000)).await.unwrap();
    masters.iter().for_each(MemoryMaster::cut_off);
    drop(lock);
    heal(&masters).await;
    redlock.lock(KEY).wait(ms(59_000)).await.unwrap_err();
    assert!(redlock.lock(KEY).wait(ms(2_000)).await.is_ok());
}
