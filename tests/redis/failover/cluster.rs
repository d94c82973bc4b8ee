//! A Redis Cluster whose shards are the masters.

use crate::support;

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::sentinel::{Failure, Last, works};
use crate::admitted::admitted;
use redquorum::{Inspection, LockError, Redlock, Wait};
use support::inspect;
use support::server::Server;
use support::shards::Shards;
use support::wait::eventually;
use tokio::task::JoinHandle;
use tokio::time::timeout;

const SECOND: Duration = Duration::from_secs(1);

fn redlock(shards: &Shards) -> Redlock {
    support::builder()
        .cluster(shards.urls(), 3)
        .build()
        .unwrap()
}

/// The node on which this key is.
async fn node_of<'a>(shards: &'a Shards, ending: &str) -> Vec<&'a Server> {
    let mut found = Vec::new();
    for node in &shards.nodes {
        let keys = node.keys().await;
        if keys.iter().any(|key| key.ends_with(ending.as_bytes())) {
            found.push(node);
        }
    }
    found
}

/// The same of a lock that was just taken: two are a quorum, and the third may answer later.
async fn three_nodes_of<'a>(shards: &'a Shards, name: &str) -> Vec<&'a Server> {
    eventually("it has three keys", 5 * SECOND, async || {
        node_of(shards, name).await.len() == 3
    })
    .await;
    node_of(shards, name).await
}

#[tokio::test]
async fn each_lock_has_a_key_on_each_of_three_shards() {
    let shards = Shards::start(5, 0).await;
    let (here, there) = (redlock(&shards), redlock(&shards));
    let lock = here.lock("a").await.unwrap();
    three_nodes_of(&shards, "a").await;
    there.lock("a").try_once().await.unwrap_err();
    assert!(matches!(there.inspect("a").await, Inspection::Held(_)));

    // Who waits is woken, and the keys beside the lock are on the same nodes.
    let waiting = tokio::spawn(there.lock("a").into_future());
    eventually("it waits", 5 * SECOND, async || {
        !node_of(&shards, ":queue").await.is_empty()
    })
    .await;
    let released = Instant::now();
    assert!(lock.release().await.unwrap().removed >= 2);
    let lock = timeout(SECOND / 2, waiting).await.expect("it is woken");
    println!("woken {:?} after the release", released.elapsed());
    lock.unwrap().unwrap().release().await.unwrap();
    for kind in ["fenced", "shared", "permit", "permits", "several"] {
        let held = match kind {
            "fenced" => here
                .lock("b")
                .fenced()
                .await
                .map(|lock| lock.fencing_token() > 0),
            "shared" => here.lock("b").shared().await.map(|lock| lock.is_valid()),
            "permit" => here.lock("b").one_of(2).await.map(|lock| lock.number() < 2),
            "permits" => here.lock("b").some_of(2, 2).await.map(|all| all.is_valid()),
            _ => here
                .lock_all(["b", "c"])
                .await
                .map(|locks| locks.is_valid()),
        };
        assert!(held.unwrap(), "{kind}");
    }
}

#[tokio::test]
async fn while_a_shard_fails_over_the_others_go_on() {
    let mut shards = Shards::start(3, 1).await;
    let redlock = redlock(&shards);
    shards.replica_of(&shards.nodes[0]).await;
    crate::admitted::until_all_vote(&redlock).await;
    shards.nodes[0].kill();
    eventually("all three take part again", 20 * SECOND, async || {
        drop(
            redlock
                .lock(support::masters::unique("a"))
                .try_once()
                .await
                .unwrap(),
        );
        redlock.masters().await.voting() == 3
    })
    .await;
}

/// Has the replica of this node take its place, without a word to it.
async fn take_over(shards: &Shards, master: &Server) {
    let port = master.addr().port().to_string();
    for node in &shards.nodes {
        let of = inspect::info(&node.url(), "replication", "master_port").await;
        if of.as_ref() == Some(&port) {
            let mut failover = redis::cmd("CLUSTER");
            failover.arg("FAILOVER").arg("TAKEOVER");
            inspect::ask::<()>(&node.url(), &failover).await;
        }
    }
}

/// Shards fail over one after the other, and two may never have the lock.
#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_s13_twenty_failovers_of_shards() {
    let mut shards = Shards::start(3, 1).await;
    let last = Last::default();
    let owner = |_| {
        let builder = Redlock::builder().cluster(shards.urls(), 3).ttl(2 * SECOND);
        works(
            builder.wait(Wait::Forever).build().unwrap(),
            Arc::clone(&last),
        )
    };
    let workers: Vec<_> = (0..3).map(owner).collect();
    let builder = Redlock::builder().cluster(shards.urls(), 3);
    let redlock = builder.ttl(2 * SECOND).build().unwrap();
    let all_vote = async || redlock.masters().await.voting() == 3;
    eventually("all shards vote", 60 * SECOND, all_vote).await;
    for (failover, failure) in Failure::ALL.into_iter().cycle().take(20).enumerate() {
        let mut masters = Vec::new();
        for (index, node) in shards.nodes.iter().enumerate() {
            let role = inspect::info(&node.url(), "replication", "role").await;
            if role.as_deref() == Some("master") {
                masters.push(index);
            }
        }
        let failing = masters[failover % masters.len()];
        let began = Instant::now();
        match failure {
            Failure::Killed => shards.nodes[failing].kill(),
            Failure::Stopped => shards.nodes[failing].stop(),
            Failure::CutOff => take_over(&shards, &shards.nodes[failing]).await,
        }
        eventually("a replica is promoted", 30 * SECOND, async || {
            let mut promoted = 0;
            for (index, node) in shards.nodes.iter().enumerate() {
                if index != failing {
                    let role = inspect::info(&node.url(), "replication", "role").await;
                    promoted += usize::from(role.as_deref() == Some("master"));
                }
            }
            promoted == masters.len()
        })
        .await;
        match failure {
            Failure::Killed => shards.nodes[failing].restart().await,
            Failure::Stopped => shards.nodes[failing].cont(),
            Failure::CutOff => {}
        }
        eventually("all shards vote", 60 * SECOND, all_vote).await;
        println!(
            "{failover}, {failure:?}: all shards vote again after {:?}",
            began.elapsed()
        );
        assert!(
            workers.iter().all(|worker| !worker.is_finished()),
            "two have it"
        );
    }
    workers.iter().for_each(JoinHandle::abort);
}

#[tokio::test]
async fn a_node_that_can_t_be_reached_where_the_cluster_says_is_named() {
    let server = Server::start_with(&["--cluster-enabled", "yes", "--cluster-announce-port", "1"]);
    let shards = Shards {
        nodes: vec![server.await],
    };
    let mut slots = redis::cmd("CLUSTER");
    slots.arg("ADDSLOTS").arg(Vec::from_iter(0..16_384));
    inspect::ask::<()>(&shards.nodes[0].url(), &slots).await;
    let redlock = redlock(&shards);
    eventually("the announced address is named", 20 * SECOND, async || {
        let refused = redlock.lock("a").try_once().await.unwrap_err();
        refused.to_string().contains("found at 127.0.0.1:1: ")
    })
    .await;
}

/// Moves a slot with all its keys, as the tool does.
async fn move_slot(from: &Server, to: &Server, slot: usize) {
    let id = async |node: &Server| -> String {
        inspect::ask(&node.url(), redis::cmd("CLUSTER").arg("MYID")).await
    };
    let (source, target) = (id(from).await, id(to).await);
    let set = async |node: &Server, state: &str, id: &str| {
        let mut set = redis::cmd("CLUSTER");
        set.arg("SETSLOT").arg(slot).arg(state).arg(id);
        inspect::ask::<()>(&node.url(), &set).await;
    };
    set(to, "IMPORTING", &source).await;
    set(from, "MIGRATING", &target).await;
    let mut keys = redis::cmd("CLUSTER");
    keys.arg("GETKEYSINSLOT").arg(slot).arg(100);
    let keys: Vec<Vec<u8>> = inspect::ask(&from.url(), &keys).await;
    for key in keys {
        let mut migrate = redis::cmd("MIGRATE");
        migrate
            .arg("127.0.0.1")
            .arg(to.addr().port())
            .arg(key)
            .arg(0)
            .arg(5_000);
        inspect::ask::<()>(&from.url(), &migrate).await;
    }
    set(to, "NODE", &target).await;
    set(from, "NODE", &target).await;
}

#[tokio::test]
async fn a_lock_is_kept_while_its_slots_move() {
    let shards = Shards::start(5, 0).await;
    let pinned = support::pin_timeout(support::builder().cluster(shards.urls(), 3));
    let (here, there) = (pinned.build().unwrap(), redlock(&shards));
    let lock = here.lock("a").ttl(SECOND).auto_extend().await.unwrap();
    let holders = three_nodes_of(&shards, "a").await;
    let free = shards
        .nodes
        .iter()
        .find(|node| holders.iter().all(|other| other.pid() != node.pid()));
    // The second voter's slot.
    let mut from = None;
    for node in &holders {
        let mut count = redis::cmd("CLUSTER");
        count.arg("COUNTKEYSINSLOT").arg(8_192);
        if inspect::ask::<usize>(&node.url(), &count).await > 0 {
            from = Some(*node);
        }
    }
    move_slot(from.unwrap(), free.unwrap(), 8_192).await;
    tokio::time::sleep(3 * SECOND).await;
    assert!(lock.is_valid(), "{:?}", lock.loss());
    there.lock("a").try_once().await.unwrap_err();
    lock.release().await.unwrap();
    eventually("all three take part again", 20 * SECOND, async || {
        here.masters().await.voting() == 3
    })
    .await;
}

#[tokio::test]
async fn s14_voter_slots_on_one_node_all_vote_and_the_slots_to_move_are_named() {
    let shards = Shards::start(1, 0).await;
    for voters in [1, 2, 3, 64] {
        let builder = support::builder().cluster(shards.urls(), voters);
        let here = admitted(builder.clone()).await;
        let lock = here.lock(voters.to_string()).await.unwrap();
        let refused = admitted(builder)
            .await
            .lock(voters.to_string())
            .try_once()
            .await
            .unwrap_err();
        assert!(matches!(refused, LockError::Taken { .. }), "{refused}");
        lock.release().await.unwrap();
        let states = here.masters().await;
        assert_eq!(states.tolerance(), Some(0), "{states}");
        assert_eq!(states.warnings().len(), usize::from(voters > 1));
        assert_eq!(
            states
                .to_string()
                .contains("move slot 8192 and slot 13653,"),
            voters == 3
        );
    }
    // A node that has all slots also works as an independent master.
    admitted(support::builder().masters(shards.urls())).await;
}
