//! A primary with two replicas, behind three sentinels.

use futures::future::join_all;
use redquorum::Incident;

use crate::support::sentinels::{GROUP, Group, NEEDS_REPLICA};
use crate::support::server::Server;
use crate::support::wait::eventually;
use crate::target::Target;
use crate::trial::Trial;

/// The last sentinel does it, which a client that lists one does not know.
pub async fn fail_over(group: &Group) {
    let failover = format!("SENTINEL FAILOVER {GROUP}");
    group.sentinels[2].run(&failover).await;
    group.until_promoted(0).await;
}

fn listing(group: &Group, count: usize) -> Target {
    Target::sentinel(group.sentinel_urls()[..count].to_vec())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s22_default_locks_survive_a_sentinel_failover() {
    let group = Group::start_with(&[]).await;
    Trial::on(&listing(&group, 1))
        .run(Incident::PlannedFailover, fail_over(&group))
        .await
        .assert_unnoticed();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s22_default_locks_survive_a_sentinel_failover_beside_the_last_release() {
    let cases = [
        (1, &[][..]),
        (3, &[]),
        (1, NEEDS_REPLICA),
        (3, NEEDS_REPLICA),
    ];
    join_all(cases.map(async |(listed, settings)| {
        let group = Group::start_with(settings).await;
        Trial::on(&listing(&group, listed))
            .beside_release()
            .run(Incident::PlannedFailover, fail_over(&group))
            .await
            .assert_unnoticed();
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s22_a_lock_with_an_explicit_ttl_survives_only_on_request() {
    let trial = async |lines| {
        let group = Group::start_with(&[]).await;
        Trial::on(&listing(&group, 3).with(lines))
            .run(Incident::PlannedFailover, fail_over(&group))
            .await
    };
    let (plain, asked) = tokio::join!(
        trial("ttl = '10s'"),
        trial("ttl = '10s'\nsurvive-failover = true")
    );
    plain.assert_lost("survive_failover");
    asked.assert_unnoticed();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_locks_survive_a_crash_of_the_primary_if_the_sentinels_are_quick() {
    let trial = async |down_after: u32, end: fn(&mut Server)| {
        let mut group = Group::start_with(&[]).await;
        group
            .set(&format!("down-after-milliseconds {down_after}"))
            .await;
        Trial::on(&listing(&group, 3))
            .run(Incident::Crash, async { end(&mut group.servers[0]) })
            .await
    };
    let (killed, stopped, slow) = tokio::join!(
        trial(1_000, Server::kill),
        trial(1_000, Server::stop),
        trial(30_000, Server::kill)
    );
    killed.assert_kept();
    stopped.assert_kept();
    slow.assert_lost("down-after-milliseconds");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s22_default_locks_survive_a_restart_of_the_primary() {
    join_all([&[], NEEDS_REPLICA].map(async |settings| {
        let mut group = Group::start_with(settings).await;
        let outcome = Trial::on(&listing(&group, 3))
            .run(Incident::Restart, group.servers[0].restart())
            .await;
        // These servers sync without a delay.
        let condition = if settings.is_empty() {
            "yes"
        } else {
            "repl-diskless-sync-delay 0"
        };
        assert!(
            outcome.lost.is_empty() && outcome.forecast.contains(condition),
            "{outcome:#?}"
        );
    }))
    .await;
}

/// A group in which the first sentinel and some servers log in as `near`, and the rest as `far`.
/// Deleting the other side's user cuts all links between the two, for clients as well.
struct Sides {
    group: Group,
    near_servers: usize,
}

impl Sides {
    async fn start(near_servers: usize) -> Self {
        let group = Group::start_with(&[]).await;
        let sides = Self {
            group,
            near_servers,
        };
        for (server, _) in sides.servers().chain(sides.sentinels()) {
            for user in ["near", "far"] {
                server
                    .run(&format!("ACL SETUSER {user} on >{user} ~* &* +@all"))
                    .await;
            }
        }
        for (server, side) in sides.servers() {
            server.run(&format!("CONFIG SET masteruser {side}")).await;
            server.run(&format!("CONFIG SET masterauth {side}")).await;
        }
        for (sentinel, side) in sides.sentinels() {
            let options = format!("auth-user {side} auth-pass {side} down-after-milliseconds 1000");
            sentinel
                .run(&format!("SENTINEL SET {GROUP} {options}"))
                .await;
            sentinel
                .run(&format!("SENTINEL CONFIG SET sentinel-user {side}"))
                .await;
            sentinel
                .run(&format!("SENTINEL CONFIG SET sentinel-pass {side}"))
                .await;
        }
        sides
    }

    fn servers(&self) -> impl Iterator<Item = (&Server, &'static str)> {
        with_side(&self.group.servers, self.near_servers)
    }

    fn sentinels(&self) -> impl Iterator<Item = (&Server, &'static str)> {
        with_side(&self.group.sentinels, 1)
    }

    fn target(&self, side: &str) -> Target {
        let (sentinel, _) = self.sentinels().find(|(_, its)| *its == side).unwrap();
        let login = format!("{side}:{side}@");
        Target::sentinel_as(&login, vec![format!("redis://{login}{}", sentinel.addr())])
    }

    async fn separate(&self) {
        for (server, side) in self.servers().chain(self.sentinels()) {
            let other = if side == "near" { "far" } else { "near" };
            let mut connection = server.connection().await;
            redis::pipe()
                .add_command(redis::cmd("ACL").arg(&["SETUSER", "default", "off"]).take())
                .add_command(redis::cmd("ACL").arg(&["DELUSER", other]).take())
                .add_command(
                    redis::cmd("CLIENT")
                        .arg(&["KILL", "USER", "default"])
                        .take(),
                )
                .exec_async(&mut connection)
                .await
                .unwrap();
        }
    }
}

fn with_side(servers: &[Server], near: usize) -> impl Iterator<Item = (&Server, &'static str)> {
    let sides = std::iter::repeat_n("near", near).chain(std::iter::repeat("far"));
    servers.iter().zip(sides)
}

/// The old primary stays one for ever: alone, or with a replica.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s23_a_primary_that_is_cut_off_with_the_only_listed_sentinel_loses_its_vote() {
    join_all([1, 2].map(async |near_servers| {
        let sides = Sides::start(near_servers).await;
        let near = sides.target("near");
        let far = sides.target("far");
        let outcome = Trial::on(&near)
            .contender(&far)
            .run(Incident::Crash, sides.separate())
            .await;
        assert_eq!(outcome.lost.len(), outcome.held, "{outcome:#?}");
        eventually("a new client is told why", async || {
            let status = near.status().await;
            assert_eq!(status["quorum"], false, "{status}");
            status.to_string().contains("only 1 of 3 sentinels")
        })
        .await;
    }))
    .await;
}
