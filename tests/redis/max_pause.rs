//! The permissions that `max_pause` needs.

use std::time::{Duration, Instant};

use futures::future::join_all;
use redquorum::{Redlock, Risk};

use crate::quarantine::{SHORT, assert_pauses, is_quarantined, limited_user, long_quarantine};
use crate::support::client::{cold, patient, until_health};
use crate::support::server::Server;
use crate::support::wait::LONG_TTL;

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
async fn it_names_an_acl_under_which_max_pause_has_no_effect() {
    let server = Server::start().await;
    server
        .run("ACL SETUSER app on >secret ~app:* &* +@all")
        .await;
    let builder = Redlock::builder().masters([format!("redis://app:secret@{}", server.addr())]);
    let builder = patient(builder)
        .ttl(LONG_TTL)
        .max_pause(Duration::from_millis(100));
    let error = builder.clone().connect().await.unwrap_err().to_string();
    assert_contains!(error, "{*}:since");
    server.run("ACL SETUSER app ~{*}:since").await;
    let redlock = builder.connect().await.unwrap();
    drop(redlock.lock("app:job").try_once().await.unwrap());
}

/// The server is older than the builder's TTL, so only a request with a longer one would notice.
#[tokio::test]
async fn connect_refuses_such_an_acl_even_after_the_quarantine() {
    let server = Server::start().await;
    let url = limited_user(&server, "resetkeys ~app:*").await;
    let builder = patient(Redlock::builder().masters([url]));
    let builder = builder.max_pause(SHORT).ttl(SHORT);
    let accepting = builder.clone().accept_risk(Risk::Permissions);
    accepting.connect().await.unwrap();
    let error = builder.clone().connect().await.unwrap_err();
    assert!(error.is_permanent(), "{error}");
    assert_contains!(error, "~{*}:since");
    server.run("ACL SETUSER limited ~{*}:since").await;
    builder.connect().await.unwrap();
}
