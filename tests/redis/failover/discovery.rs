//! Finding masters while sentinels and cluster nodes fail.

use redquorum::{Builder, Redlock};

use super::sentinel::Failure;
use crate::support::bus::Bus;
use crate::support::client::{cold, connect, until_all_vote, until_health, until_unhealthy};
use crate::support::proxy::{Flow, Proxy};
use crate::support::sentinels::{GROUP, watching};
use crate::support::server::Server;
use crate::support::shards::Shards;
use crate::support::time::SECOND;
use crate::support::wait::{LONG_TTL, eventually};

/// A lookup that waits for a silent node can't finish within a request's wait.
fn never_timing_out() -> Builder {
    support::builder().connect_timeout(600 * SECOND)
}

/// Acquires a lock in a running and in a new process.
pub(super) async fn both_acquire(running: &Redlock, builder: &Builder) {
    for redlock in [running, &cold(builder.clone())] {
        drop(redlock.lock(support::masters::unique("a")).await.unwrap());
    }
}

/// A primary, and three sentinels behind proxies. They can't use the channel on which they would
/// meet, so the listed ones decide.
async fn watched() -> (Server, Vec<Server>, Vec<Proxy>, Builder) {
    let acl = "--user default on nopass ~* resetchannels &redquorum:* +@all";
    let primary = Server::start_with(&Vec::from_iter(acl.split(' '))).await;
    let mut sentinels = Vec::new();
    let mut proxies = Vec::new();
    for _ in 0..3 {
        let sentinel = watching(primary.addr().port(), &[]).await;
        proxies.push(Proxy::in_front_of(sentinel.addr()).await);
        sentinels.push(sentinel);
    }
    let builder =
        never_timing_out().sentinel(format!("redis://{GROUP}"), proxies.iter().map(Proxy::url));
    (primary, sentinels, proxies, builder)
}

#[tokio::test]
async fn any_one_sentinel_may_fail() {
    for failure in Failure::ALL {
        for failing in 0..3 {
            let (_primary, mut sentinels, proxies, builder) = watched().await;
            let running = connect(builder.clone()).await;
            match failure {
                Failure::Killed => sentinels[failing].kill(),
                Failure::Stopped => sentinels[failing].stop(),
                Failure::CutOff => proxies[failing].both(Flow::BlackHole),
            }
            both_acquire(&running, &builder).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn all_runtimes_and_reconnects_share_one_connection_to_each_sentinel() {
    let (mut primary, _sentinels, proxies, builder) = watched().await;
    let redlock = connect(builder).await;
    for _ in 0..3 {
        primary.kill();
        until_unhealthy(&redlock, &["found at"]).await;
        primary.restart().await;
        until_all_vote(&redlock).await;
    }
    assert_eq!(
        proxies.iter().map(Proxy::connections).collect::<Vec<_>>(),
        [1; 3]
    );
}

/// The client can't tell this from a partition in which the other sentinels promote a replica.
#[tokio::test]
async fn s13_without_a_majority_of_sentinels_the_primary_has_no_vote_until_they_are_back() {
    let (_primary, _sentinels, proxies, builder) = watched().await;
    let redlock = connect(builder).await;
    let lock = redlock.lock("a").ttl(LONG_TTL).await.unwrap();
    for proxy in &proxies[1..] {
        proxy.refuse().await;
        proxy.reset();
    }
    until_unhealthy(&redlock, &["no majority of sentinels"]).await;
    lock.extend(LONG_TTL).await.unwrap_err();
    proxies[1].accept().await;
    until_all_vote(&redlock).await;
    lock.extend(LONG_TTL).await.unwrap();
}

#[tokio::test]
async fn a_silent_first_node_does_not_hold_up_discovery() {
    let mut shards = Shards::start(3, 0).await;
    let builder = never_timing_out().cluster(shards.urls(), 3);
    let running = connect(builder.clone()).await;
    shards.nodes[0].stop();
    both_acquire(&running, &builder).await;
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_any_one_cluster_node_may_fail() {
    let mut shards = Shards::start(3, 0).await;
    let bus = Bus::of(&shards).await;
    let builder = Redlock::builder()
        .restart_quarantine(false)
        .cluster(shards.urls(), 3);
    let running = connect(builder.clone()).await;
    // A restart comes last, because the node forgets its relay.
    for failure in Failure::ALL.into_iter().rev() {
        for node in &mut shards.nodes {
            match failure {
                Failure::Killed => node.kill(),
                Failure::Stopped => node.stop(),
                Failure::CutOff => bus.cut_off(node).await,
            }
            both_acquire(&running, &builder).await;
            until_health(&running, |states| states.voting() == 2).await;
            both_acquire(&running, &builder).await;
            match failure {
                Failure::Killed => node.restart().await,
                Failure::Stopped => node.cont(),
                Failure::CutOff => bus.heal(),
            }
            until_all_vote(&running).await;
        }
    }
}

/// The only voter slot, 8192, is on the second shard. Its primary is also the only seed.
#[tokio::test]
async fn an_idle_client_leaves_a_primary_that_is_cut_off_from_its_cluster() {
    let shards = Shards::start(3, 1).await;
    let old = &shards.nodes[1];
    let bus = Bus::of(&shards).await;
    let replica = shards.replica_of(old).await;
    let redlock = connect(support::builder().cluster([old.url()], 1)).await;
    bus.cut_off(old).await;
    replica.run("CLUSTER FAILOVER TAKEOVER").await;
    eventually("the client follows", async || {
        !replica
            .ask::<String>("CLIENT LIST TYPE pubsub")
            .await
            .is_empty()
    })
    .await;
    let _lock = redlock.lock("a").await.unwrap();
    assert_eq!(replica.keys().await.len(), 1);
}
