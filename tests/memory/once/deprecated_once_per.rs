//! The deprecated `once_per`.
#![allow(deprecated)]

use std::cell::RefCell;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::future::join_all;
use redquorum::{InvalidRequest, LeaseHandle, LockError, Redlock};
use tokio::time::{sleep, timeout};

use crate::helpers::{KEY, executed, masters, ms, redlock};
use crate::support::time::HOUR;

const PERIOD: Duration = Duration::from_secs(10);

/// A period that does not end in the next two days.
fn year() -> Duration {
    let today = UNIX_EPOCH.elapsed().unwrap().as_secs() / 86_400;
    let days = (300..366).find(|days| today % days + 3 < *days).unwrap();
    Duration::from_secs(days * 86_400)
}

/// Sleeps until just after the start of a period, which it returns.
async fn next_period(redlock: &Redlock) -> SystemTime {
    let tick = || redlock.lock("clock").once_per(PERIOD).skew(Duration::ZERO);
    drop(tick().await.unwrap());
    loop {
        sleep(PERIOD / 20).await;
        if let Some(run) = tick().await.unwrap() {
            return run.period_start;
        }
    }
}

/// They start up to a quarter of a period before or after each boundary.
#[tokio::test(start_paused = true)]
async fn ten_hosts_run_once_in_each_period() {
    let masters = masters::<5>();
    masters[4].kill();
    let hosts = [(); 10].map(|()| redlock(&masters));
    let origin = next_period(&hosts[0]).await;
    let runs = RefCell::new(Vec::<LeaseHandle>::new());
    let start = async |(number, host): (u32, u32)| {
        let offset = PERIOD * ((host + number) % 5) / 8;
        sleep(number * PERIOD - PERIOD / 4 + offset).await;
        let request = hosts[host as usize].lock(KEY).once_per(PERIOD);
        let run = request.await.unwrap()?;
        assert!(!runs.borrow().iter().any(LeaseHandle::is_valid), "overlap");
        runs.borrow_mut().push(run.guard.lease());
        // Most runs end before the other hosts start. Some reach into the next period.
        if number % 3 == 1 {
            sleep(PERIOD + PERIOD / 10).await;
        }
        Some(run.period_start)
    };
    let starts = (1..=6).flat_map(|number| (0..10).map(move |host| (number, host)));
    let ran = Vec::from_iter(join_all(starts.map(start)).await.into_iter().flatten());
    assert_eq!(ran, Vec::from_iter((1..=6).map(|n| origin + n * PERIOD)));
}

#[tokio::test(start_paused = true)]
async fn a_run_that_is_delayed_past_a_boundary_leaves_the_next_period_open() {
    let redlock = redlock(&masters::<1>());
    let origin = next_period(&redlock).await;
    sleep(PERIOD / 2).await;
    let _earlier_run = redlock.lock(KEY).ttl(PERIOD * 3 / 4).await.unwrap();
    for start in [origin, origin + PERIOD] {
        let request = redlock.lock(KEY).once_per(PERIOD).skew(Duration::ZERO);
        assert_eq!(request.await.unwrap().unwrap().period_start, start);
    }
}

#[tokio::test(start_paused = true)]
async fn a_period_has_one_run_until_its_marker_is_unlocked() {
    let masters = masters::<3>();
    let here = redlock(&masters);
    let there = redlock(&masters);
    let other = || there.lock(KEY).once_per(year()).hold(async |_| 7);
    let run = here
        .lock(KEY)
        .fenced()
        .once_per(year())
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
    let error = redlock.lock(KEY).once_per(year()).await.unwrap_err();
    assert_matches!(error.cause(), LockError::Taken { .. });
    drop(earlier_run);
    assert!(redlock.lock(KEY).once_per(year()).await.unwrap().is_some());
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
        assert_matches!(error, LockError::Invalid(InvalidRequest::Period { .. }));
    }
    assert_eq!(executed(&masters), [0]);
}

#[tokio::test(start_paused = true)]
async fn the_leftover_of_a_failed_attempt_is_no_run() {
    let elsewhere = redlock(&masters::<1>()).lock(KEY).once_per(year()).await;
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
            .once_per(year())
            .await
            .unwrap()
            .is_some()
    );
}
