//! `drain` and `shutdown`.

use std::future::pending;
use std::time::Duration;

use redquorum::{HoldError, LockError, MemoryMaster};
use tokio::spawn;
use tokio::time::{Instant, sleep, timeout};

use crate::helpers::{
    KEY, assert_backed, assert_no_keys, delay, executed, masters, masters_and_client, ms, redlock,
};

#[tokio::test(start_paused = true)]
async fn sections_finish_under_their_locks_and_requests_fail() {
    for count in [1, 2, 64] {
        let masters = masters::<3>();
        delay(&masters, &[0, 5, 10]);
        let redlock = redlock(&masters);
        let hold = |number| {
            let request = redlock.lock(format!("k{number}"));
            spawn(request.hold(|_| sleep(ms(25_000))))
        };
        let sections: Vec<_> = (0..count).map(hold).collect();
        sleep(ms(100)).await;
        let waiter = spawn(redlock.lock("k0").into_future());
        sleep(ms(100)).await;

        let began = Instant::now();
        let (drained, ()) = tokio::join!(biased; redlock.drain(Duration::MAX), async {
            redlock.shutting_down().await;
            assert_matches!(waiter.await.unwrap(), Err(LockError::Shutdown));
            assert_matches!(redlock.lock(KEY).await, Err(LockError::Shutdown));
            assert_eq!(began.elapsed(), ms(0));
        });
        drained.unwrap();
        assert!(began.elapsed() < ms(25_000));
        assert_no_keys(&masters);
        for section in sections {
            section.await.unwrap().unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn sections_are_dropped_in_time_for_their_releases() {
    for (limit, grace) in [(30_000, 29_000), (400, 300)] {
        let masters = masters::<3>();
        delay(&masters, &[20, 20, 20]);
        let redlock = redlock(&masters);
        let endless = spawn(redlock.lock_all(["a", "b"]).hold(|_| pending::<()>()));
        let short = spawn(redlock.lock("c").hold(|_| sleep(ms(300))));
        sleep(ms(200)).await;
        let began = Instant::now();
        let error = redlock.drain(ms(limit)).await.unwrap_err();
        assert!((ms(grace)..ms(limit)).contains(&began.elapsed()));
        assert_eq!((error.stopped, error.active), (1, 0));
        assert!(error.is_released);
        let text = error.to_string();
        assert!(text.ends_with("stopped (1), and their locks were released"));
        assert_no_keys(&masters);
        assert_matches!(endless.await.unwrap(), Err(HoldError::Shutdown));
        short.await.unwrap().unwrap();
        redlock.drain(ms(0)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_cuts_a_drain_short() {
    let (masters, redlock) = masters_and_client::<3>();
    let section = spawn(redlock.lock(KEY).hold(|_| pending::<()>()));
    sleep(ms(100)).await;
    let began = Instant::now();
    let (drained, shut_down) = tokio::join!(redlock.drain(ms(30_000)), async {
        sleep(ms(1_000)).await;
        redlock.shutdown(ms(1_000)).await
    });
    shut_down.unwrap();
    assert_eq!(drained.unwrap_err().stopped, 1);
    assert_eq!(began.elapsed(), ms(1_000));
    assert_matches!(section.await.unwrap(), Err(HoldError::Shutdown));
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_drain_stops_no_section() {
    let redlock = redlock(&masters::<3>());
    let section = spawn(redlock.lock(KEY).hold(|_| sleep(ms(60_000))));
    sleep(ms(100)).await;
    timeout(ms(10), redlock.drain(ms(1_000))).await.unwrap_err();
    section.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn guards_and_unconfirmed_releases_are_reported_at_the_limit() {
    let (masters, redlock) = masters_and_client::<3>();
    let guard = redlock.lock(KEY).await.unwrap();
    let finishing = spawn(
        redlock
            .lock("b")
            .finish_on_loss()
            .hold(|_| sleep(ms(3_000))),
    );
    sleep(ms(100)).await;
    let began = Instant::now();
    let error = redlock.drain(ms(2_000)).await.unwrap_err();
    assert_eq!(began.elapsed(), ms(2_000));
    assert_eq!((error.stopped, error.active), (0, 2));
    assert!(!error.is_released && guard.is_valid());
    finishing.await.unwrap().unwrap();

    masters.iter().for_each(MemoryMaster::stall);
    drop(guard);
    let error = redlock.drain(ms(2_000)).await.unwrap_err();
    assert_contains!(error, "have not confirmed");
}

/// Work that must still have the lock when it is dropped.
struct Work(MemoryMaster);

impl Drop for Work {
    fn drop(&mut self) {
        assert!(self.0.get(KEY).is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn sections_and_waiters_stop_and_nothing_is_left() {
    let masters = masters::<3>();
    delay(&masters, &[0, 5, 10]);
    let redlock = redlock(&masters);
    let work = Work(masters[0].clone());
    let section = spawn(redlock.lock(KEY).hold(|_| async move {
        let _work = work;
        pending::<()>().await;
    }));
    let finishing = spawn(redlock.lock("b").finish_on_loss().hold(|_| sleep(ms(500))));
    sleep(ms(100)).await;
    let waiter = spawn(redlock.lock_all([KEY, "c"]).into_future());
    let in_flight = spawn(redlock.lock("d").one_of(2).into_future());
    sleep(ms(1)).await;

    redlock.clone().shutdown(ms(1_000)).await.unwrap();
    assert_no_keys(&masters);
    assert_matches!(section.await.unwrap(), Err(HoldError::Shutdown));
    finishing.await.unwrap().unwrap();
    assert_matches!(waiter.await.unwrap(), Err(LockError::Shutdown));
    assert_matches!(in_flight.await.unwrap(), Err(LockError::Shutdown));
    let before = executed(&masters);
    assert_matches!(
        redlock.election(KEY).campaign().await,
        Err(LockError::Shutdown)
    );
    assert_eq!(executed(&masters), before);
}

#[tokio::test(start_paused = true)]
async fn a_guard_keeps_its_lock_until_its_owner_drops_it() {
    let masters = masters::<3>();
    delay(&masters, &[5, 5, 5]);
    let redlock = redlock(&masters);
    let guard = redlock.lock(KEY).auto_extend().await.unwrap();
    assert_eq!(redlock.shutdown(ms(30_000)).await.unwrap_err().active, 1);
    assert!(guard.is_valid());
    assert_backed(&guard, &masters);

    let _handle = guard.lease();
    let owner = redlock.clone();
    spawn(async move {
        owner.shutting_down().await;
        drop(guard);
    });
    redlock.shutdown(ms(1_000)).await.unwrap();
    assert_no_keys(&masters);
}
