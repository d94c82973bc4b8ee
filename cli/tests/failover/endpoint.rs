//! One fixed address in front of a primary with replicas.

use redquorum::Incident;
use tokio::time::sleep;

use crate::SECOND;
use crate::haproxy::Haproxy;
use crate::sentinel::fail_over;
use crate::support::program::Program;
use crate::support::proxy::Proxy;
use crate::support::sentinels::Group;
use crate::support::server::Server;
use crate::support::wait::eventually;
use crate::target::Target;
use crate::trial::Trial;

pub async fn until_replication(server: &Server, field: &str, value: &str) {
    eventually(field, async || {
        server.info("replication", field).await.as_deref() == Some(value)
    })
    .await;
}

/// A primary, its replica, and an address that leads to the primary.
pub async fn replicated() -> (Server, Server, Proxy) {
    replicated_by(&Program::redis()).await
}

/// The same with another program as the replica.
pub async fn replicated_by(program: &Program) -> (Server, Server, Proxy) {
    let primary = Server::start().await;
    let port = primary.addr().port().to_string();
    let replica = Server::start_as(program, &["--replicaof", "127.0.0.1", &port]).await;
    until_replication(&replica, "master_link_status", "up").await;
    let endpoint = Proxy::in_front_of(primary.addr()).await;
    (primary, replica, endpoint)
}

/// As a managed service's DNS name: open connections stay on the old primary, which is a replica
/// then.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s22_default_locks_survive_a_failover_that_the_endpoint_follows_late() {
    let (primary, replica, endpoint) = replicated().await;
    let failover = async {
        primary.run("FAILOVER").await;
        until_replication(&replica, "role", "master").await;
        sleep(2 * SECOND).await;
        endpoint.lead_to(replica.addr());
    };
    Trial::on(&Target::masters(vec![endpoint.url()]))
        .beside_release()
        .run(Incident::PlannedFailover, failover)
        .await
        .assert_unnoticed();
}

/// A full server still extends locks, so only their own probes tell the holders to move.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s22_default_locks_follow_the_endpoint_away_from_a_full_primary() {
    let (primary, replica, endpoint) = replicated().await;
    let failover = async {
        primary.run("CONFIG SET maxmemory 1").await;
        replica.run("REPLICAOF NO ONE").await;
        endpoint.lead_to(replica.addr());
    };
    Trial::on(&Target::masters(vec![endpoint.url()]))
        .run(Incident::PlannedFailover, failover)
        .await
        .assert_unnoticed();
}

/// The lock changes hands on the old primary after the promotion, so the new one has the first
/// holder's key. By then a third request has used up more of its wait than the pause leaves over.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s24_a_lock_that_changes_hands_during_a_failover_is_kept_and_waited_for() {
    let (primary, replica, endpoint) = replicated().await;
    let target = Target::masters(vec![endpoint.url()]);
    let redlock = target.client().await;
    let first = redlock.lock("a").auto_extend().await.unwrap();
    let other = redlock.lock("b").auto_extend().await.unwrap();
    let waiter = tokio::spawn(target.cold_client().lock("b").into_future());
    sleep(7 * SECOND).await;
    replica.run("REPLICAOF NO ONE").await;
    assert_eq!(replica.get("a").await, Some(first.token().into()));
    first.release().await.unwrap();
    let second = redlock.lock("a").auto_extend().await.unwrap();
    endpoint.lead_to(replica.addr());
    primary.replicate(&replica).await;
    eventually("the key is the second holder's", async || {
        assert_eq!(second.loss(), None);
        replica.get("a").await == Some(second.token().into())
    })
    .await;
    // This runtime's connection may still lead to the old primary.
    other.release().await.unwrap();
    drop(waiter.await.unwrap().unwrap());
    second.release().await.unwrap();
}

/// The old primary serves its connections until Sentinel demotes it. The contender is on the new
/// one from the start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s13_a_proxy_in_front_of_a_sentinel_group_never_makes_two_holders() {
    let trial = async |lines| {
        let group = Group::start_with(&[]).await;
        let haproxy = Haproxy::slow(&group.servers);
        let quick = Proxy::in_front_of(group.servers[0].addr()).await;
        let failover = async {
            fail_over(&group).await;
            quick.move_to(group.servers[group.primary().await].addr());
        };
        Trial::on(&Target::masters(vec![haproxy.url()]).with(lines))
            .contender(&Target::masters(vec![quick.url()]).with(lines))
            .run(Incident::PlannedFailover, failover)
            .await
    };
    let (default, short) = tokio::join!(trial(""), trial("ttl = '4s'"));
    default.assert_unnoticed();
    short.assert_lost("survive_failover");
}
