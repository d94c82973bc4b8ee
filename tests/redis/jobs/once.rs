//! One run per period.

use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use redquorum::LeaseHandle;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::builder;
use crate::support::fleet::Fleet;
use crate::support::server::random_share;

/// Ten hosts start up to a quarter of a period before or after each boundary.
async fn ten_hosts(periods: u32, period: Duration) {
    let mut fleet = Fleet::start(5).await;
    fleet[4].kill();
    let now = || UNIX_EPOCH.elapsed().unwrap();
    let millis = period.as_millis();
    let first = Duration::from_millis(((now().as_millis() / millis + 2) * millis) as u64);
    let runs: Arc<Mutex<Vec<(Duration, LeaseHandle)>>> = Arc::default();
    let mut starts = JoinSet::new();
    for _ in 0..10 {
        let host = builder(fleet.urls()).build().unwrap();
        for number in 0..periods {
            let (request, runs) = (host.lock("job").once_per(period), runs.clone());
            let start = first + number * period - period / 4 + period.mul_f64(random_share() / 2.0);
            starts.spawn(async move {
                sleep(start.saturating_sub(now())).await;
                let Some(run) = request.await.unwrap() else {
                    return;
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
            });
        }
    }
    starts.join_all().await;
    let ran: Vec<_> = runs
        .lock()
        .unwrap()
        .iter()
        .map(|(start, _)| *start)
        .collect();
    let expected: Vec<_> = (0..periods).map(|number| first + number * period).collect();
    assert_eq!(ran, expected);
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
