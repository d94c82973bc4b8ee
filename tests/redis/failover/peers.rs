//! A client that lists one sentinel goes by its whole group (S23).

use std::collections::HashMap;

use redquorum::{Builder, Incident, Redlock, Survives};

use crate::admitted::{SECOND, admitted, until_all_vote, until_unhealthy, until_warned};
use crate::support::sentinels::{GROUP, watching};
use crate::support::server::Server;
use crate::support::wait::eventually;
use crate::support::{self, inspect};

struct Watched {
    primary: Server,
    replica: Server,
    sentinels: Vec<Server>,
}

impl Watched {
    async fn start(count: usize) -> Self {
        Self::start_with(count, &[]).await
    }

    async fn start_with(count: usize, replica_settings: &[&str]) -> Self {
        let primary = Server::start().await;
        let port = primary.addr().port();
        let follows = ["--replicaof", "127.0.0.1", &port.to_string()];
        let replica = Server::start_with(&[&follows, replica_settings].concat()).await;
        until_info(&primary, "replication", "slave0", "state=online").await;
        let mut sentinels = Vec::new();
        for _ in 0..count {
            sentinels.push(watching(port, &[]).await);
        }
        for sentinel in &sentinels {
            let known = format!("slaves=1,sentinels={count}");
            until_info(sentinel, "sentinel", "master0", &known).await;
            until_pinged(sentinel, "SENTINELS").await;
            until_pinged(sentinel, "REPLICAS").await;
        }
        Self {
            primary,
            replica,
            sentinels,
        }
    }

    fn builder(&self) -> Builder {
        support::builder().sentinel(format!("redis://{GROUP}"), [self.sentinels[0].url()])
    }
}

/// A sentinel lists a server before its first ping is answered.
async fn until_pinged(sentinel: &Server, which: &str) {
    eventually("all have answered", 20 * SECOND, async || {
        let known: Vec<HashMap<String, String>> =
            sentinel.ask(&format!("SENTINEL {which} {GROUP}")).await;
        known.iter().all(|server| {
            server["last-ping-sent"] == "0" && !server["flags"].contains("disconnected")
        })
    })
    .await;
}

async fn until_info(server: &Server, section: &str, field: &str, part: &str) {
    eventually(part, 20 * SECOND, async || {
        let value = inspect::info(&server.url(), section, field).await;
        value.is_some_and(|value| value.contains(part))
    })
    .await;
}

#[tokio::test]
async fn the_other_sentinels_stand_in_for_the_listed_one() {
    for fail in [Server::kill, Server::stop] {
        let mut group = Watched::start(3).await;
        let redlock = admitted(group.builder()).await;
        assert_eq!(redlock.masters().await.warnings(), [""; 0]);
        fail(&mut group.sentinels[0]);
        group.primary.restart().await;
        until_all_vote(&redlock).await;
        redlock.lock("a").await.unwrap().release().await.unwrap();
    }
}

#[tokio::test]
async fn s23_a_sentinel_that_misses_its_peers_counts_only_while_it_hears_the_replicas() {
    let mut group = Watched::start(3).await;
    let running = admitted(group.builder()).await;
    group.sentinels[1].kill();
    group.sentinels[2].stop();
    for redlock in [&running, &group.builder().build().unwrap()] {
        until_warned(redlock, "only 1 of its 3 sentinels").await;
        redlock.lock("a").await.unwrap().release().await.unwrap();
    }
    group.replica.stop();
    for redlock in [&running, &group.builder().build().unwrap()] {
        until_unhealthy(redlock, &["only 1 of 3 sentinels", "SENTINEL RESET"]).await;
    }
    group.sentinels[2].cont();
    until_all_vote(&running).await;
}

#[tokio::test]
async fn the_forecast_of_a_crash_names_the_sentinels_timeout_although_no_replica_is_announced() {
    let group = Watched::start_with(3, &["--replica-announced", "no"]).await;
    let sentinels = group.sentinels.iter().map(Server::url);
    let builder = redquorum::Redlock::builder().sentinel(format!("redis://{GROUP}"), sentinels);
    let redlock = builder.build().unwrap();
    eventually("the replica is hidden", 20 * SECOND, async || {
        let replicas = format!("SENTINEL REPLICAS {GROUP}");
        let mut listed = 0;
        for sentinel in &group.sentinels {
            listed += sentinel.ask::<Vec<redis::Value>>(&replicas).await.len();
        }
        listed == 0
    })
    .await;
    // The client's own answers are up to a second old.
    tokio::time::sleep(2 * SECOND).await;
    let crash = redlock.masters().await.forecast(redquorum::Incident::Crash);
    assert!(
        crash.detail.contains("down-after-milliseconds"),
        "{crash:?}"
    );
}

/// `SENTINEL REPLICAS` omits it, but the other sentinels can promote it. The second client may not ask for the number of replicas.
#[tokio::test]
async fn s23_a_replica_that_is_not_announced_is_not_heard() {
    let mut group = Watched::start_with(3, &["--replica-announced", "no"]).await;
    let listed = &group.sentinels[0];
    eventually("the replica is hidden", 20 * SECOND, async || {
        let replicas: Vec<redis::Value> = listed.ask(&format!("SENTINEL REPLICAS {GROUP}")).await;
        replicas.is_empty()
    })
    .await;
    listed
        .run("ACL SETUSER app on >password +sentinel|get-master-addr-by-name +sentinel|sentinels +sentinel|replicas")
        .await;
    let url = format!("redis://app:password@{}", listed.addr());
    let restricted = support::builder().sentinel(format!("redis://{GROUP}"), [url]);
    let clients = [admitted(group.builder()).await, admitted(restricted).await];
    group.sentinels[1..].iter_mut().for_each(Server::kill);
    group.replica.kill();
    for redlock in &clients {
        until_unhealthy(redlock, &["only 1 of 3 sentinels"]).await;
    }
}

#[tokio::test]
async fn s23_a_primary_without_replicas_needs_only_one_of_its_sentinels() {
    let primary = Server::start().await;
    let port = primary.addr().port();
    let (listed, mut other) = (watching(port, &[]).await, watching(port, &[]).await);
    until_info(&listed, "sentinel", "master0", "sentinels=2").await;
    other.kill();
    let builder = support::builder().sentinel(format!("redis://{GROUP}"), [listed.url()]);
    let redlock = admitted(builder).await;
    until_warned(&redlock, "only 1 of its 2 sentinels").await;
    redlock.lock("a").await.unwrap().release().await.unwrap();
}

/// Two of the three have been reset, and they can decide a lookup without the third.
#[tokio::test]
async fn one_dead_peer_is_a_warning_whichever_sentinel_remembers_it() {
    let mut group = Watched::start(4).await;
    group.sentinels[3].kill();
    for sentinel in &group.sentinels[..2] {
        sentinel.run(&format!("SENTINEL RESET {GROUP}")).await;
    }
    for sentinel in &group.sentinels[..2] {
        until_info(sentinel, "sentinel", "master0", "slaves=1,sentinels=3").await;
    }
    let urls = Vec::from_iter(group.sentinels[..3].iter().map(Server::url));
    let builder = support::builder().sentinel(format!("redis://{GROUP}"), urls);
    let warning = "only 3 of its 4 sentinels";
    until_warned(&builder.clone().build().unwrap(), warning).await;
    for _ in 0..10 {
        let states = builder.clone().build().unwrap().masters().await;
        assert!(states.warnings().concat().contains(warning), "{states}");
    }
}

#[tokio::test]
async fn s23_a_sentinel_of_another_group_at_a_learned_address_is_not_followed() {
    let (mut group, other) = (Watched::start(3).await, Server::start().await);
    let redlock = admitted(group.builder()).await;
    group.sentinels.iter_mut().for_each(Server::kill);
    std::fs::remove_file(group.sentinels[1].dir().join("sentinel.conf")).unwrap();
    group.sentinels[1].restart().await;
    let monitor = format!(
        "SENTINEL MONITOR {GROUP} 127.0.0.1 {} 1",
        other.addr().port()
    );
    group.sentinels[1].run(&monitor).await;
    until_unhealthy(&redlock, &["it has left the group"]).await;
}

/// A sentinel that starts takes all whom it remembers for just heard.
#[tokio::test]
async fn s23_a_sentinel_that_restarts_while_it_is_cut_off_does_not_count() {
    for fail in [Server::kill, Server::stop] {
        let mut group = Watched::start(3).await;
        group.sentinels[1..].iter_mut().for_each(fail);
        fail(&mut group.replica);
        group.sentinels[0].restart().await;
        let states = group.builder().build().unwrap().masters().await;
        assert!(
            states.to_string().contains("only 1 of 3 sentinels"),
            "{states}"
        );
        assert!(!states.has_quorum());
    }
}

/// `SENTINEL FAILOVER` needs no majority, so the other half may have promoted the replica.
#[tokio::test]
async fn s23_half_of_the_sentinels_are_not_enough_once_a_replica_is_a_primary() {
    let mut group = Watched::start(4).await;
    let redlock = admitted(group.builder()).await;
    group.sentinels[2..].iter_mut().for_each(Server::kill);
    until_warned(&redlock, "only 2 of its 4 sentinels").await;
    // The sentinels can't undo the promotion.
    group.replica.run("REPLICAOF NO ONE").await;
    group
        .replica
        .run("ACL SETUSER default -replicaof -slaveof")
        .await;
    group.replica.run("CLIENT KILL TYPE normal").await;
    eventually("the primary has no vote", 60 * SECOND, async || {
        tokio::time::sleep(SECOND / 5).await;
        !redlock.masters().await.has_quorum()
    })
    .await;
}

#[tokio::test]
async fn three_sentinels_work_with_a_warning_beside_any_number_of_stale_entries() {
    let mut group = Watched::start(7).await;
    group.sentinels[3..].iter_mut().for_each(Server::kill);
    group.replica.kill();
    let redlock = group.builder().build().unwrap();
    until_warned(&redlock, "only 3 of its 7 sentinels").await;
    redlock.lock("a").await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn peers_that_don_t_answer_the_client_are_a_warning() {
    let group = Watched::start(3).await;
    group.sentinels[0]
        .run("ACL SETUSER app on >password +@all")
        .await;
    let url = format!("redis://app:password@{}", group.sentinels[0].addr());
    let redlock = admitted(support::builder().sentinel(format!("redis://{GROUP}"), [url])).await;
    until_warned(&redlock, "announce-ip").await;
    redlock.lock("a").await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn an_acl_that_hides_the_peers_works_with_a_warning() {
    let group = Watched::start(1).await;
    let documented = include_str!("../../../docs/permissions.md")
        .lines()
        .find(|line| line.starts_with("ACL SETUSER") && line.contains("+sentinel|"))
        .unwrap();
    let released = "ACL SETUSER redquorum on >password -@all +sentinel|get-master-addr-by-name";
    for (rules, warnings) in [(released, 1), (documented, 0)] {
        group.sentinels[0].run(rules).await;
        let url = format!("redis://redquorum:password@{}", group.sentinels[0].addr());
        let redlock =
            admitted(support::builder().sentinel(format!("redis://{GROUP}"), [url])).await;
        redlock.lock("a").await.unwrap().release().await.unwrap();
        let found = redlock.masters().await.warnings();
        assert_eq!(found.len(), warnings, "{found:?}");
        assert!(
            found
                .iter()
                .all(|warning| warning.contains("+sentinel|sentinels"))
        );
    }
}

#[tokio::test]
async fn two_sentinels_are_too_few_to_survive_a_crash() {
    let group = Watched::start(2).await;
    let builder =
        Redlock::builder().sentinel(format!("redis://{GROUP}"), [group.sentinels[0].url()]);
    let crash = builder
        .build()
        .unwrap()
        .masters()
        .await
        .forecast(Incident::Crash);
    assert_eq!(crash.survives, Survives::No);
    assert!(crash.detail.contains("run three"), "{crash:?}");
}
