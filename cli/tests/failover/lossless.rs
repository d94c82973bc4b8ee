//! A switchover that lost nothing is no outage. `runbook` has the usual ones.

use std::time::Duration;

use tokio::time::sleep;

use crate::endpoint::replicated;
use crate::maintenance::{Maintenance, Report};
use crate::target::Target;
use crate::{SECOND, switchover};

async fn there_and_back(apart: Duration) -> Report {
    let (first, second, endpoint) = replicated().await;
    let failovers = async {
        switchover::behind(&endpoint, &first, &second).await;
        sleep(apart).await;
        switchover::behind(&endpoint, &second, &first).await;
    };
    Maintenance::on(&Target::masters(vec![endpoint.url()]))
        .run(failovers)
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_a_manual_promotion_that_lost_nothing_is_no_outage() {
    let (primary, replica, endpoint) = replicated().await;
    Maintenance::on(&Target::masters(vec![endpoint.url()]))
        .run(switchover::manually(&endpoint, &primary, &replica, None))
        .await
        .assert_no_outage();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_two_failovers_three_seconds_apart_are_no_outage() {
    there_and_back(3 * SECOND).await.assert_no_outage();
}

/// The first may not be proved when the second begins. Then the full pause follows, and a lock that
/// was not extended in between ends.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_two_failovers_without_a_break_never_make_two_holders() {
    let report = there_and_back(Duration::ZERO).await;
    report.assert_all_granted();
    report.assert_none_repeated();
}
