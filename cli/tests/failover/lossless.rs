//! With default settings, a switchover that lost nothing is no outage.

use std::time::Duration;

use tokio::time::sleep;

use crate::endpoint::replicated;
use crate::maintenance::{Maintenance, Report};
use crate::support::program::Program;
use crate::support::sentinels::Group;
use crate::support::shards::{DEFAULTS, Shards};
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
async fn s27_a_failover_behind_one_address_skips_the_pause() {
    let (primary, replica, endpoint) = replicated().await;
    let report = Maintenance::on(&Target::masters(vec![endpoint.url()]))
        .run(switchover::behind(&endpoint, &primary, &replica))
        .await;
    report.assert_pause_skipped();
    report.assert_none_lost();
    report.assert_none_repeated();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_a_failover_behind_one_address_is_no_outage() {
    let (primary, replica, endpoint) = replicated().await;
    Maintenance::on(&Target::masters(vec![endpoint.url()]))
        .beside_release()
        .run(switchover::behind(&endpoint, &primary, &replica))
        .await
        .assert_no_outage();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_a_failover_of_all_shards_is_no_outage() {
    let shards = Shards::start_with(3, 1, DEFAULTS).await;
    Maintenance::on(&Target::cluster(shards.urls()))
        .beside_release()
        .run(switchover::all_shards(&shards))
        .await
        .assert_no_outage();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_a_coordinated_sentinel_failover_is_no_outage() {
    let group = Group::start_as(&Program::valkey(), &[]).await;
    Maintenance::on(&Target::sentinel(group.sentinel_urls()))
        .beside_release()
        .run(switchover::coordinated(&group))
        .await
        .assert_no_outage();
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

/// The first may not be proved when the second begins. Then the full pause follows, and a lock that was not extended in between ends.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_two_failovers_without_a_break_never_make_two_holders() {
    let report = there_and_back(Duration::ZERO).await;
    report.assert_all_granted();
    report.assert_none_repeated();
}
