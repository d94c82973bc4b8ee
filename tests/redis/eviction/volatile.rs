//! Under `volatile-*`, or a hidden policy, nothing is lost (S29).

use redquorum::{Incident, Inspection, MarkerIncident, Risk, Survives};

use super::*;
use crate::acl::{denied, documented, set_user};
use crate::quarantine::incomplete_info::imitated;
use crate::support;
use crate::support::client::{cold, until_health};
use crate::support::fleet::Fleet;
use crate::support::imitation::Imitation;
use crate::support::kind::DAY;
use crate::support::sentinels::{GROUP, Group};
use crate::support::shards::{DEFAULTS, Shards};
use crate::support::time::SECOND;

const POLICY: &str = "volatile-lru";

fn kinds() -> Vec<Kind> {
    // A blocking call would stop the imitations on this thread.
    Kind::all_but(&[Kind::Blocking]).collect()
}

#[tokio::test]
async fn s29_on_one_server_under_each_policy() {
    for policy in [POLICY, "volatile-lfu", "volatile-ttl", "volatile-random"] {
        let fleet = Fleet::start_with(1, &cache(policy)).await;
        assert_nothing_is_lost(fleet.builder(), &fleet, &kinds()).await;
    }
}

#[tokio::test]
async fn s29_on_five_servers() {
    let fleet = Fleet::start_with(5, &cache(POLICY)).await;
    assert_nothing_is_lost(fleet.builder(), &fleet, &kinds()).await;
}

#[tokio::test]
async fn s29_under_a_hidden_policy() {
    let fleet = Fleet::start_with(1, &cache(POLICY)).await;
    let hiding = Imitation::without(&["maxmemory", "maxmemory_policy"]);
    let builder = support::builder().masters([imitated(&fleet[0], hiding).await]);
    assert_nothing_is_lost(builder, &fleet, &kinds()).await;
}

#[tokio::test]
async fn s29_behind_sentinel() {
    let group = Group::start_with(&cache(POLICY)).await;
    let builder = support::builder().sentinel(format!("redis://{GROUP}"), group.sentinel_urls());
    assert_nothing_is_lost(builder, &group.servers[..1], &kinds()).await;
}

#[tokio::test]
async fn s29_in_a_cluster() {
    let shards = Shards::start_with(3, 0, &[DEFAULTS, &cache(POLICY)].concat()).await;
    let builder = support::builder().cluster(shards.urls(), 3);
    assert_nothing_is_lost(builder, &shards.nodes, &kinds()).await;
}

/// A cluster node with all slots refuses what a sharding proxy refuses.
#[tokio::test]
async fn s29_behind_a_sharding_proxy() {
    let shards = Shards::start_with(1, 0, &[DEFAULTS, &cache(POLICY)].concat()).await;
    let builder = support::builder()
        .masters(shards.urls())
        .key_prefix("lock:");
    assert_nothing_is_lost(
        builder.accept_risk(Risk::KeyPrefix),
        &shards.nodes,
        &kinds(),
    )
    .await;
}

#[tokio::test]
async fn s29_under_the_documented_acl_line() {
    let fleet = Fleet::start_with(1, &cache(POLICY)).await;
    set_user(&fleet[0], &documented(0)).await;
    let url = format!("redis://redquorum:password@{}", fleet[0].addr());
    let builder = support::builder().masters([&url]).key_prefix("lock:");
    let kinds = [
        Kind::Plain,
        Kind::OneOf,
        Kind::MinHold,
        Kind::Once,
        Kind::OnceUntilSuccess,
        Kind::Resume,
    ];
    assert_nothing_is_lost(builder, &fleet, &kinds).await;

    // With the quarantine, a client also stores the ledger's birth.
    fleet[0].run("ACL LOG RESET").await;
    let builder = redquorum::Redlock::builder()
        .masters([url])
        .key_prefix("lock:");
    let redlock = cold(patient(builder).ttl(SECOND));
    redlock
        .lock("a")
        .wait(LIMIT)
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
    let first: Vec<String> = fleet[0].ask(&format!("ZRANGE lock:{LEDGER} 0 0")).await;
    assert_contains!(first[0], "begun:");
    assert_eq!(denied(&fleet[0]).await, 0);
}

#[tokio::test]
async fn s29_each_of_many_readers_keeps_its_share() {
    let fleet = Fleet::start_with(1, &cache(POLICY)).await;
    let redlock = connect(patient(fleet.builder()).ttl(LONG_TTL)).await;
    let mut shares = Vec::new();
    for _ in 0..64 {
        shares.push(redlock.lock("a").shared().await.unwrap());
        squeeze(&fleet[0]).await;
    }
    while let Some(share) = shares.pop() {
        assert!(redlock.lock("a").try_once().await.unwrap_err().is_busy());
        squeeze(&fleet[0]).await;
        share.release().await.unwrap();
    }
    redlock
        .lock("a")
        .try_once()
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
}

#[tokio::test]
async fn s26_a_ticket_is_resumed_once_after_an_eviction() {
    let fleet = Fleet::start_with(1, &cache(POLICY)).await;
    let redlock = connect(patient(fleet.builder())).await;
    let guard = redlock.lock("a").await.unwrap();
    let ticket = guard.detach(LONG_TTL).await.unwrap();
    squeeze(&fleet[0]).await;
    redlock
        .resume(&ticket)
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
    squeeze(&fleet[0]).await;
    assert!(redlock.resume(&ticket).await.is_err());
}

/// A master whose clock is ahead raises the counters of the others above their own clocks.
#[tokio::test]
async fn s16_a_counter_that_is_ahead_of_the_clock_does_not_go_down() {
    let mut fleet = Fleet::start_with(3, &cache(POLICY)).await;
    let redlock = connect(patient(fleet.builder())).await;
    let next_token = async || {
        let guard = redlock.lock("a").fenced().await.unwrap();
        let token = guard.fencing_token();
        guard.release().await.unwrap();
        token
    };
    fleet[2].kill();
    next_token().await;
    let counter: Vec<String> = fleet[0].ask("HKEYS {a}:fence").await;
    let ahead = redis::cmd("HINCRBY")
        .arg(("{a}:fence", &counter[0], 3_600_000_000_u64))
        .take();
    let _: u64 = support::inspect::ask(&fleet[0].url(), &ahead).await;
    let high = next_token().await;
    squeeze(&fleet[1]).await;
    fleet[0].kill();
    fleet[2].restart().await;
    support::client::until_voting(&redlock, 2).await;
    assert!(next_token().await > high);
}

#[tokio::test]
async fn a_server_that_stays_full_lets_a_holder_extend_and_release_and_a_job_be_recorded() {
    let fleet = Fleet::start_with(1, &cache(POLICY)).await;
    let redlock = connect(patient(fleet.builder())).await;
    let job = || Kind::OnceUntilSuccess.call(&redlock, "job");
    let (guard, run) = (
        redlock.lock("a").await.unwrap(),
        job().acquire(LIMIT).await.unwrap(),
    );
    fleet[0].run("CONFIG SET maxmemory 1").await;
    eventually("it is evicted", async || fleet[0].get("a").await.is_none()).await;
    guard.extend(LONG_TTL).await.unwrap();
    guard.release().await.unwrap();
    run.release().await.unwrap();
    let refused = redlock.lock("b").try_once().await.unwrap_err();
    assert_contains!(refused, "OOM");
    fleet[0].run("CONFIG SET maxmemory 100mb").await;
    assert!(job().acquire_or_skip(LIMIT.into()).await.unwrap().is_none());
}

#[tokio::test]
async fn an_evicted_lock_is_inspected_and_listed_and_unlocked_for_good() {
    let fleet = Fleet::start_with(1, &cache(POLICY)).await;
    let redlock = connect(patient(fleet.builder()).key_prefix("lock:")).await;
    // More than one page of the ledger.
    let names = (0..1_100).map(|number| format!("a:{number}"));
    for name in names.chain(["b".into()]) {
        let guard = redlock.lock(name).await.unwrap();
        let _ticket = guard.detach(DAY).await.unwrap();
    }
    squeeze(&fleet[0]).await;
    assert_matches!(redlock.inspect("b").await, Inspection::Held(_));
    squeeze(&fleet[0]).await;
    assert_eq!(redlock.list("a:").await.unwrap().len(), 1_100);
    let listed = redlock.list("b").await.unwrap();
    squeeze(&fleet[0]).await;
    redlock.unlock(&listed[0]).await.unwrap();
    squeeze(&fleet[0]).await;
    assert_eq!(redlock.inspect("b").await, Inspection::Free);
}

#[tokio::test]
async fn a_running_client_notices_a_changed_policy() {
    let fleet = Fleet::start(1).await;
    let redlock = connect(patient(fleet.builder())).await;
    fleet[0]
        .run("CONFIG SET maxmemory-policy volatile-lru")
        .await;
    fleet[0].run("CONFIG SET maxmemory 100mb").await;
    until_health(&redlock, |states| {
        states.has_quorum()
            && states
                .forecast(Incident::MemoryPressure)
                .detail
                .contains("ledger")
    })
    .await;
    let states = redlock.masters().await;
    assert_eq!(states.warnings(), [""; 0]);
    let markers = states.marker_forecast(MarkerIncident::MemoryPressure);
    assert_eq!(markers.survives, Survives::Yes, "{states}");
    let guard = redlock.lock("a").await.unwrap();
    squeeze(&fleet[0]).await;
    guard.release().await.unwrap();
}
