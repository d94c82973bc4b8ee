//! A client that lists one sentinel goes by its whole group (S23).

use std::collections::HashMap;

use futures::future::join_all;
use redquorum::Builder;
use tokio::time::sleep;

use crate::support;
use crate::support::client::{
    cold, connect, patient, until_all_vote, until_health, until_healthy, until_unhealthy,
    until_warned,
};
use crate::support::proxy::Proxy;
use crate::support::sentinels::{GROUP, watching};
use crate::support::server::Server;
use crate::support::time::SECOND;
use crate::support::wait::eventually;

fn listing(sentinels: impl IntoIterator<Item = String>) -> Builder {
    support::builder().sentinel(format!("redis://{GROUP}"), sentinels)
}

pub struct Watched {
    primary: Server,
    replica: Server,
    pub sentinels: Vec<Server>,
}

impl Watched {
    pub async fn start(count: usize) -> Self {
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

    pub async fn with_hidden_replica() -> Self {
        let group = Self::start_with(3, &["--replica-announced", "no"]).await;
        let replicas = format!("SENTINEL REPLICAS {GROUP}");
        for sentinel in &group.sentinels {
            eventually("the replica is hidden", async || {
                sentinel
                    .ask::<Vec<redis::Value>>(&replicas)
                    .await
                    .is_empty()
            })
            .await;
        }
        group
    }

    fn builder(&self) -> Builder {
        listing([self.sentinels[0].url()])
    }
}

/// A sentinel lists a server before its first ping is answered.
async fn until_pinged(sentinel: &Server, which: &str) {
    eventually("all have answered", async || {
        sleep(SECOND / 50).await;
        let known: Vec<HashMap<String, String>> =
            sentinel.ask(&format!("SENTINEL {which} {GROUP}")).await;
        known.iter().all(|server| {
            server["last-ping-sent"] == "0" && !server["flags"].contains("disconnected")
        })
    })
    .await;
}

async fn until_info(server: &Server, section: &str, field: &str, part: &str) {
    eventually(part, async || {
        sleep(SECOND / 50).await;
        let value = server.info(section, field).await;
        value.is_some_and(|value| value.contains(part))
    })
    .await;
}

#[tokio::test]
async fn the_other_sentinels_stand_in_for_the_listed_one() {
    let check = async |fail: fn(&mut Server)| {
        let mut group = Watched::start(3).await;
        let redlock = connect(group.builder()).await;
        until_healthy(&redlock).await;
        fail(&mut group.sentinels[0]);
        group.primary.restart().await;
        until_all_vote(&redlock).await;
        redlock.lock("a").await.unwrap().release().await.unwrap();
    };
    join_all([Server::kill, Server::stop].map(check)).await;
}

#[tokio::test]
async fn s23_a_sentinel_that_misses_its_peers_counts_only_while_it_hears_the_replicas() {
    let mut group = Watched::start(3).await;
    let running = connect(group.builder()).await;
    group.sentinels[1].kill();
    group.sentinels[2].stop();
    for redlock in [&running, &cold(group.builder())] {
        until_warned(redlock, "only 1 of its 3 sentinels").await;
        redlock.lock("a").await.unwrap().release().await.unwrap();
    }
    group.replica.stop();
    for redlock in [&running, &cold(group.builder())] {
        until_unhealthy(redlock, &["only 1 of 3 sentinels", "SENTINEL RESET"]).await;
    }
    group.sentinels[2].cont();
    until_all_vote(&running).await;
}

/// `SENTINEL REPLICAS` omits it, but the other sentinels can promote it. The second client may not
/// ask for the number of replicas.
#[tokio::test]
async fn s23_a_replica_that_is_not_announced_is_not_heard() {
    let mut group = Watched::with_hidden_replica().await;
    let listed = &group.sentinels[0];
    listed
        .run("ACL SETUSER app on >password +sentinel|get-master-addr-by-name +sentinel|sentinels +sentinel|replicas")
        .await;
    let url = format!("redis://app:password@{}", listed.addr());
    let restricted = listing([url]);
    let clients = [connect(group.builder()).await, connect(restricted).await];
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
    let listed = watching(port, &[]).await;
    let mut other = watching(port, &[]).await;
    until_info(&listed, "sentinel", "master0", "sentinels=2").await;
    other.kill();
    let builder = listing([listed.url()]);
    let redlock = connect(builder).await;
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
    let builder = listing(urls);
    let warning = "only 3 of its 4 sentinels";
    until_warned(&cold(builder.clone()), warning).await;
    for _ in 0..10 {
        let states = cold(patient(builder.clone())).masters().await;
        assert!(states.warnings().concat().contains(warning), "{states}");
    }
}

#[tokio::test]
async fn s23_a_sentinel_of_another_group_at_a_learned_address_is_not_followed() {
    let mut group = Watched::start(3).await;
    let other = Server::start().await;
    let redlock = connect(group.builder()).await;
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

/// One address leads to the group's sentinels, and to strangers that monitor an empty primary of
/// their own under the same name.
#[tokio::test]
async fn s23_a_sentinel_that_knows_fewer_sentinels_than_its_quorum_is_not_believed() {
    let check = async |(strangers, quorum): (usize, usize)| {
        let (group, strangers) = tokio::join!(Watched::start(3), Watched::start(strangers));
        for sentinel in group.sentinels.iter().chain(&strangers.sentinels) {
            let set = format!("SENTINEL SET {GROUP} quorum {quorum}");
            sentinel.run(&set).await;
        }
        let holder = connect(group.builder()).await;
        let guard = holder.lock("a").auto_extend().await.unwrap();

        let address = Proxy::in_front_of(strangers.sentinels[0].addr()).await;
        let rival = cold(listing([address.url()]));
        until_health(&rival, |states| {
            assert!(!states.has_quorum(), "{states}");
            let cause = format!("fewer than its quorum of {quorum}");
            states.to_string().contains(&cause)
        })
        .await;
        assert!(rival.lock("a").try_once().await.is_err());

        // The client does not stay with the stranger, so it finds the group at the same address.
        address.lead_to(group.sentinels[1].addr());
        until_all_vote(&rival).await;
        assert!(rival.lock("a").try_once().await.unwrap_err().is_busy());
        guard.release().await.unwrap();
    };
    join_all([(1, 2), (2, 3)].map(check)).await;
}

/// A sentinel that starts takes all whom it remembers for just heard.
#[tokio::test]
async fn s23_a_sentinel_that_restarts_while_it_is_cut_off_does_not_count() {
    let check = async |fail: fn(&mut Server)| {
        let mut group = Watched::start(3).await;
        group.sentinels[1..].iter_mut().for_each(fail);
        fail(&mut group.replica);
        group.sentinels[0].restart().await;
        until_health(&cold(group.builder()), |states| {
            assert!(!states.has_quorum(), "{states}");
            states.to_string().contains("only 1 of 3 sentinels")
        })
        .await;
    };
    join_all([Server::kill, Server::stop].map(check)).await;
}

/// `SENTINEL FAILOVER` needs no majority, so the other half may have promoted the replica.
#[tokio::test]
async fn s23_half_of_the_sentinels_are_not_enough_once_a_replica_is_a_primary() {
    let mut group = Watched::start(4).await;
    let redlock = connect(group.builder()).await;
    group.sentinels[2..].iter_mut().for_each(Server::kill);
    until_warned(&redlock, "only 2 of its 4 sentinels").await;
    // The sentinels can't undo the promotion.
    group.replica.run("REPLICAOF NO ONE").await;
    group
        .replica
        .run("ACL SETUSER default -replicaof -slaveof")
        .await;
    group.replica.run("CLIENT KILL TYPE normal").await;
    until_unhealthy(&redlock, &["only 2 of 4 sentinels"]).await;
}

#[tokio::test]
async fn three_sentinels_work_with_a_warning_beside_any_number_of_stale_entries() {
    let mut group = Watched::start(7).await;
    group.sentinels[3..].iter_mut().for_each(Server::kill);
    group.replica.kill();
    let redlock = cold(group.builder());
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
    let redlock = connect(listing([url])).await;
    until_warned(&redlock, "announce-ip").await;
    redlock.lock("a").await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn an_acl_that_hides_the_peers_works_with_a_warning() {
    let group = Watched::start(1).await;
    let documented = include_str!("../../../docs/servers.md")
        .lines()
        .find(|line| line.starts_with("ACL SETUSER") && line.contains("+sentinel|"))
        .unwrap();
    let released = "ACL SETUSER redquorum on >password -@all +sentinel|get-master-addr-by-name";
    for (rules, warnings) in [(released, 1), (documented, 0)] {
        group.sentinels[0].run(rules).await;
        let url = format!("redis://redquorum:password@{}", group.sentinels[0].addr());
        let redlock = connect(listing([url])).await;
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
