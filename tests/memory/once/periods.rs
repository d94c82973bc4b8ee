//! Jobs that run once in each period.

use std::cell::RefCell;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use redquorum::{HoldError, InvalidRequest, LeaseHandle, LockError, Once, Outcome, Redlock};
use tokio::time::sleep;

use crate::helpers::{KEY, executed, masters, ms, redlock};
use crate::support::time::HOUR;

const PERIOD: Duration = Duration::from_secs(10);

/// Returns the start of the run's period, or `None` if the job is skipped.
async fn period_of(job: Once) -> Result<Option<SystemTime>, HoldError> {
    let outcome = job.run(async |run| Ok::<_, HoldError>(run.period_start()));
    Ok(match outcome.await? {
        Outcome::Ran(start) => start,
        Outcome::AlreadyRan => None,
    })
}

/// Sleeps until just after the start of a period, which it returns.
async fn next_period(redlock: &Redlock) -> SystemTime {
    let tick = || period_of(redlock.lock("clock").once_every(PERIOD).skew(ms(0)));
    tick().await.unwrap();
    loop {
        sleep(PERIOD / 20).await;
        if let Some(start) = tick().await.unwrap() {
            return start;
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
    let leases = &RefCell::new(Vec::<LeaseHandle>::new());
    let periods = &RefCell::new(Vec::new());
    let start = async |(number, host): (u32, u32)| {
        let offset = PERIOD * ((host + number) % 5) / 8;
        sleep(number * PERIOD - PERIOD / 4 + offset).await;
        let job = hosts[host as usize].lock(KEY).once_every(PERIOD);
        let running = job.run(async |run| {
            assert!(
                !leases.borrow().iter().any(LeaseHandle::is_valid),
                "overlap"
            );
            leases.borrow_mut().push(LeaseHandle::clone(&run));
            periods.borrow_mut().extend(run.period_start());
            // Most runs end before the other hosts start. Some reach into the next period.
            if number % 3 == 1 {
                sleep(PERIOD + PERIOD / 10).await;
            }
            Ok::<_, HoldError>(())
        });
        running.await.unwrap()
    };
    let starts = (1..=6).flat_map(|number| (0..10).map(move |host| (number, host)));
    join_all(starts.map(start)).await;
    let expected = Vec::from_iter((1..=6).map(|n| origin + n * PERIOD));
    assert_eq!(periods.take(), expected);
}

#[tokio::test(start_paused = true)]
async fn a_run_that_is_delayed_past_a_boundary_leaves_the_next_period_open() {
    let redlock = redlock(&masters::<1>());
    let origin = next_period(&redlock).await;
    sleep(PERIOD / 2).await;
    let _earlier_run = redlock.lock(KEY).ttl(PERIOD * 3 / 4).await.unwrap();
    for start in [origin, origin + PERIOD] {
        let job = redlock.lock(KEY).once_every(PERIOD).skew(Duration::ZERO);
        assert_eq!(period_of(job).await.unwrap(), Some(start));
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_gives_up_does_not_use_up_the_period() {
    let redlock = redlock(&masters::<1>());
    next_period(&redlock).await;
    let earlier_run = redlock.lock(KEY).await.unwrap();
    let job = redlock.lock(KEY).once_every(PERIOD).skew(Duration::ZERO);
    let refused = period_of(job.clone().wait(PERIOD / 4)).await;
    assert!(refused.unwrap_err().is_busy());
    drop(earlier_run);
    assert!(period_of(job).await.unwrap().is_some());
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
        let job = redlock(&masters).lock(KEY).once_every(period).skew(skew);
        assert_matches!(
            period_of(job).await,
            Err(HoldError::Lock(LockError::Invalid(
                InvalidRequest::Period { .. }
            )))
        );
    }
    assert_eq!(executed(&masters), [0]);
}
