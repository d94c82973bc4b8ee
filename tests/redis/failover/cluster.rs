//! A Redis Cluster whose shards are the masters.

use std::sync::Arc;
use std::time::Instant;

use redquorum::{Builder, Inspection, LockError, Redlock, Wait};
use tokio::task::JoinHandle;

use super::sentinel::{Failure, Last, works};
use super::{both_acquire, never_timing_out};
use crate::support::bus::Bus;
use crate::support::client::{cold, connect, patient, until_all_vote, until_health};
use crate::support::kind::Kind;
use crate::support::port::Port;
use crate::support::server::Server;
use crate::support::shards::{DEFAULTS, Shards};
use crate::support::time::SECOND;
use crate::support::wait::{LIMIT, LONG_TTL, eventually};
use crate::support::{self, inspect};

fn builder(shards: &Shards) -> Builder {
    support::builder().cluster(shards.urls(), 3)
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
    eventually("it has three keys", async || {
        node_of(shards, name).await.len() == 3
    })
    .await;
    node_of(shards, name).await
}

#[tokio::test]
async fn a_lock_of_each_kind_has_a_key_on_each_of_three_shards() {
    let shards = Shards::start_with(5, 0, DEFAULTS).await;
    let here = connect(patient(builder(&shards)).ttl(LONG_TTL)).await;
    let there = connect(patient(builder(&shards))).await;
    for kind in Kind::ALL {
        let name = format!("a{kind:?}");
        let held = kind
            .call(&here, &name)
            .size(2)
            .acquire(LIMIT)
            .await
            .unwrap();
        for lease in held.lease().each() {
            let key = str::from_utf8(lease.resource()).unwrap();
            three_nodes_of(&shards, key).await;
            let refused = there.lock(key).try_once().await.unwrap_err();
            assert_matches!(refused, LockError::Taken { .. });
            assert_matches!(there.inspect(key).await, Inspection::Held(_));
        }
        held.release().await.unwrap();
    }

    let lock = here.lock("a").await.unwrap();
    let waiting = tokio::spawn(there.lock("a").wait(LIMIT).into_future());
    eventually("it waits", async || {
        !node_of(&shards, ":queue").await.is_empty()
    })
    .await;
    lock.release().await.unwrap();
    waiting.await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test]
async fn while_a_shard_fails_over_the_others_go_on() {
    let mut shards = Shards::start(3, 1).await;
    shards.replica_of(&shards.nodes[0]).await;
    let redlock = connect(builder(&shards)).await;
    shards.nodes[0].kill();
    eventually("all three take part again", async || {
        let request = redlock.lock(support::masters::unique("a"));
        drop(request.try_once().await.unwrap());
        tokio::time::sleep(SECOND / 20).await;
        redlock.masters().await.voting() == 3
    })
    .await;
}

/// Has the replica of this node take its place, without a word to it.
async fn take_over(shards: &Shards, master: &Server) {
    let port = master.addr().port().to_string();
    for node in &shards.nodes {
        let of = node.info("replication", "master_port").await;
        if of.as_ref() == Some(&port) {
            node.run("CLUSTER FAILOVER TAKEOVER").await;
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
        works(cold(builder.wait(Wait::Forever)), Arc::clone(&last))
    };
    let workers: Vec<_> = (0..3).map(owner).collect();
    let builder = Redlock::builder().cluster(shards.urls(), 3);
    let redlock = cold(builder.ttl(2 * SECOND));
    until_all_vote(&redlock).await;
    for (failover, failure) in Failure::ALL.into_iter().cycle().take(20).enumerate() {
        let mut masters = Vec::new();
        for (index, node) in shards.nodes.iter().enumerate() {
            let role = node.info("replication", "role").await;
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
        eventually("a replica is promoted", async || {
            let mut promoted = 0;
            for (index, node) in shards.nodes.iter().enumerate() {
                if index != failing {
                    let role = node.info("replication", "role").await;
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
        until_all_vote(&redlock).await;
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
    let unused = Port::reserve();
    let port = unused.number().to_string();
    let args = [DEFAULTS, &["--cluster-announce-port", &port]].concat();
    let shards = Shards::start_with(1, 0, &args).await;
    let redlock = cold(builder(&shards));
    let named = format!("found at 127.0.0.1:{port}: ");
    eventually("the announced address is named", async || {
        let refused = redlock.lock("a").try_once().await.unwrap_err();
        refused.to_string().contains(&named)
    })
    .await;
}

/// Moves a slot with all its keys, as the tool does.
async fn move_slot(from: &Server, to: &Server, slot: usize) {
    let source: String = from.ask("CLUSTER MYID").await;
    let target: String = to.ask("CLUSTER MYID").await;
    let set = async |node: &Server, state: &str, id: &str| {
        node.run(&format!("CLUSTER SETSLOT {slot} {state} {id}"))
            .await;
    };
    set(to, "IMPORTING", &source).await;
    set(from, "MIGRATING", &target).await;
    let keys: Vec<Vec<u8>> = from.ask(&format!("CLUSTER GETKEYSINSLOT {slot} 100")).await;
    for key in keys {
        let mut migrate = redis::cmd("MIGRATE");
        migrate
            .arg("127.0.0.1")
            .arg(to.addr().port())
            .arg(key)
            .arg(0)
            .arg(LIMIT.as_millis() as u64);
        inspect::ask::<()>(&from.url(), &migrate).await;
    }
    set(to, "NODE", &target).await;
    set(from, "NODE", &target).await;
}

/// Of five shards, the third has the second voter's slot, and the second has no voter.
#[tokio::test]
async fn a_lock_is_kept_while_its_slots_move() {
    let shards = Shards::start_with(5, 0, DEFAULTS).await;
    let here = connect(patient(builder(&shards))).await;
    let there = connect(builder(&shards)).await;
    let lock = here.lock("a").ttl(LONG_TTL).auto_extend().await.unwrap();
    three_nodes_of(&shards, "a").await;
    let target = &shards.nodes[1];
    assert!(target.keys().await.is_empty());
    move_slot(&shards.nodes[2], target, 8_192).await;
    let ttl = redis::cmd("TTL").arg(&target.keys().await[0]).take();
    eventually("it is extended on the new node", async || {
        lock.extend(2 * LONG_TTL).await.unwrap();
        inspect::ask::<u64>(&target.url(), &ttl).await > LONG_TTL.as_secs()
    })
    .await;
    there.lock("a").try_once().await.unwrap_err();
    lock.release().await.unwrap();
    until_all_vote(&here).await;
}

#[tokio::test]
async fn s14_voter_slots_on_one_node_all_vote_and_the_slots_to_move_are_named() {
    let shards = Shards::start(1, 0).await;
    for voters in [1, 2, 3, 64] {
        // One report takes hundreds of commands on the one node.
        let builder = patient(support::builder()).cluster(shards.urls(), voters);
        let here = connect(builder.clone()).await;
        let lock = here.lock(voters.to_string()).await.unwrap();
        let refused = cold(builder)
            .lock(voters.to_string())
            .try_once()
            .await
            .unwrap_err();
        assert_matches!(refused, LockError::Taken { .. });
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
    // A node that has all slots also works as an independent master, if all clients use it so.
    let independent = support::builder().masters(shards.urls());
    connect(independent.accept_risk(redquorum::Risk::KeyPrefix)).await;
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_s13_a_forced_failover_with_the_old_primary_cut_off_never_makes_two_holders() {
    let shards = Shards::start(3, 1).await;
    let old = &shards.nodes[1];
    let bus = Bus::of(&shards).await;
    let replica = shards.replica_of(old).await;
    for node in &shards.nodes {
        node.run("CONFIG SET cluster-node-timeout 15000").await;
    }
    let client = |seed: &Server| {
        cold(
            Redlock::builder()
                .cluster([seed.url()], 1)
                .ttl(2 * SECOND)
                .wait(LIMIT),
        )
    };
    let first = client(old).lock("a").auto_extend().await.unwrap();
    bus.cut_off(old).await;
    replica.run("CLUSTER FAILOVER FORCE").await;
    eventually("it is promoted", async || {
        replica
            .ask::<String>("INFO replication")
            .await
            .contains("role:master")
    })
    .await;
    assert!(first.is_valid(), "the old primary goes on");
    let _second = client(replica).lock("a").await.unwrap();
    assert!(!first.is_valid(), "two holders");
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_s14_a_cluster_grows_to_seven_shards_and_shrinks_to_one() {
    let mut shards = Shards::start(1, 0).await;
    let builder = support::builder().cluster(shards.urls(), 3);
    let running = connect(builder.clone()).await;
    let held = running.lock("held").ttl(LONG_TTL).await.unwrap();
    for size in (2..=7).chain((1..=6).rev()) {
        if size > shards.nodes.len() {
            shards.grow().await;
        } else {
            shards.shrink().await;
        }
        until_all_vote(&running).await;
        both_acquire(&running, &builder).await;
        let refused = connect(builder.clone())
            .await
            .lock("held")
            .try_once()
            .await
            .unwrap_err();
        assert_matches!(refused, LockError::Taken { .. });
        let mut nodes = 0;
        for node in &shards.nodes {
            nodes += usize::from(node.keys().await.iter().any(|key| key.ends_with(b"}held")));
        }
        let states = running.masters().await;
        println!("{size} shards, voters on {nodes}: {:?}", states.warnings());
        assert_eq!(
            states.tolerance(),
            Some(usize::from(nodes == 3)),
            "{states}"
        );
        assert_eq!(
            states.to_string().contains("move slot"),
            nodes < 3,
            "{states}"
        );
    }
    held.release().await.unwrap();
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
