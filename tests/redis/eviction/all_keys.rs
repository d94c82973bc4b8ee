//! Under `allkeys-*`, a lock never has a second holder, and jobs are refused.

use redquorum::{Incident, MarkerIncident, Risk, Survives};

use super::flush::assert_counts_as_restart;
use super::*;
use crate::quarantine::{long_quarantine, short_quarantine};
use crate::support;
use crate::support::client::{cold, until_unhealthy};
use crate::support::fleet::Fleet;
use crate::support::server::DURABLE;
use crate::support::shards::{DEFAULTS, Shards};

/// Evicts the ledger with the other keys.
async fn replace_cache(server: &Server) {
    let birth = async || {
        server
            .ask::<Vec<String>>(&format!("ZRANGE {LEDGER} 0 0"))
            .await
    };
    let before = birth().await;
    server.run("CONFIG SET maxmemory 1").await;
    eventually("the ledger is evicted", async || birth().await != before).await;
    squeeze(server).await;
}

#[tokio::test]
async fn s13_an_evicted_ledger_counts_as_a_restart() {
    let check = async |(masters, policy)| {
        let fleet = Fleet::start_with(masters, &cache(policy)).await;
        assert_counts_as_restart(&fleet, replace_cache).await;
    };
    let cases = [
        (1, "allkeys-lru"),
        (1, "allkeys-lfu"),
        (3, "allkeys-random"),
    ];
    futures::future::join_all(cases.map(check)).await;
}

#[tokio::test]
async fn s25_jobs_are_refused_unless_the_risk_is_accepted() {
    let fleet = Fleet::start_with(1, &cache("allkeys-lru")).await;
    let redlock = connect(patient(fleet.builder())).await;
    let accepting = connect(patient(fleet.builder()).accept_risk(Risk::Eviction)).await;
    for kind in Kind::ALL.into_iter().filter(|kind| kind.is_once()) {
        let name = format!("{kind:?}");
        let Err(error) = kind.call(&redlock, &name).acquire(Wait::Forever).await else {
            panic!("{kind:?} has run");
        };
        assert!(error.is_permanent(), "{error}");
        assert_contains!(
            error,
            "forget that a job has run",
            "accept the risk `eviction`"
        );
        let run = kind.call(&accepting, &name).acquire(LIMIT).await.unwrap();
        run.release().await.unwrap();
    }
    let careful = connect(short_quarantine(fleet.urls())).await;
    for (client, survives) in [(careful, Survives::Yes), (redlock, Survives::No)] {
        let states = client.masters().await;
        let locks = states.forecast(Incident::MemoryPressure);
        assert_eq!(locks.survives, survives, "{states}");
        let markers = states.marker_forecast(MarkerIncident::MemoryPressure);
        assert_eq!(markers.survives, Survives::No);
    }
}

#[tokio::test]
async fn a_minority_that_can_evict_any_key_does_not_stop_jobs() {
    let fleet = Fleet::start_with(3, &cache("volatile-lru")).await;
    fleet[0]
        .run("CONFIG SET maxmemory-policy allkeys-lru")
        .await;
    let redlock = connect(patient(fleet.builder())).await;
    let job = || Kind::Once.call(&redlock, "a").acquire_or_skip(LIMIT.into());
    job().await.unwrap().unwrap().release().await.unwrap();
    squeeze_all(&fleet).await;
    assert!(job().await.unwrap().is_none());
}

#[tokio::test]
async fn a_sharded_server_is_refused_once_it_has_evicted() {
    let shards = Shards::start_with(1, 0, &[DEFAULTS, &cache("allkeys-lru")].concat()).await;
    let builder = support::builder().masters(shards.urls());
    let builder = patient(builder).accept_risk(Risk::KeyPrefix);
    let redlock = connect(builder.clone()).await;
    redlock.lock("a").await.unwrap().release().await.unwrap();
    shards.nodes[0].run("SET cached 1 EX 3600").await;
    squeeze(&shards.nodes[0]).await;
    until_unhealthy(&cold(builder), &["because the server is sharded"]).await;
}

/// The restart resets the count of evictions, so nothing shows that there was a ledger.
#[tokio::test]
async fn s13_a_server_that_saves_every_write_has_a_quarantine_nevertheless() {
    for (policy, votes) in [("volatile-lru", true), ("allkeys-lru", false)] {
        let server = Server::start_with(&[DURABLE, &cache(policy)].concat()).await;
        server.mark_data("").await;
        let redlock = cold(long_quarantine([server.url()]));
        let granted = redlock.lock("a").try_once().await;
        assert_eq!(granted.is_ok(), votes, "{policy}: {granted:?}");
    }
}
