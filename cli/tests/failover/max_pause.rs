//! `max_pause` shortens the pause after an incident that may have lost locks, and holders keep theirs.

use redquorum::Wait;
use tokio::time::sleep;

use crate::endpoint::replicated;
use crate::maintenance::{Maintenance, Report};
use crate::sentinel::fail_over;
use crate::support::sentinels::Group;
use crate::support::server::Server;
use crate::target::{Target, until_new_clients_vote};
use crate::{SECOND, switchover};

async fn with_limit(target: Target, event: impl Future<Output = ()>) -> Report {
    // With the limit, clients would vote while the servers are still in their first quarantine.
    until_new_clients_vote(&target).await;
    let target = target.with("max-pause = '3s'");
    Maintenance::on(&target).run(event).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_the_pause_after_a_restart_is_limited() {
    let mut server = Server::start().await;
    let target = Target::masters(vec![server.url()]);
    let restart = async {
        server.kill();
        sleep(SECOND).await;
        server.restart().await;
    };
    let report = with_limit(target, restart).await;
    report.assert_granted_within(6 * SECOND);
    report.assert_none_lost();
}

/// The pause is over before the proof is there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_a_switchover_spares_tickets_the_quarantine_however_short_the_pause() {
    let (primary, replica, endpoint) = replicated().await;
    let target = Target::masters(vec![endpoint.url()]);
    until_new_clients_vote(&target).await;
    let redlock = target.with("max-pause = '1ms'").client().await;
    let lock = redlock.lock("a").await.unwrap();
    let ticket = lock.detach(60 * SECOND).await.unwrap();
    switchover::behind(&endpoint, &primary, &replica).await;
    sleep(5 * SECOND).await;
    let resumed = redlock.resume(&ticket).wait(Wait::No).await.unwrap();
    assert!(resumed.is_valid());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_the_pause_after_a_sentinel_failover_is_limited() {
    let group = Group::start_with(&[]).await;
    let report = with_limit(Target::sentinel(group.sentinel_urls()), fail_over(&group)).await;
    report.assert_granted_within(6 * SECOND);
    report.assert_none_lost();
}
