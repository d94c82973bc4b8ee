//! Each procedure under traffic, with default clients.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::sleep;

use super::page::Procedure;
use super::{ADVISED, advised_group, advised_with};
use crate::SECOND;
use crate::endpoint::until_replication;
use crate::haproxy::Haproxy;
use crate::maintenance::{Maintenance, Report};
use crate::support::program::Program;
use crate::support::proxy::Proxy;
use crate::support::sentinels::{GROUP, Group};
use crate::support::server::Server;
use crate::support::shards::{DEFAULTS, Shards};
use crate::target::Target;

const REPLICAS: [usize; 2] = [1, 3];

fn addresses<'a>(servers: impl IntoIterator<Item = &'a Server>) -> String {
    let addresses = servers.into_iter().map(|server| server.addr().to_string());
    Vec::from_iter(addresses).join(" ")
}

/// Runs a procedure that restarts each of the servers, which it finds in `variable`.
async fn restart(procedure: Procedure, variable: &str, servers: &mut [Server]) {
    let procedure = procedure.with(variable, addresses(&*servers));
    let mut remaining = servers.iter_mut();
    let operator = async |address| {
        let server = remaining.next().unwrap();
        assert_eq!(server.addr(), address);
        server.shut_down().await;
        sleep(SECOND / 2).await;
        server.restart().await;
    };
    procedure.run_with(operator).await;
    assert!(remaining.next().is_none(), "a server was not restarted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_a_single_server() {
    let cases = [("everysec", 11 * SECOND), ("always", Duration::ZERO)];
    join_all(cases.map(async |(sync, quarantine)| {
        let server = Server::start_with(&[ADVISED, &["--appendfsync", sync]].concat()).await;
        let target = Target::masters(vec![server.url()]);
        let mut servers = [server];
        let event = async {
            let procedure = Procedure::named_by_status("A single server", &target).await;
            restart(procedure, "server", &mut servers).await;
        };
        let report = Maintenance::on(&target).run(event).await;
        report.assert_granted_within(quarantine + 3 * SECOND);
        report.assert_none_lost();
        report.assert_none_repeated();
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_independent_masters() {
    let mut servers = join_all([ADVISED; 3].map(Server::start_with)).await;
    let target = Target::masters(servers.iter().map(Server::url).collect());
    let event = async {
        let procedure = Procedure::named_by_status("Independent masters", &target).await;
        restart(procedure, "servers", &mut servers).await;
    };
    Maintenance::on(&target).run(event).await.assert_no_outage();
}

struct OneAddress {
    group: Group,
    address: Proxy,
    target: Target,
}

impl OneAddress {
    async fn start(replicas: usize) -> Self {
        let settings = advised_with(replicas);
        let group = Group::without_sentinels(&Program::redis(), replicas, &settings).await;
        let address = Proxy::in_front_of(group.servers[0].addr()).await;
        let target = Target::masters(vec![address.url()]);
        Self {
            group,
            address,
            target,
        }
    }

    async fn switch_over(&self) {
        // Some processes start before the address has followed.
        let move_address = async |new| {
            sleep(SECOND / 2).await;
            self.address.lead_to(new);
        };
        self.procedure().await.run_with(move_address).await;
        until_replication(&self.group.servers[0], "role", "slave").await;
    }

    async fn procedure(&self) -> Procedure {
        let servers = &self.group.servers;
        Procedure::named_by_status("One address with replicas", &self.target)
            .await
            .with("old", servers[0].addr())
            .with("new", servers[1].addr())
            .with("others", addresses(&servers[2..]))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the command timeout")]
async fn s27_one_address_with_replicas_skips_the_pause() {
    let site = OneAddress::start(3).await;
    let report = Maintenance::on(&site.target).run(site.switch_over()).await;
    report.assert_pause_skipped();
    report.assert_none_lost();
    report.assert_none_repeated();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_one_address_with_replicas() {
    let reports = join_all(REPLICAS.map(async |replicas| {
        let site = OneAddress::start(replicas).await;
        Maintenance::on(&site.target)
            .beside_release()
            .run(site.switch_over())
            .await
    }))
    .await;
    reports.iter().for_each(Report::assert_no_outage);
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_one_address_keeps_its_primary_while_a_replica_is_away() {
    for harm in [Server::stop, Server::kill] {
        let mut site = OneAddress::start(3).await;
        let procedure = site.procedure().await;
        harm(&mut site.group.servers[2]);
        let errors = procedure.refusal().await;
        assert_contains!(errors, "does not replicate");
        until_replication(&site.group.servers[0], "role", "master").await;
    }
}

async fn switch_over(group: &Group, procedure: Procedure) {
    procedure
        .with("sentinel", group.sentinels[2].addr())
        .with("group", GROUP)
        .run()
        .await;
    // The procedure has asked only one sentinel. The others learn the result from its hello messages.
    group.until_promoted(0).await;
}

async fn behind_sentinel(heading: &str, program: Program) {
    let reports = join_all(REPLICAS.map(async |replicas| {
        let group = advised_group(&program, replicas).await;
        let target = Target::sentinel(group.sentinel_urls());
        let event = async {
            let procedure = Procedure::named_by_status(heading, &target).await;
            switch_over(&group, procedure).await;
        };
        Maintenance::on(&target).beside_release().run(event).await
    }))
    .await;
    reports.iter().for_each(Report::assert_no_outage);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_redis_sentinel() {
    behind_sentinel("Redis Sentinel", Program::redis()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_valkey_sentinel() {
    behind_sentinel("Valkey Sentinel", Program::valkey()).await;
}

async fn behind_proxy(start_proxy: fn(&[Server]) -> Haproxy) -> Report {
    let group = advised_group(&Program::redis(), 2).await;
    let haproxy = start_proxy(&group.servers);
    let target = Target::masters(vec![haproxy.url()]);
    let event = switch_over(&group, Procedure::of("Redis Sentinel", &target));
    Maintenance::on(&target).run(event).await
}

/// The pause depends on how soon the proxy follows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs haproxy: make test-samples"]
async fn sample_s27_redis_sentinel_behind_haproxy() {
    let report = behind_proxy(Haproxy::advised).await;
    report.assert_pause_skipped();
    report.assert_none_lost();
    report.assert_none_repeated();
}

/// Held locks may end, because P1 gives the address only 2 s to follow.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_redis_sentinel_behind_a_slow_proxy() {
    let report = behind_proxy(Haproxy::slow).await;
    report.assert_pause_skipped();
    report.assert_none_repeated();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s27_cluster() {
    let settings = [
        DEFAULTS,
        ADVISED,
        &["--cluster-require-full-coverage", "no"],
    ]
    .concat();
    // Creating a cluster blocks the thread, so both exist before the traffic starts.
    let clusters = REPLICAS.map(|replicas| Shards::start_with(3, replicas, &settings));
    let clusters = join_all(clusters).await;
    let reports = join_all(clusters.iter().map(async |shards| {
        let target = Target::cluster(shards.urls());
        let event = async {
            let primaries = shards.nodes[..3].iter();
            let replicas = join_all(primaries.map(|primary| shards.replica_of(primary))).await;
            let procedure = Procedure::named_by_status("Cluster", &target).await;
            procedure.with("replicas", addresses(replicas)).run().await;
            for old in &shards.nodes[..3] {
                until_replication(old, "role", "slave").await;
            }
        };
        Maintenance::on(&target).beside_release().run(event).await
    }))
    .await;
    reports.iter().for_each(Report::assert_no_outage);
}
