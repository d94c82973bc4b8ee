//! Warnings about servers and settings with which a restart or a failover may give a lock two holders.

use redquorum::Redlock;

use crate::quarantine::incomplete_info::imitated;
use crate::support::client::{self, cold, until_healthy, until_warned};
use crate::support::fleet::Fleet;
use crate::support::imitation::Imitation;
use crate::support::server::Server;
use crate::support::shards::Shards;

const OLD_REDIS: &str = "Before Redis 6.2.7, min-replicas-to-write does not prevent that";

/// Sets `min-replicas-to-write`, which must end the warning exactly if it stops the server's scripts.
async fn require_replicas(redlock: &Redlock, primary: &Server, replicas: u32) {
    primary.run("CONFIG SET min-replicas-to-write 99").await;
    let write = "EVAL return(type(redis.pcall('del','a'))) 0";
    let stops_scripts = primary.ask::<String>(write).await == "table";
    let set = format!("CONFIG SET min-replicas-to-write {replicas}");
    primary.run(&set).await;
    if stops_scripts {
        until_healthy(redlock).await;
    } else {
        until_warned(redlock, OLD_REDIS).await;
    }
}

#[tokio::test]
async fn an_old_primary_that_nothing_would_stop_is_a_warning() {
    let shards = Shards::start(1, 0).await;
    let server = Server::start().await;
    let replica = Server::start().await;
    replica.follow(&server).await;
    let _shard_replica = shards.add_replica(&shards.nodes[0]).await;
    for (primary, builder) in [
        (&server, server.builder()),
        (
            &shards.nodes[0],
            support::builder().cluster(shards.urls(), 1),
        ),
    ] {
        let redlock = cold(builder);
        until_warned(&redlock, "two holders").await;
        require_replicas(&redlock, primary, 1).await;
    }
}

#[tokio::test]
async fn min_replicas_to_write_must_be_too_high_for_two_primaries() {
    let server = Server::start_with(&["--min-replicas-to-write", "1"]).await;
    let port = server.addr().port().to_string();
    let _replicas = Fleet::start_with(3, &["--replicaof", "127.0.0.1", &port]).await;
    let redlock = cold(server.builder());
    until_warned(&redlock, " to 2").await;
    require_replicas(&redlock, &server, 2).await;
}

#[tokio::test]
async fn max_pause_is_warned_of_at_an_address_with_replicas() {
    let primary = Server::start().await;
    let replica = Server::start().await;
    let builder = || Redlock::builder().masters([primary.url()]);
    let limited = || builder().max_pause(std::time::Duration::from_secs(3));
    let warns = async |builder| {
        let warnings = client::cold(builder).masters().await.warnings();
        warnings.concat().contains("SENTINEL FAILOVER")
    };
    assert!(!warns(limited()).await);
    replica.follow(&primary).await;
    assert!(warns(limited()).await);
    assert!(!warns(builder()).await);
}

#[tokio::test]
async fn missing_guarantees_are_reported() {
    let server = Server::start().await;
    for (imitation, warning) in [
        (Imitation::DRAGONFLY, "run it without failover"),
        (Imitation::GARNET, "run it without failover"),
        (
            Imitation::zeros(&["run_id", "master_replid"]),
            "can't be identified",
        ),
    ] {
        let url = imitated(&server, imitation).await;
        let builder = support::builder().accept_risk(redquorum::Risk::Atomicity);
        until_warned(&cold(builder.masters([url])), warning).await;
    }
}
