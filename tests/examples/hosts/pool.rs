//! A service with deadpool-redis and `SET NX`, before and after its port to `stoppable.rs`.

mod service;
mod timed;

use self::service::{Holder, Service};
use crate::support::inspect;
use crate::support::server::{DURABLE, Server};

/// Replaces three processes one by one with each of the later modes.
async fn roll_out(server: &Server, modes: &[&str]) {
    let url = format!("{}/3", server.url());
    // The server of a running service is out of its quarantine.
    // A new client may take it for up to a second younger than it is, hence the further imports.
    let first = Service::start("ported", &url, "other");
    first.more(20, "imported").await;
    first.terminate().await;

    let start = |mode| Service::start(mode, &url, "news");
    let mut services = Vec::from([modes[0]; 3].map(start));
    let mut imports = 0;
    for mode in &modes[1..] {
        for _ in 0..services.len() {
            services.push(start(mode));
            all_import_and_skip(&services).await;
            imports += services.remove(0).stop().await;
        }
    }
    for service in services {
        imports += service.stop().await;
    }
    let counted: usize = inspect::ask(&url, redis::cmd("GET").arg("imports:news")).await;
    assert_eq!(counted, imports, "imports have overlapped");
}

async fn all_import_and_skip(services: &[Service]) {
    let waits = services
        .iter()
        .flat_map(|service| [service.more(5, "imported"), service.more(5, "skipped")]);
    futures::future::join_all(waits).await;
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn the_rollout_has_no_overlap() {
    roll_out(&Server::start().await, &["old", "ported"]).await;
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn a_rollout_that_adds_and_removes_max_ttl_has_no_overlap() {
    // Only such a server can be made to look older than 15 minutes.
    let server = Server::start_with(DURABLE).await;
    server.mark_data("").await;
    server.run("MOVE {data}:since 3").await;
    roll_out(&server, &["old", "max-ttl", "ported"]).await;
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn after_a_restart_only_max_ttl_protects_an_old_holder() {
    let mut server = Server::start().await;
    let url = server.url();
    let _holder = Holder::start("old", &url, "news").await;
    server.restart().await;
    let careful = Service::start("max-ttl", &url, "news");
    for mode in ["ported", "old"] {
        let rival = Service::start(mode, &url, "news");
        rival.has("imported").await;
        rival.terminate().await;
    }
    careful.more(20, "quarantine").await;
    assert_eq!(careful.count("importing"), 0);
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn a_server_that_flushes_protects_holders_in_both_directions() {
    for [holding, rival] in [["old", "ported"], ["ported", "old"]] {
        let mut server = Server::start_with(DURABLE).await;
        server.mark_data("").await;
        let holder = Holder::start(holding, &server.url(), "news").await;
        server.restart().await;
        let rival = Service::start(rival, &server.url(), "news");
        rival.more(5, "skipped").await;
        assert_eq!(rival.count("importing"), 0);
        holder.finish().await;
        rival.has("imported").await;
    }
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn in_development_the_first_attempt_gets_the_lock() {
    let server = Server::start().await;
    let service = Service::start("development", &server.url(), "news");
    service.has("imported").await;
    service.stop().await;
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn a_holder_keeps_its_lock_through_flushdb() {
    let server = Server::start().await;
    let holder = Holder::start("ported", &server.url(), "news").await;
    server.run("FLUSHDB").await;
    let rival = Service::start("ported", &server.url(), "news");
    rival.more(5, "skipped").await;
    assert_eq!(rival.count("importing"), 0);
    assert_eq!(holder.service.count("was lost"), 0);
    holder.finish().await;
    rival.has("imported").await;
}

#[test]
#[ignore = "make test-hosts"]
fn without_a_feature_from_env_reads_durations_and_refuses_the_config_file() {
    let config = tempfile::NamedTempFile::new().unwrap();
    let run = |name: &str, value: &str| {
        let mut program = super::host("from_env");
        program.env_clear().env(name, value);
        program.env("REDQUORUM_MASTERS", "redis://127.0.0.1:1");
        program.output().unwrap()
    };
    let error = |name, value| String::from_utf8(run(name, value).stderr).unwrap();
    for name in [
        "REDQUORUM_MAX_PAUSE",
        "REDQUORUM_MAX_TTL",
        "REDQUORUM_TTL",
        "REDQUORUM_WAIT",
    ] {
        assert_eq!(run(name, "30s").stdout, b"127.0.0.1:1\n");
        assert_contains!(error(name, "30"), &format!("{name}: expected a duration"));
    }
    assert_eq!(run("REDQUORUM_CONFIG", "").stdout, b"127.0.0.1:1\n");
    let error = error("REDQUORUM_CONFIG", config.path().to_str().unwrap());
    assert_contains!(error, "REDQUORUM_CONFIG");
    assert_contains!(error, "feature `config`");
}
