//! `max_pause`: the permissions that it needs, and where it has a warning.

use std::time::Instant;

use futures::future::join_all;
use redquorum::Redlock;

use crate::quarantine::{SHORT, assert_pauses, is_quarantined, limited_user, long_quarantine};
use crate::support::client::{self, cold, until_health};
use crate::support::server::Server;

#[tokio::test]
async fn s13_a_limited_pause_needs_no_optional_command() {
    let check = async |rules| {
        let server = Server::start().await;
        let url = limited_user(&server, rules).await;
        let began = Instant::now();
        assert_pauses(&cold(long_quarantine([url]).max_pause(SHORT)), began).await;
    };
    join_all(["", "-info -time", "-pttl"].map(check)).await;
}

/// Nothing else shows that holders can write.
#[tokio::test]
async fn s13_the_pause_is_not_limited_while_the_acl_forbids_its_marks() {
    let server = Server::start().await;
    let url = limited_user(&server, "resetkeys ~next").await;
    let redlock = cold(long_quarantine([url]).max_pause(SHORT));
    let error = redlock.lock("next").await.unwrap_err();
    assert!(
        is_quarantined(error.report().unwrap().first_fault()),
        "{error}"
    );
    let allowed = Instant::now();
    server.run("ACL SETUSER limited ~*").await;
    until_health(&redlock, |states| states.voting() == 1).await;
    assert!(allowed.elapsed() >= SHORT);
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
