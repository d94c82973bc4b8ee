//! One server has one vote, under however many names, and a replica has none (S14). Nor has a sentinel
//! or a cluster node that is listed as an independent master.

use std::collections::HashSet;
use std::time::Instant;

use redquorum::{ConfigError, ExtendError, Fault, LockError, Redlock, ReleaseError};

use crate::quarantine::{assert_promoted, grow_up, long_quarantine};
use crate::support::client::{cold, connect, state, until_health, until_unhealthy};
use crate::support::fleet::Fleet;
use crate::support::sentinels::{GROUP, watching};
use crate::support::server::Server;
use crate::support::shards::Shards;
use crate::support::wait::{LIMIT, LONG_TTL};

/// A client of five masters, of which the last is the first under another name.
async fn doubled(fleet: &Fleet, quorum: usize) -> Redlock {
    let mut urls = fleet.urls();
    urls.push(format!("redis://localhost:{}", fleet[0].addr().port()));
    // Rounds would skip a master that was 50 ms late.
    let builder = support::pin_timeout(support::builder());
    let redlock = cold(builder.masters(urls).quorum(quorum));
    until_four_vote(&redlock).await;
    redlock
}

async fn until_four_vote(redlock: &Redlock) {
    until_health(redlock, |states| {
        assert!(states.voting() <= 4, "{states}");
        states.voting() == 4 && states.masters().iter().all(|master| master.connected)
    })
    .await;
}

#[tokio::test]
async fn s14_the_same_server_under_two_names_has_one_vote_also_after_restarts() {
    let mut fleet = Fleet::start(4).await;
    let redlock = doubled(&fleet, 3).await;
    for _ in 0..3 {
        fleet[0].restart().await;
        until_four_vote(&redlock).await;
    }
    let lock = fleet.hold(redlock.lock("a").ttl(LONG_TTL)).await;
    lock.extend(LONG_TTL).await.unwrap();
    lock.release().await.unwrap();
    fleet.assert_no_keys().await;

    // Two are left, and one of them has two names: no quorum of five.
    let lock = fleet.hold(redlock.lock("a").ttl(LONG_TTL)).await;
    fleet[1].kill();
    fleet[2].kill();
    let undecided = lock.extend(LONG_TTL).await.unwrap_err();
    let unknown = matches!(undecided, ExtendError::Unknown { .. });
    assert!(unknown, "{undecided}");
    let unconfirmed = lock.release().await.unwrap_err();
    let unknown = matches!(unconfirmed, ReleaseError::Unconfirmed { .. });
    assert!(unknown, "{unconfirmed}");
    let refused = redlock.lock("b").try_once().await.unwrap_err();
    assert_matches!(refused, LockError::NoQuorum { .. });
}

#[tokio::test]
async fn s14_the_report_names_both_addresses_of_a_server_that_was_given_twice() {
    let fleet = Fleet::start(4).await;
    let redlock = doubled(&fleet, 5).await;
    let refused = redlock.lock("a").try_once().await.unwrap_err();
    let mut masters = refused.report().unwrap().masters().iter();
    let double = masters.find(|master| matches!(master.fault, Some(Fault::SameServer { .. })));
    let double = double.expect("one is told of").to_string();
    for host in ["127.0.0.1", "localhost"] {
        let name = format!("{host}:{}", fleet[0].addr().port());
        assert_contains!(double, &name);
    }
}

#[tokio::test]
async fn s14_a_replica_has_no_vote_until_it_is_a_master() {
    let fleet = Fleet::start(2).await;
    fleet[0].follow(&fleet[1]).await;
    let with_quarantine = cold(long_quarantine([fleet[0].url()]));
    assert_eq!(state(&with_quarantine, 0).await.fault, Some(Fault::Replica));
    let without = cold(fleet.builder());
    let refused = without.lock("a").try_once().await.unwrap_err();
    assert_matches!(refused, LockError::NoQuorum { .. });

    // It may lack what its primary had granted, so its uptime counts for nothing.
    grow_up(&fleet[0]).await;
    let promoted = Instant::now();
    fleet[0].run("REPLICAOF NO ONE").await;
    assert_promoted(&with_quarantine, promoted).await;
    drop(without.lock("b").wait(LIMIT).await.unwrap());
}

#[tokio::test]
async fn s14_a_master_that_becomes_a_replica_is_known_as_one_at_its_first_refusal() {
    let fleet = Fleet::start(2).await;
    let redlock = connect(fleet[0].builder()).await;
    fleet[0].replicate(&fleet[1]).await;
    for is_asked in [true, false] {
        let request = redlock.lock("a").retry(support::single_round());
        let refused = request.await.unwrap_err().to_string();
        assert_eq!(refused.contains("READONLY"), is_asked, "{refused}");
    }
    until_health(&redlock, |states| {
        states.masters()[0].fault == Some(Fault::Replica)
    })
    .await;
}

#[tokio::test]
async fn s14_groups_with_one_name_have_a_vote_for_each_primary() {
    let fleet = Fleet::start(3).await;
    let mut sentinels = Vec::new();
    for primary in [0, 1, 2, 0] {
        sentinels.push(watching(fleet[primary].addr().port(), &[]).await);
    }
    let groups = |lists: [&[usize]; 3]| {
        lists.iter().fold(support::builder(), |builder, list| {
            let urls = list.iter().map(|number| sentinels[*number].url());
            builder.sentinel(format!("redis://{GROUP}"), urls)
        })
    };

    let independent = connect(groups([&[0], &[1], &[2]])).await;
    assert_eq!(independent.addresses().collect::<HashSet<_>>().len(), 3);
    let lock = fleet.hold(independent.lock("a")).await;
    lock.release().await.unwrap();

    let shared_sentinel = groups([&[0, 3], &[1], &[3]]).build();
    assert_matches!(shared_sentinel, Err(ConfigError::DuplicateMaster { .. }));

    let shared_primary = cold(groups([&[0], &[1], &[3]]));
    until_health(&shared_primary, |states| {
        assert!(states.voting() <= 2, "{states}");
        states.voting() == 2 && states.masters().iter().all(|master| master.connected)
    })
    .await;
}

#[tokio::test]
async fn a_replica_gets_one_remedy_that_holds_with_and_without_sentinels() {
    let fleet = Fleet::start(2).await;
    let sentinel = watching(fleet[0].addr().port(), &[]).await;
    fleet[0].replicate(&fleet[1]).await;
    let direct = fleet[0].builder();
    let watched = support::builder().sentinel(format!("redis://{GROUP}"), [sentinel.url()]);
    for builder in [direct, watched] {
        let states = cold(builder).masters().await;
        assert_eq!(states.masters()[0].fault, Some(Fault::Replica));
        let report = states.to_string();
        assert_eq!(report.matches("its primary").count(), 1, "{report}");
        assert!(!report.contains("configure"), "{report}");
    }
}

#[tokio::test]
async fn sentinels_and_cluster_nodes_are_no_independent_masters() {
    let sentinel = Server::start_with(&["--sentinel"]).await;
    until_unhealthy(
        &cold(support::builder().masters([sentinel.url()])),
        &["it is a sentinel"],
    )
    .await;
    let shards = Shards::start(3, 0).await;
    for node in shards.urls() {
        until_unhealthy(
            &cold(support::builder().masters([node])),
            &["one node of a cluster"],
        )
        .await;
    }
}
