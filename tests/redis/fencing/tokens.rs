//! Fencing tokens on real masters that lose their counters, or come back with older ones (S16).

use redquorum::Redlock;

use crate::quarantine::incomplete_info::imitated;
use crate::support::client::{connect, patient, until_all_vote};
use crate::support::fleet::Fleet;
use crate::support::imitation::Imitation;
use crate::support::inspect;
use crate::support::server::{DURABLE, Server};
use crate::support::wait::eventually;

/// Takes the lock a few times. Asserts that each token is larger than `last`, and stores it there.
async fn assert_increase(redlock: &Redlock, last: &mut u64) {
    for _ in 0..5 {
        let lock = redlock.lock("a").fenced().await.unwrap();
        let token = lock.fencing_token();
        assert!(token > *last, "{token} after {last}");
        *last = token;
        lock.release().await.unwrap();
    }
    redlock.settled().await;
}

async fn restart_all(fleet: &mut Fleet, redlock: &Redlock) {
    fleet.restart().await;
    until_all_vote(redlock).await;
}

#[tokio::test]
async fn s16_tokens_increase_while_masters_come_back_empty_or_are_wiped() {
    let mut fleet = Fleet::start(3).await;
    let redlock = fleet.client().await;
    let mut last = 0;
    assert_increase(&redlock, &mut last).await;
    for master in fleet.iter_mut() {
        master.restart().await;
        until_all_vote(&redlock).await;
        assert_increase(&redlock, &mut last).await;
    }
    restart_all(&mut fleet, &redlock).await;
    assert_increase(&redlock, &mut last).await;
    for master in fleet.iter() {
        master.wipe().await;
    }
    assert_increase(&redlock, &mut last).await;
}

#[tokio::test]
async fn s16_the_token_after_masters_came_back_with_all_they_had_is_larger() {
    let mut fleet = Fleet::start_with(3, DURABLE).await;
    // With this quorum, all counters are written when a call returns.
    let redlock = connect(patient(fleet.builder()).quorum(3)).await;
    let mut last = 0;
    assert_increase(&redlock, &mut last).await;
    restart_all(&mut fleet, &redlock).await;
    assert_eq!(fleet.counts("a").await, [last; 3]);
    assert_increase(&redlock, &mut last).await;
}

#[tokio::test]
async fn s16_the_token_after_all_masters_came_back_with_older_counters_is_larger() {
    let mut fleet = Fleet::start(3).await;
    let redlock = connect(fleet.builder().quorum(3)).await;
    let mut last = 0;
    assert_increase(&redlock, &mut last).await;
    for _ in 0..2 {
        let saved = last;
        fleet.run("SAVE").await;
        assert_increase(&redlock, &mut last).await;
        restart_all(&mut fleet, &redlock).await;
        assert_eq!(fleet.counts("a").await, [saved; 3]);
        assert_increase(&redlock, &mut last).await;
    }
}

#[tokio::test]
async fn s16_the_token_of_a_lagging_replica_that_was_promoted_is_larger() {
    let primary = Server::start().await;
    let replica = Server::start().await;
    // The first replica changes the primary's replication id, so the client connects after it.
    replica.follow(&primary).await;
    let redlock = connect(primary.builder()).await;
    let mut last = 0;
    assert_increase(&redlock, &mut last).await;
    eventually("it has a copy", async || {
        inspect::count(&replica.url(), "{a}:fence").await == Some(last)
            && replica.get("a").await.is_none()
    })
    .await;
    replica.run("REPLICAOF NO ONE").await;
    assert_increase(&redlock, &mut last).await;
    let redlock = connect(replica.builder()).await;
    assert_increase(&redlock, &mut last).await;
}

#[tokio::test]
async fn s16_a_replication_id_of_zeros_is_no_generation() {
    let mut server = Server::start().await;
    let url = imitated(&server, Imitation::GARNET).await;
    let builder = support::builder().accept_risk(redquorum::Risk::Atomicity);
    let redlock = connect(builder.masters([url])).await;
    let token = async || {
        let lock = redlock.lock("a").fenced().await.unwrap();
        let token = lock.fencing_token();
        lock.release().await.unwrap();
        token
    };
    token().await;
    server.run("SAVE").await;
    let before = token().await;
    server.restart().await;
    assert!(token().await > before);
}
