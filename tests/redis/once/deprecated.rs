//! One run per period, through the guard of the deprecated `once_per`.
#![allow(deprecated)]

use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use redquorum::LeaseHandle;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::jobs::{PATIENCE, builder};
use crate::support::fleet::Fleet;
use crate::support::rng::random_share;
use crate::support::wait::eventually;

/// Ten hosts start up to a quarter of a period before or after each boundary.
async fn ten_hosts(periods: u32, period: Duration) {
    let mut fleet = Fleet::start(5).await;
    fleet[4].kill();
    let hosts = [(); 10].map(|()| builder(fleet.urls()).build().unwrap());
    for host in &hosts {
        drop(host.lock("connect").await.unwrap());
    }
    let now = || UNIX_EPOCH.elapsed().unwrap();
    let millis = period.as_millis();
    let first = Duration::from_millis(((now().as_millis() / millis + 2) * millis) as u64);
    let runs: Arc<Mutex<Vec<(Duration, LeaseHandle)>>> = Arc::default();
    let mut starts = JoinSet::new();
    for host in &hosts {
        for number in 0..periods {
            let (request, runs) = (host.lock("job").once_per(period), runs.clone());
            let start = first + number * period - period / 4 + period.mul_f64(random_share() / 2.0);
            starts.spawn(async move {
                sleep(start.saturating_sub(now())).await;
                let run = request.await.unwrap();
                let range = first + number * period..=now() + period / 2;
                let Some(run) = run else {
                    return range;
                };
                {
                    let mut runs = runs.lock().unwrap();
                    assert!(
                        runs.iter().all(|(_, lease)| !lease.is_valid()),
                        "runs overlap"
                    );
                    let start = run.period_start.duration_since(UNIX_EPOCH).unwrap();
                    runs.push((start, run.guard.lease()));
                }
                // Most runs end before the other hosts start. Some reach into the next period.
                if number % 3 == 1 {
                    sleep(period + period / 10).await;
                }
                range
            });
        }
    }
    let requests = starts.join_all().await;
    let mut ran: Vec<_> = runs
        .lock()
        .unwrap()
        .iter()
        .map(|(start, _)| *start)
        .collect();
    ran.sort();
    assert!(
        ran.is_sorted_by(|a, b| a < b),
        "a period ran twice: {ran:?}"
    );
    // The range has more than one period only if the machine stalled the request past the end of its own.
    for range in requests {
        assert!(
            ran.iter().any(|start| range.contains(start)),
            "no run in {range:?}: {ran:?}"
        );
    }
    println!("{} runs in {periods} periods", ran.len());
}

#[tokio::test]
async fn ten_hosts_run_once_in_each_period() {
    ten_hosts(3, Duration::from_secs(2)).await;
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_ten_hosts_run_once_in_each_of_fifty_periods() {
    ten_hosts(50, Duration::from_secs(2)).await;
}

#[tokio::test]
async fn a_run_that_is_delayed_past_a_boundary_leaves_the_next_period_open() {
    let (fleet, period) = (Fleet::start(1).await, Duration::from_secs(1));
    let redlock = builder(fleet.urls()).build().unwrap();
    let second = || UNIX_EPOCH.elapsed().unwrap().as_secs();
    let earlier_run = redlock.lock("job").await.unwrap();
    let mut delayed = redlock
        .lock("job")
        .once_per(period)
        .skew(Duration::ZERO)
        .into_future();
    let before = second();
    timeout(Duration::ZERO, &mut delayed).await.unwrap_err();
    let requested = second();
    eventually("the next period", PATIENCE, async || second() > requested).await;
    drop(earlier_run);
    let start = delayed.await.unwrap().unwrap().period_start;
    let start = start.duration_since(UNIX_EPOCH).unwrap().as_secs();
    // After a stall of more than a period, the request has moved on.
    assert!(
        start <= requested || start >= before + 2,
        "{start} for {requested}"
    );
}
