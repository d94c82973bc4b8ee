//! Expired copies go away, and so do those of a server that no longer evicts.

use std::time::Duration;

use redquorum::{HoldError, Outcome, Redlock, Risk};

use super::*;
use crate::quarantine::short_quarantine;
use crate::support;
use crate::support::client::until_health;
use crate::support::kind::DAY;
use crate::support::shards::{DEFAULTS, Shards};
use crate::support::wait::until;

/// At one script for each poll, this would take longer than the limit.
#[tokio::test]
async fn an_idle_client_goes_on_sweeping_while_there_are_expired_copies() {
    let server = Server::start_with(&cache("volatile-lru")).await;
    store_copies(&server, 0..10_000, Duration::ZERO).await;
    store_copies(&server, 10_000..10_100, DAY).await;
    let _redlock = connect(patient(server.builder())).await;
    eventually("only the live copies are left", async || {
        members(&server).await == 200
    })
    .await;
}

/// Lets 3 000 markers expire on a sharded server, and waits until an idle client has removed so many
/// of their ledgers, or all.
async fn assert_sweeps_slots(removed: usize, limit: Duration) {
    let shards = Shards::start_with(1, 0, &[DEFAULTS, &cache("volatile-lru")].concat()).await;
    let builder = support::builder().masters(shards.urls());
    let redlock = connect(patient(builder).accept_risk(Risk::KeyPrefix)).await;
    for first in (0..3_000).step_by(100) {
        let jobs = (first..first + 100).map(|number| {
            let job = redlock.lock(number.to_string());
            let job = job.once("a", Duration::from_secs(5)).until_success();
            job.run(async |_| Ok::<_, HoldError>(()))
        });
        futures::future::try_join_all(jobs).await.unwrap();
    }
    redlock.settled().await;
    let ledgers = async || {
        tokio::time::sleep(Duration::from_millis(100)).await;
        shards.nodes[0]
            .ask::<Vec<String>>("KEYS {ledger-*")
            .await
            .len()
    };
    let left = ledgers().await.saturating_sub(removed);
    assert!(until(limit, async || ledgers().await <= left).await);
}

#[tokio::test]
async fn a_sweep_reaches_the_ledgers_of_other_slots() {
    assert_sweeps_slots(20, LIMIT).await;
}

/// The last few ledgers are far apart, and a sweep that finds none pauses until the next poll.
#[tokio::test]
#[ignore = "visits all slots"]
async fn long_no_ledger_of_any_slot_stays() {
    assert_sweeps_slots(usize::MAX, 60 * LIMIT).await;
}

async fn until_policy_is_known(redlock: &Redlock, has_ledger: bool) {
    until_health(redlock, |states| {
        let forecast = states.forecast(redquorum::Incident::MemoryPressure);
        states.has_quorum() && forecast.detail.contains("ledger") == has_ledger
    })
    .await;
}

#[tokio::test]
async fn s29_a_server_that_no_longer_evicts_gets_no_new_copies_and_loses_no_lock() {
    let server = Server::start_with(&cache("volatile-lru")).await;
    let redlock = connect(patient(short_quarantine([server.url()]))).await;
    let lock = |name: &str| redlock.lock(name).ttl(crate::quarantine::SHORT);
    let mut guards = vec![lock("a").await.unwrap()];
    for _ in 0..8 {
        guards.push(lock("b").shared().await.unwrap());
    }
    for guard in &guards {
        guard.extend(LONG_TTL).await.unwrap();
    }
    squeeze(&server).await;
    server.run("CONFIG SET maxmemory-policy noeviction").await;
    until_policy_is_known(&redlock, false).await;
    let newcomer = connect(patient(short_quarantine([server.url()]))).await;

    let before = members(&server).await;
    let job = newcomer.lock("job").once("a", DAY);
    let outcome = job.run(async |_| Ok::<_, HoldError>(())).await;
    assert_eq!(outcome.unwrap(), Outcome::Ran(()));
    assert_eq!(members(&server).await, before);

    for guard in &guards {
        for name in ["a", "b"] {
            assert!(newcomer.lock(name).try_once().await.unwrap_err().is_busy());
        }
        guard.extend(2 * LONG_TTL).await.unwrap();
    }
    assert_eq!(members(&server).await, 1);
    for guard in guards {
        guard.release().await.unwrap();
    }
    for name in ["a", "b"] {
        drop(newcomer.lock(name).try_once().await.unwrap());
    }
}

#[tokio::test]
async fn s29_a_marker_from_before_the_limit_gets_its_copy_when_it_is_read() {
    let server = Server::start().await;
    let job = async |redlock: &Redlock| {
        let job = redlock.lock("job").once("a", DAY);
        job.run(async |_| Ok::<_, HoldError>(())).await.unwrap()
    };
    let redlock = connect(patient(server.builder())).await;
    assert_eq!(job(&redlock).await, Outcome::Ran(()));
    server.run("CONFIG SET maxmemory-policy volatile-lru").await;
    server.run("CONFIG SET maxmemory 100mb").await;
    until_policy_is_known(&redlock, true).await;
    let redlock = connect(patient(server.builder())).await;
    assert_eq!(job(&redlock).await, Outcome::AlreadyRan);
    squeeze(&server).await;
    assert_eq!(job(&redlock).await, Outcome::AlreadyRan);
}

#[tokio::test]
async fn s29_a_client_removes_the_ttl_that_somebody_has_given_the_ledger() {
    let server = Server::start_with(&cache("volatile-lru")).await;
    store_copies(&server, 0..1, DAY).await;
    server.run(&format!("EXPIRE {LEDGER} 3600")).await;
    let _redlock = connect(patient(server.builder())).await;
    assert_eq!(server.ask::<i64>(&format!("PTTL {LEDGER}")).await, -1);
}
