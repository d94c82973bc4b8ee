//! `examples/textbook.rs` on five masters that have just started, as those of the README have.

use redquorum::Redlock;

use crate::program::{Log, Program, example};
use crate::support::client;
use crate::support::fleet::Fleet;
use crate::support::wait::{LONG_TTL, eventually};

/// The README's program takes the same lock.
pub(crate) const KEY: &str = "lock:stock:42";
const UPDATED: &str = "the stock is updated";

async fn run(fleet: &Fleet, status: i32) -> Log {
    let log = Log::new();
    let mut command = example("textbook");
    command.env("REDQUORUM_MASTERS", fleet.urls().join(","));
    let exit = Program::start(&mut command, &log).exit().await;
    assert_eq!(exit.code(), Some(status));
    log
}

async fn number_after(words: &str, log: &Log) -> u64 {
    let line = log.line_with(words).await.replace(words, "");
    line.split(' ').next().unwrap().parse().unwrap()
}

async fn assert_works(fleet: &Fleet) {
    let log = run(fleet, 0).await;
    assert!(log.lines().ends_with(&[UPDATED.into(), "released".into()]));
    assert!((3..=5).contains(&number_after("granted by ", &log).await));
    assert!((500..10_000 - 102).contains(&number_after("valid for ", &log).await));
}

#[tokio::test]
async fn it_takes_a_free_lock_and_skips_a_busy_one_after_ten_attempts() {
    let fleet = Fleet::start(5).await;
    assert_works(&fleet).await;
    assert!(fleet.get(KEY).await.iter().flatten().count() < 3);

    let observer = client::cold(Redlock::builder().masters(fleet.urls()));
    eventually("all vote", async || observer.masters().await.voting() == 5).await;
    fleet.assert_free(KEY).await;
    let _held = fleet
        .hold(fleet.client().await.lock(KEY).ttl(LONG_TTL))
        .await;
    for server in fleet.iter() {
        server.run("CONFIG SET slowlog-log-slower-than 0").await;
        server.run("CONFIG SET slowlog-max-len 10000").await;
    }
    let log = run(&fleet, 0).await;
    assert_eq!(log.count("skipped: \"stock:42\" is held"), 1);
    assert_eq!(log.count(UPDATED), 0);
    let mut sets = 0;
    for server in fleet.iter() {
        // `connect` sends a `SET` too, but without `NX`.
        let commands: redis::Value = server.ask("SLOWLOG GET 10000").await;
        sets += format!("{commands:?}").matches("\"NX\"").count();
    }
    // Each attempt reaches at least a quorum.
    assert!((30..=50).contains(&sets), "{sets}");
}

#[tokio::test]
async fn two_masters_may_be_down_or_stopped_but_not_three() {
    let fail = async |are_killed: bool| {
        let mut fleet = Fleet::start(5).await;
        for victim in 0..3 {
            if victim == 2 {
                assert_works(&fleet).await;
            }
            if are_killed {
                fleet[victim].kill();
            } else {
                fleet[victim].stop();
            }
        }
        let log = run(&fleet, 1).await;
        let error = log.line_with("Error: can't get locks").await;
        assert_contains!(error, "3 of 5 masters are needed");
        assert_eq!(log.count(UPDATED), 0);
    };
    tokio::join!(fail(true), fail(false));
}
