//! Bursts of jobs that run once.

use std::time::Duration;

use redquorum::{Redlock, Wait};
use tokio::task::JoinSet;

use crate::support::fleet::Fleet;
use crate::support::kind::Kind;
use crate::support::proxy::Flow;
use crate::support::{builder, client, machine};

/// Requests these jobs at once, and returns how many of them ran.
async fn runs(redlock: &Redlock, jobs: std::ops::Range<usize>) -> usize {
    let calls = jobs.map(|job| Kind::Once.call(redlock, &job.to_string()));
    let requests = JoinSet::from_iter(calls.map(|call| call.hold(Wait::Forever, || ())));
    let results = requests.join_all().await.into_iter();
    results.map(|ran| usize::from(ran.unwrap())).sum()
}

/// Connecting takes four round trips, and a burst queues up in the client. Neither counts as the
/// master's time to answer.
#[tokio::test(flavor = "multi_thread")]
async fn s25_the_only_copy_is_enough_for_a_new_client_and_in_a_burst() {
    let _alone = machine::alone().await;
    let fleet = Fleet::start(3).await;
    let old = fleet.client().await;
    for first in (0..6_000).step_by(50) {
        assert_eq!(runs(&old, first..first + 50).await, 50);
    }
    old.settled().await;
    fleet[0].wipe().await;
    fleet[1].wipe().await;

    let far = fleet.proxies().await.pop().unwrap();
    far.both(Flow::Delay(Duration::from_millis(175)));
    let new = client::cold(builder().masters([fleet[0].url(), fleet[1].url(), far.url()]));
    assert_eq!(runs(&new, 0..1).await, 0);
    // The burst meets connections that stand.
    new.masters().await;
    assert_eq!(runs(&new, 1..6_000).await, 0);
}
