//! The health report. A master is healthy only if a lock can be acquired and kept there.

mod forecasts;
mod warnings;

use std::sync::Arc;
use std::time::Duration;

use redquorum::Fault;
use redquorum::simulation::{Connecting, Connector};

use crate::support::client::{
    self, cold, connect, patient, state, until_all_vote, until_health, until_unhealthy,
};
use crate::support::fleet::Fleet;
use crate::support::proxy::Proxy;
use crate::support::server::Server;

#[tokio::test]
async fn the_state_of_the_masters_is_known_from_the_start() {
    let mut fleet = Fleet::start(3).await;
    fleet[2].kill();
    let states = cold(patient(fleet.builder())).masters().await;
    for master in &states.masters()[..2] {
        assert!(master.votes() && master.connected, "{states}");
        assert!(master.latency.is_some() && master.age.is_some(), "{states}");
        assert_eq!(master.last_error, None);
    }
    let dead = &states.masters()[2];
    assert!(!dead.votes() && !dead.connected, "{states}");
    assert_eq!(dead.latency, None);
    assert!(dead.last_error.as_ref().unwrap().contains("refused"));
    assert_eq!((states.voting(), states.needed()), (2, 2));
    assert_eq!(states.to_string().lines().count(), 15, "{states}");
}

#[tokio::test]
async fn a_master_that_hangs_is_found_out_by_the_question_itself() {
    let mut fleet = Fleet::start(1).await;
    let redlock = fleet.client().await;
    fleet[0].stop();
    let fault = state(&redlock, 0).await.fault;
    assert_matches!(fault, Some(Fault::TimedOut { .. }));
    until_health(&redlock, |states| {
        matches!(states.masters()[0].fault, Some(Fault::Silent { .. }))
    })
    .await;
    let hung = state(&fleet.cold_client(), 0).await;
    assert!(!hung.votes() && !hung.connected, "{hung:?}");
    let error = hung.last_error.unwrap();
    let is_timeout = error.contains("within") || error.contains("timed out");
    assert!(is_timeout, "{error}");
}

#[tokio::test]
async fn a_server_that_refuses_writes_is_reported_with_cause_and_remedy() {
    let server = Server::start().await;
    // A snapshot can't be renamed onto a directory.
    std::fs::create_dir(server.dir().join("dump.rdb")).unwrap();
    let builder = server.builder();
    let running = connect(builder.clone()).await;
    server.run("BGSAVE").await;
    for (damage, repair, words) in [
        (
            "CONFIG SET maxmemory 1",
            "CONFIG SET maxmemory 0",
            ["OOM", "raise maxmemory"],
        ),
        (
            "CONFIG SET min-replicas-to-write 1",
            "CONFIG SET min-replicas-to-write 0",
            ["NOREPLICAS", "bring back"],
        ),
        (
            "ACL SETUSER default -set",
            "ACL SETUSER default +set",
            ["NOPERM", "'set'"],
        ),
        (
            "CONFIG SET save 3600_1",
            "CONFIG SET stop-writes-on-bgsave-error no",
            ["MISCONF", "fix the disk"],
        ),
    ] {
        server.run(damage).await;
        let both = [running.clone(), cold(builder.clone())];
        for redlock in &both {
            until_unhealthy(redlock, &words).await;
            redlock.lock(words[0]).try_once().await.unwrap_err();
        }
        server.run(repair).await;
        for redlock in &both {
            until_all_vote(redlock).await;
        }
    }
    assert!(
        server.keys().await.is_empty(),
        "a health check writes nothing"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_connection_that_extends_locks_is_checked_too() {
    let server = Server::start_with(&["--requirepass", "old"]).await;
    let redlock = cold(server.builder());
    // A lock that is extended could open that connection before the password changes.
    let expiring = redlock.lock("a").ttl(Duration::from_secs(10));
    expiring.await.unwrap().release().await.unwrap();
    server.run("CONFIG SET requirepass new").await;
    until_unhealthy(&redlock, &["WRONGPASS"]).await;
}

#[tokio::test]
async fn tolerance_counts_the_servers_that_may_still_fail() {
    let mut fleet = Fleet::start(5).await;
    let redlock = fleet.client().await;
    for (down, tolerance) in [Some(2), Some(1), Some(0), None].into_iter().enumerate() {
        until_health(&redlock, |states| {
            (states.voting(), states.tolerance()) == (5 - down, tolerance)
        })
        .await;
        fleet[down].kill();
    }
}

/// As a bug in a library below would.
struct Panicking;

impl Connector for Panicking {
    fn connect(&self, _address: &str) -> Connecting {
        panic!("a test has this task panic");
    }
}

#[tokio::test]
async fn a_task_that_panics_is_named_as_the_cause() {
    let connector: Arc<dyn Connector> = Arc::new(Panicking);
    let redlock = support::builder().simulated_masters(["redis://a"], &connector);
    let masters = client::cold(redlock).masters().await;
    assert_contains!(masters, "panic");
}

#[tokio::test]
async fn what_a_server_says_is_shown_in_one_short_line() {
    let server = Server::start().await;
    let proxy = Proxy::in_front_of(server.addr()).await;
    let words = format!("DENIED one\r\ntwo \x1b[31m{}", "x".repeat(70_000));
    let error = format!("!{}\r\n{words}\r\n", words.len());
    proxy.replace_reply_to("HELLO", error.as_bytes());
    let redlock = client::cold(proxy.builder());
    let masters = redlock.masters().await;
    let said = masters.masters()[0].last_error.as_deref();
    assert!(
        said.unwrap().starts_with("DENIED one  two  [31mxxx"),
        "{said:?}"
    );
    let table = masters.to_string();
    assert_eq!(table.lines().count(), 3, "{table}");
    assert!(table.len() < 2_000, "{table}");
}
