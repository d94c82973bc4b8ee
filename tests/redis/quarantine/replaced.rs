//! What takes a master's place at its address may lack the master's locks: another
//! server, or a replica that was promoted. It has no vote for the quarantine, however
//! long it has been up (S13).

use crate::admitted;
use crate::support;

use std::time::{Duration, Instant};

use admitted::*;
use redquorum::{Guard, Redlock};
use support::fleet::Fleet;
use support::inspect;
use support::proxy::Proxy;
use support::server::DURABLE;
use support::wait::{eventually, until_some};

/// Longer than a look at a server is ever put off.
const NEXT_LOOK: Duration = Duration::from_secs(15);

/// Three masters, of which the second is reached through a proxy, and a fourth server.
struct Stage {
    fleet: Fleet,
    proxy: Proxy,
    /// The first holder's own ways to the servers.
    holder_proxies: Vec<Proxy>,
}

impl Stage {
    async fn set_up(args: &[&str]) -> Self {
        let fleet = Fleet::start_with(4, args).await;
        let proxy = Proxy::in_front_of(fleet[1].addr()).await;
        let holder_proxies = fleet.proxies().await;
        Self {
            fleet,
            proxy,
            holder_proxies,
        }
    }

    fn urls(&self) -> [String; 3] {
        [self.fleet[0].url(), self.proxy.url(), self.fleet[2].url()]
    }

    fn builder(&self) -> redquorum::Builder {
        builder(self.urls())
    }

    /// The client for [`Self::lock_and_replace`].
    async fn first_client(&self) -> Redlock {
        admitted(builder(self.holder_proxies[..3].iter().map(Proxy::url))).await
    }

    /// The fourth server follows the second master, from now on.
    async fn follow(&self) {
        let mut follow = redis::cmd("REPLICAOF");
        follow.arg("127.0.0.1").arg(self.fleet[1].addr().port());
        let _: () = inspect::ask(&self.fleet[3].url(), &follow).await;
        eventually("it follows", 10 * SECOND, async || {
            let url = self.fleet[3].url();
            let link = inspect::info(&url, "replication", "master_link_status").await;
            link.as_deref() == Some("up")
        })
        .await;
    }

    async fn promote(&self) {
        let mut promote = redis::cmd("REPLICAOF");
        let _: () = inspect::ask(&self.fleet[3].url(), promote.arg("NO").arg("ONE")).await;
    }

    /// A lock on the first and the second master alone, whose place the fourth server then
    /// takes. The holder is cut off, so it can't repair its lock.
    async fn lock_and_replace(&self, redlock: &Redlock) -> Guard {
        let mut set = redis::cmd("SET");
        set.arg(RESOURCE).arg("other").arg("PX").arg(60_000);
        let _: () = inspect::ask(&self.fleet[2].url(), &set).await;
        let holder = redlock.lock(RESOURCE).try_once().await.unwrap();
        self.holder_proxies.iter().for_each(Proxy::hold_requests);
        self.proxy.move_to(self.fleet[3].addr());
        assert_eq!(self.fleet[3].get(RESOURCE).await, None, "it lacks the lock");
        holder
    }
}

/// Asks for the lock again and again, from now on; says whether the second got it while
/// the first still had it.
async fn are_there_two(stage: &Stage, holder: &Guard, second: &Redlock) -> bool {
    let asking = until_some(10 * SECOND, async || {
        // The holder's last command may still be on its way to the third master.
        let forget = redis::cmd("DEL").arg(RESOURCE).to_owned();
        let _: () = inspect::ask(&stage.fleet[2].url(), &forget).await;
        second.lock(RESOURCE).try_once().await.ok()
    });
    let lock = asking.await.expect("it gets the lock some time");
    holder.is_valid() && lock.is_valid()
}

/// Whether there are two holders when an old and empty server takes a master's place.
async fn with_another_server(args: &[&str], quarantine: bool) -> bool {
    let stage = Stage::set_up(args).await;
    grow_up(&stage.fleet.urls()).await;
    let builder = stage.builder().restart_quarantine(quarantine);
    let (first, second) = (stage.first_client().await, admitted(builder).await);
    let holder = stage.lock_and_replace(&first).await;
    are_there_two(&stage, &holder, &second).await
}

#[tokio::test]
async fn s13_another_server_at_a_known_address_never_makes_two_holders() {
    assert!(!with_another_server(&[], true).await);
}

#[tokio::test]
async fn s13_another_server_that_syncs_always_never_makes_two_holders_either() {
    assert!(!with_another_server(DURABLE, true).await);
}

#[tokio::test]
async fn s13_without_the_quarantine_another_server_makes_two_holders() {
    assert!(with_another_server(&[], false).await);
}

/// Whether there are two holders when a replica takes its master's place, and the second
/// has never been there before.
async fn with_a_promoted_replica(args: &[&str]) -> (Stage, bool) {
    let stage = Stage::set_up(args).await;
    stage.follow().await;
    grow_up(&stage.fleet.urls()).await;
    let first = stage.first_client().await;
    stage.promote().await;
    let holder = stage.lock_and_replace(&first).await;
    let second = stage.builder().build().unwrap();
    let two = are_there_two(&stage, &holder, &second).await;
    (stage, two)
}

#[tokio::test]
async fn s13_a_promoted_replica_that_nobody_saw_counts_from_when_it_is_first_seen() {
    let (stage, two) = with_a_promoted_replica(&[]).await;
    assert!(!two);
    admitted(stage.builder()).await;
    // Whoever comes later doesn't wait again: none of these has been there before.
    eventually("a newcomer finds it to vote", 5 * SECOND, async || {
        let newcomer = stage.builder().build().unwrap();
        state(&newcomer, 1).await.votes()
    })
    .await;
}

#[tokio::test]
async fn s13_a_promoted_replica_that_syncs_always_is_not_exempt() {
    assert!(!with_a_promoted_replica(DURABLE).await.1);
}

#[tokio::test]
async fn s13_a_promoted_replica_that_takes_no_mark_counts_from_the_connection() {
    let stage = Stage::set_up(&[]).await;
    stage.follow().await;
    stage.promote().await;
    let server = &stage.fleet[3];
    grow_up(&[server.url()]).await;
    let mut acl = redis::cmd("ACL");
    acl.arg("SETUSER")
        .arg(&["limited", "on", ">password", "~orders:*", "+@all"]);
    let _: () = inspect::ask(&server.url(), &acl).await;
    let url = format!("redis://limited:password@{}", server.addr());
    let (first, connected) = (builder([&url]).build().unwrap(), Instant::now());
    drop(first.lock(RESOURCE).await.unwrap());
    assert!(connected.elapsed() >= TTL + OVERLAP);
    let second = builder([&url]).build().unwrap();
    assert!(is_quarantined(state(&second, 0).await.fault.as_ref()));
}

/// Both sync always. What the replica has it keeps at a restart, and that may be less than
/// its master had.
#[tokio::test]
async fn s13_a_replica_that_restarts_as_a_master_is_not_taken_for_its_master() {
    let mut stage = Stage::set_up(DURABLE).await;
    grow_up(&stage.fleet.urls()).await;
    let (first, second) = (stage.first_client().await, admitted(stage.builder()).await);
    stage.follow().await;
    eventually("the replica has no mark", NEXT_LOOK, async || {
        stage.fleet[3].keys().await.is_empty()
    })
    .await;
    stage.fleet[3].kill();
    stage.fleet[3].restart().await;
    let holder = stage.lock_and_replace(&first).await;
    assert!(!are_there_two(&stage, &holder, &second).await);
}

#[tokio::test]
async fn s13_a_restart_that_a_proxy_of_the_protocol_hides_is_noticed_some_time() {
    let stage = Stage::set_up(&[]).await;
    grow_up(&stage.fleet.urls()).await;
    let redlock = admitted(stage.builder()).await;
    let connections = stage.proxy.connections();
    stage.proxy.slip_to(stage.fleet[3].addr());
    assert!(redlock.masters().await.has_quorum());
    assert_eq!(stage.proxy.connections(), connections, "it stays connected");
    eventually("it is noticed", NEXT_LOOK, async || {
        is_quarantined(state(&redlock, 1).await.fault.as_ref())
    })
    .await;
}

#[tokio::test]
async fn s13_a_master_that_was_a_replica_under_an_idle_connection_counts_from_its_promotion() {
    let stage = Stage::set_up(&[]).await;
    let redlock = admitted(builder([stage.fleet[3].url()])).await;
    stage.follow().await;
    let promoted = Instant::now();
    stage.promote().await;
    eventually("its age starts anew", NEXT_LOOK, async || {
        state(&redlock, 0)
            .await
            .age
            .is_some_and(|age| age <= promoted.elapsed())
    })
    .await;
    drop(redlock.lock(RESOURCE).await.unwrap());
    assert!(promoted.elapsed() >= TTL + OVERLAP);
}

/// Behind Sentinel, a new primary refuses writes until a replica has attached.
#[tokio::test]
async fn s13_a_marker_that_was_refused_at_the_promotion_is_left_later() {
    let stage = Stage::set_up(&["--min-replicas-to-write", "1"]).await;
    stage.follow().await;
    stage.promote().await;
    let server = &stage.fleet[3];
    let redlock = builder([server.url()]).build().unwrap();
    until_unhealthy(&redlock, &["NOREPLICAS"]).await;
    server.run("CONFIG SET min-replicas-to-write 0").await;
    eventually("the marker is there", NEXT_LOOK, async || {
        server.keys().await.len() == 1
    })
    .await;
}
