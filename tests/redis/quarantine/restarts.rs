//! A master that came up lately, and may have forgotten its locks, has no vote (S13).

use futures::future::join_all;
use redquorum::LockError;

use super::*;
use crate::support::client::{connect, until_voting};
use crate::support::fleet::Fleet;
use crate::support::proxy::Proxy;
use crate::support::server::DURABLE;

pub(super) const EVERYSEC: &[&str] = &["--appendonly", "yes", "--appendfsync", "everysec"];

/// Without RESP3, the loss of an idle connection shows only at the next command.
const RESP2: &[&str] = &["--rename-command", "HELLO", ""];

#[tokio::test]
async fn s13_a_restarted_master_grants_nothing_until_the_locks_that_it_forgot_have_expired() {
    let restart = async |args| {
        let mut server = Server::start_with(args).await;
        let running = connect(short_quarantine([server.url()])).await;
        server.kill();
        let killed = Instant::now();
        server.restart().await;
        let new = cold(short_quarantine([server.url()]));
        tokio::join!(assert_pauses(&running, killed), assert_pauses(&new, killed));
    };
    join_all([&[], EVERYSEC, RESP2].map(restart)).await;
}

#[tokio::test]
async fn s13_a_wait_that_ends_before_the_quarantine_of_a_single_master_is_refused_at_once() {
    let server = Server::start().await;
    let request = cold(long_quarantine([server.url()])).lock("a");
    let refused = finished(request.wait(LONG / 2)).await.unwrap_err();
    assert_matches!(refused, LockError::NoQuorum { .. });
    let fault = refused.report().unwrap().first_fault();
    assert!(is_quarantined(fault), "{refused}");
    let message = refused.to_string();
    assert_contains!(message, "of 10 min keeps the server in quarantine");
}

/// Three masters, of which the last is in quarantine.
pub(super) async fn one_in_quarantine() -> (Fleet, Redlock) {
    let fleet = Fleet::start_with(3, DURABLE).await;
    fleet[0].mark_data("").await;
    fleet[1].mark_data("").await;
    let redlock = cold(long_quarantine(fleet.urls()));
    until_voting(&redlock, 2).await;
    assert!(is_quarantined(state(&redlock, 2).await.fault.as_ref()));
    (fleet, redlock)
}

#[tokio::test]
async fn s13_a_lock_that_is_free_in_quarantine_wakes_nobody() {
    let (fleet, redlock) = one_in_quarantine().await;
    fleet[0].run("SET a other EX 3600").await;
    let refused = redlock.lock("a").wait(SECOND).await.unwrap_err();
    let LockError::WaitedTooLong { last, attempts, .. } = refused else {
        panic!("{refused}");
    };
    assert!(matches!(*last, LockError::Taken { .. }), "{last}");
    assert!(attempts < 8, "{attempts}");
}

#[tokio::test]
async fn s13_a_new_connection_to_the_same_process_does_not_begin_anew() {
    let server = Server::start().await;
    let proxy = Proxy::in_front_of(server.addr()).await;
    let redlock = cold(long_quarantine([proxy.url()]));
    until_aged(&redlock, SECOND / 2).await;
    let before = age(&redlock).await;
    let connections = proxy.connections();
    proxy.reset();
    let is_back = async || proxy.connections() > connections;
    eventually("it is connected again", is_back).await;
    assert!(age(&redlock).await > before);
}
