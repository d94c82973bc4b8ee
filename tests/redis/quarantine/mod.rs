//! Masters that may have lost locks. These tests show what age a client finds for a real server.
//! The exact times that follow from an age are in `memory/quarantine`.

mod appendfsync_always;
pub mod incomplete_info;
mod promoted_replicas;
mod reclaim;
mod replaced;
mod restarts;
mod ttl_margin;

use std::time::{Duration, Instant};

use redquorum::{Builder, Fault, MasterState, Redlock, Wait};
use tokio::time::sleep;

use crate::support::client::{cold, patient, state, until_health};
use crate::support::server::Server;
use crate::support::time::SECOND;
use crate::support::wait::{LIMIT, eventually, finished, until_some};
use crate::support::{self, inspect};

/// A quarantine that a test can wait for.
pub const SHORT: Duration = SECOND;

/// A quarantine that outlasts the test, but is over for a server after `mark_data`.
const LONG: Duration = Duration::from_secs(600);

/// What a promotion at a fixed address adds to the quarantine.
const OVERLAP: Duration = Duration::from_secs(15);

pub fn short_quarantine(urls: impl IntoIterator<Item = impl AsRef<str>>) -> Builder {
    let builder = Redlock::builder().masters(urls);
    support::pin_timeout(builder.ttl(SHORT).wait(Wait::Forever))
}

pub fn long_quarantine(urls: impl IntoIterator<Item = impl AsRef<str>>) -> Builder {
    patient(Redlock::builder().masters(urls).ttl(LONG))
}

/// Waits until the server's uptime, less its rounding, covers a [`SHORT`] quarantine.
pub async fn grow_up(server: &Server) {
    eventually("it has grown up", async || {
        sleep(SECOND / 10).await;
        let uptime = server.info("server", "uptime_in_seconds").await;
        uptime.unwrap().parse::<u64>().unwrap() > SHORT.as_secs()
    })
    .await;
}

/// A server that has grown up, and was a replica until just now.
async fn promoted_replica(args: &[&str]) -> Server {
    let primary = Server::start_with(args).await;
    let server = Server::start_with(args).await;
    server.follow(&primary).await;
    grow_up(&server).await;
    server.run("REPLICAOF NO ONE").await;
    server
}

/// The URL of a user who may do everything, except as these rules say.
pub async fn limited_user(server: &Server, rules: &str) -> String {
    let user = format!("ACL SETUSER limited on >password ~* +@all {rules}");
    server.run(&user).await;
    format!("redis://limited:password@{}", server.addr())
}

pub fn is_quarantined(fault: Option<&Fault>) -> bool {
    matches!(fault, Some(Fault::Quarantined { .. }))
}

/// The next report in which the first master either votes or is in quarantine.
async fn verdict(redlock: &Redlock) -> MasterState {
    let judged = until_some(LIMIT, async || {
        let state = state(redlock, 0).await;
        if state.votes() || is_quarantined(state.fault.as_ref()) {
            return Some(state);
        }
        sleep(SECOND / 20).await;
        None
    });
    judged.await.expect("it votes or is in quarantine")
}

async fn age(redlock: &Redlock) -> Duration {
    verdict(redlock).await.age.unwrap()
}

async fn until_aged(redlock: &Redlock, age: Duration) {
    until_health(redlock, |states| states.masters()[0].age >= Some(age)).await;
}

/// Asserts that the client gets a lock, but not within a [`SHORT`] quarantine of the change.
pub async fn assert_pauses(redlock: &Redlock, changed: Instant) {
    let _lock = finished(redlock.lock("next")).await.unwrap();
    let pause = changed.elapsed();
    assert!(pause >= SHORT, "granted after {pause:?}");
}

/// Asserts that the first master has no vote for a [`LONG`] quarantine and the overlap, which
/// began no earlier than `since`.
pub async fn assert_promoted(redlock: &Redlock, since: Instant) {
    let state = verdict(redlock).await;
    let Some(Fault::Quarantined { remaining }) = state.fault else {
        panic!("{state:?}");
    };
    let age = state.age.unwrap();
    assert!(age <= since.elapsed(), "{state:?}");
    assert_eq!(age + remaining, LONG + OVERLAP);
}

/// Asserts that the first client to see a promoted server starts the quarantine for later ones too.
async fn assert_promotion_is_marked(url: String) {
    let seen = Instant::now();
    let first = cold(long_quarantine([&url]));
    assert_promoted(&first, seen).await;
    until_aged(&first, 2 * SECOND).await;
    let second = cold(long_quarantine([&url]));
    // A second is lost to rounding.
    assert!(age(&second).await >= SECOND);
    assert_promoted(&second, seen).await;
}
