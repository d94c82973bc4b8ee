//! What a health report predicts for a crash, a restart, a failover or memory pressure.

use redquorum::{Incident, MarkerIncident, Redlock, Survives};

use crate::failover::sentinel_peers::Watched;
use crate::support::client::{self, cold, connect, patient, until_health};
use crate::support::fleet::Fleet;
use crate::support::sentinels::GROUP;
use crate::support::server::Server;
use crate::support::shards::Shards;
use crate::support::time::SECOND;

#[tokio::test]
async fn a_shard_without_a_replica_may_fail_only_without_full_coverage() {
    let shards = Shards::start(3, 0).await;
    let redlock = connect(support::builder().cluster(shards.urls(), 3)).await;
    for (change, survives, tolerance) in [
        (
            "CONFIG SET cluster-require-full-coverage yes",
            Survives::No,
            0,
        ),
        (
            "CONFIG SET cluster-require-full-coverage no",
            Survives::Yes,
            1,
        ),
        ("ACL SETUSER default -config", Survives::Unknown, 0),
    ] {
        for node in &shards.nodes {
            node.run(change).await;
        }
        until_health(&redlock, |states| {
            states.voting() == 3
                && states.forecast(Incident::Crash).survives == survives
                && states.tolerance() == Some(tolerance)
        })
        .await;
    }
}

#[tokio::test]
async fn the_forecast_of_a_restart_allows_for_the_overlap_and_the_start_of_a_cluster_node() {
    let shards = Shards::start(3, 0).await;
    let redlock = cold(Redlock::builder().cluster(shards.urls(), 3));
    let says = async |text: &str| {
        until_health(&redlock, |states| {
            let forecast = states.forecast(Incident::Restart);
            forecast.survives == Survives::Yes && forecast.detail.contains(text)
        })
        .await;
    };
    says("only when this one votes again, about 20s after it is back").await;
    for node in &shards.nodes {
        node.run("CONFIG SET cluster-require-full-coverage yes")
            .await;
    }
    says("if the server is back within 3s").await;

    // Without a margin, a lease outlasts only a pause that is limited.
    let builder = Redlock::builder().cluster(shards.urls(), 3);
    let builder = builder.survive_failover(false);
    for (pause, survives) in [(3 * SECOND, Survives::Yes), (8 * SECOND, Survives::No)] {
        let redlock = connect(builder.clone().max_pause(pause)).await;
        let forecast = redlock.masters().await.forecast(Incident::PlannedFailover);
        assert_eq!(forecast.survives, survives, "{forecast:?}");
    }
}

#[tokio::test]
async fn memory_pressure_ends_a_lock_only_where_that_is_predicted() {
    for policy in ["noeviction", "volatile-lru", "allkeys-random"] {
        let server =
            Server::start_with(&["--maxmemory", "1gb", "--maxmemory-policy", policy]).await;
        let redlock = connect(server.builder()).await;
        let lock = redlock.lock("a").await.unwrap();
        let forecast = redlock.masters().await.forecast(Incident::MemoryPressure);
        server.run("CONFIG SET maxmemory 1").await;
        let is_kept = lock.extend(20 * SECOND).await.is_ok();
        // The quarantine is off, so nothing makes up for an evicted ledger.
        assert_eq!(is_kept, policy != "allkeys-random");
        assert_eq!(is_kept, forecast.survives == Survives::Yes, "{forecast:?}");
    }
}

#[tokio::test]
async fn the_forecasts_use_the_settings_of_a_master_that_is_full() {
    for masters in [1, 3] {
        let fleet = Fleet::start_with(masters, &["--appendonly", "yes"]).await;
        let redlock = fleet.client().await;
        fleet[0].run("CONFIG SET maxmemory 1").await;
        for (policy, survives) in [("noeviction", Survives::Yes), ("allkeys-lru", Survives::No)] {
            let set = format!("CONFIG SET maxmemory-policy {policy}");
            fleet[0].run(&set).await;
            client::until_health(&redlock, |states| {
                states.forecast(Incident::MemoryPressure).survives == survives
            })
            .await;
            let states = redlock.masters().await;
            assert!(!states.masters()[0].votes(), "{states}");
            let markers = states.marker_forecast(MarkerIncident::Crash);
            assert_eq!(markers.survives, Survives::Yes, "{states}");
            assert!(!markers.detail.contains("known to keep"), "{states}");
        }
    }
}

#[tokio::test]
async fn the_forecasts_know_the_replicas_of_a_master_that_refuses_writes() {
    let fleet = Fleet::start(3).await;
    let replica = Server::start().await;
    replica.follow(&fleet[0]).await;
    let redlock = fleet.client().await;
    fleet[0].run("CONFIG SET min-replicas-to-write 2").await;
    let forecast = redlock.masters().await.forecast(Incident::PlannedFailover);
    assert!(!forecast.detail.contains("no master shows"), "{forecast:?}");
}

#[tokio::test]
async fn the_outcome_of_a_restart_is_unknown_without_an_uptime() {
    let server = Server::start().await;
    server.run("ACL SETUSER default -info").await;
    let redlock = client::cold(Redlock::builder().masters([server.url()]));
    let states = redlock.masters().await;
    let forecast = states.forecast(redquorum::Incident::Restart);
    assert_eq!(forecast.survives, redquorum::Survives::Unknown, "{states}");
    assert!(forecast.detail.contains("uptime"), "{states}");
}

#[tokio::test]
async fn two_sentinels_are_too_few_to_survive_a_crash() {
    let group = Watched::start(2).await;
    let builder =
        Redlock::builder().sentinel(format!("redis://{GROUP}"), [group.sentinels[0].url()]);
    let states = cold(patient(builder)).masters().await;
    let crash = states.forecast(Incident::Crash);
    assert_eq!(crash.survives, Survives::No);
    assert!(crash.detail.contains("run three"), "{crash:?}");
}

#[tokio::test]
async fn the_forecast_of_a_crash_names_the_sentinels_timeout_although_no_replica_is_announced() {
    let group = Watched::with_hidden_replica().await;
    let sentinels = group.sentinels.iter().map(Server::url);
    let builder = Redlock::builder().sentinel(format!("redis://{GROUP}"), sentinels);
    let states = cold(patient(builder)).masters().await;
    let crash = states.forecast(Incident::Crash);
    assert!(
        crash.detail.contains("down-after-milliseconds"),
        "{crash:?}"
    );
}
