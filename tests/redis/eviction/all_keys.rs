//! Under `allkeys-*`, a lock never has a second holder, and jobs are refused.

use redquorum::{Incident, MarkerIncident, Risk, Survives};

use super::flush::assert_counts_as_restart;
use super::*;
use crate::quarantine::{grow_up, long_quarantine, short_quarantine};
use crate::support;
use crate::support::client::{cold, until_unhealthy};
use crate::support::fleet::Fleet;
use crate::support::server::DURABLE;
use crate::support::shards::{DEFAULTS, Shards};
use crate::support::wait::finished;

/// Evicts the ledger with the other keys.
pub async fn replace_cache(server: &Server) {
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
    for kind in Kind::ALL
        .into_iter()
        .filter(|kind| kind.is_once() || *kind == Kind::MinHold)
    {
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

/// A cache that has turned over while no client ran.
async fn turned_over(policy: &str) -> Server {
    let server = Server::start_with(&cache(policy)).await;
    grow_up(&server).await;
    server.run("SET cached 1 EX 3600").await;
    squeeze(&server).await;
    server
}

#[tokio::test]
async fn a_job_or_a_minimum_hold_is_refused_before_it_waits_for_a_quarantine_or_a_holder() {
    let server = turned_over("allkeys-lru").await;
    let holder = connect(patient(server.builder())).await;
    let _held = holder.lock("a").await.unwrap();
    for builder in [long_quarantine([server.url()]), patient(server.builder())] {
        for kind in [Kind::Once, Kind::OnceUntilSuccess, Kind::MinHold] {
            let redlock = cold(builder.clone());
            let refused = finished(kind.call(&redlock, "a").acquire(Wait::Forever)).await;
            let Err(error) = refused else {
                panic!("{kind:?} is granted");
            };
            assert_contains!(error, "end a minimum hold early");
        }
    }
}

#[tokio::test]
async fn the_quarantine_after_an_evicted_ledger_names_the_policy_unless_it_is_accepted() {
    let server = turned_over("allkeys-lru").await;
    let builder = || patient(short_quarantine([server.url()]));
    let accepting = cold(builder().accept_risk(Risk::Eviction));
    drop(accepting.lock("a").try_once().await.unwrap());

    // The birth still tells other clients of the loss.
    let birth: Vec<String> = server.ask(&format!("ZRANGE {LEDGER} 0 0")).await;
    assert_contains!(birth[0], "emptied:");
    let error = cold(long_quarantine([server.url()]))
        .lock("b")
        .try_once()
        .await
        .unwrap_err();
    assert_contains!(error, "allkeys-lru may have evicted the ledger", "recurs");
}

#[tokio::test]
async fn the_warning_says_under_which_policies_a_running_client_cannot_keep_the_ledger() {
    for (policy, recurs) in [("allkeys-lru", false), ("allkeys-random", true)] {
        let server = Server::start_with(&cache(policy)).await;
        let states = connect(patient(server.builder())).await.masters().await;
        let warning = &states.warnings()[0];
        assert_contains!(warning, policy);
        assert_eq!(warning.contains("even while clients run"), recurs);
    }
}
