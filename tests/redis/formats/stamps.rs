//! A stored stamp ends the quarantine of a server that is new by all other signs.

use std::time::Duration;

use redquorum::Builder;

use super::sample::scenes;
use super::{CACHE, STOCK};
use crate::quarantine::long_quarantine;
use crate::support::client::{cold, until_all_vote};
use crate::support::server::{DURABLE, Server};

const HOUR: Duration = Duration::from_secs(3_600);

async fn promoted_replica(arguments: &[&str]) -> Server {
    let (primary, server) = tokio::join!(Server::start(), Server::start_with(arguments));
    server.follow(&primary).await;
    server.run("REPLICAOF NO ONE").await;
    server
}

/// Each format has its turn on one server. A client that finds no stamp there stays in quarantine.
async fn each_ends_the_quarantine(
    (name, first_format, keys): (&str, usize, &str),
    server: &Server,
    builder: Builder,
) {
    let refused = cold(builder.clone()).lock(STOCK).try_once().await;
    assert_contains!(refused.unwrap_err(), "quarantine");
    for scene in scenes(name, first_format) {
        // A flush would start a quarantine.
        let stored: Vec<String> = server.ask("KEYS *").await;
        server.run(&format!("DEL {}", stored.join(" "))).await;
        scene.load_some(server, keys, HOUR).await;
        until_all_vote(&cold(builder.clone())).await;
    }
}

#[tokio::test]
async fn s13_a_promoted_server_is_as_old_as_its_stored_stamp() {
    let server = promoted_replica(&[]).await;
    let builder = long_quarantine([server.url()]);
    each_ends_the_quarantine(("promoted server", 2, ""), &server, builder).await;
}

#[tokio::test]
async fn s13_a_durable_server_is_as_old_as_its_stored_stamp() {
    let server = Server::start_with(DURABLE).await;
    let builder = long_quarantine([server.url()]);
    each_ends_the_quarantine(("durable server", 2, ""), &server, builder).await;
}

#[tokio::test]
async fn s27_a_stored_proof_of_a_switchover_ends_the_quarantine() {
    let server = promoted_replica(&[]).await;
    let builder = long_quarantine([server.url()]);
    each_ends_the_quarantine(("switchover", 5, "{switchover-"), &server, builder).await;
}

#[tokio::test]
async fn s24_a_pause_whose_end_is_stored_is_over() {
    for (scene, arguments) in [
        (("ended pause", 6, ""), &[][..]),
        (("ended pause on a cache", 9, ""), &CACHE),
    ] {
        let server = promoted_replica(arguments).await;
        let builder = long_quarantine([server.url()]).ttl(2 * HOUR);
        each_ends_the_quarantine(scene, &server, builder.max_pause(HOUR / 2)).await;
    }
}
