//! A client that lists one sentinel goes by its whole group (S23).

use redquorum::{Builder, Incident, Redlock, Survives};

use crate::admitted::{SECOND, admitted, until_all_vote, until_unhealthy, until_warned};
use crate::support::sentinels::{GROUP, watching};
use crate::support::server::{Server, free_port};
use crate::support::wait::eventually;
use crate::support::{self, inspect};

struct Watched {
    primary: Server,
    replica: Server,
    sentinels: Vec<Server>,
}

impl Watched {
    async fn start(count: usize) -> Self {
        let primary = Server::start().await;
        let port = primary.addr().port();
        let replica = Server::start_with(&["--replicaof", "127.0.0.1", &port.to_string()]).await;
        until_info(&primary, "replication", "slave0", "state=online").await;
        let mut sentinels = Vec::new();
        for _ in 0..count {
            sentinels.push(watching(port, &[]).await);
        }
        for sentinel in &sentinels {
            let known = format!("slaves=1,sentinels={count}");
            until_info(sentinel, "sentinel", "master0", &known).await;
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
async fn s23_a_sentinel_of_another_group_at_a_learned_address_is_not_followed() {
    let (mut group, other) = (Watched::start(3).await, Server::start().await);
    let redlock = admitted(group.builder()).await;
    group.sentinels.iter_mut().for_each(Server::kill);
    group.sentinels[1].restart().await;
    let monitor = format!(
        "SENTINEL MONITOR {GROUP} 127.0.0.1 {} 1",
        other.addr().port()
    );
    group.sentinels[1].run(&monitor).await;
    until_unhealthy(&redlock, &["it has left the group"]).await;
}

#[tokio::test]
async fn sentinels_that_announce_unreachable_addresses_work_with_a_warning() {
    let group = Watched::start(3).await;
    for sentinel in &group.sentinels {
        sentinel
            .run(&format!(
                "SENTINEL CONFIG SET announce-port {}",
                free_port()
            ))
            .await;
    }
    let redlock = admitted(group.builder()).await;
    until_warned(&redlock, "announce-ip").await;
    redlock.lock("a").await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn an_acl_that_hides_the_peers_works_with_a_warning() {
    let group = Watched::start(1).await;
    let documented = include_str!("../../docs/permissions.md")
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
