//! Servers that take no scripts, but have commands of their own that compare and delete.

use crate::support;

use std::time::Duration;

use redquorum::{ExtendError, LockError, Redlock};
use support::inspect;
use support::server::Server;

const SECOND: Duration = Duration::from_secs(1);

/// A server with a user who may do this.
async fn server_allowing(commands: &[&str]) -> (Server, Redlock) {
    let server = Server::start().await;
    let mut acl = redis::cmd("ACL");
    acl.arg("SETUSER")
        .arg("few")
        .arg(&["on", ">password", "~*", "-@all"])
        .arg(commands);
    let _: () = inspect::ask(&server.url(), &acl).await;
    let url = format!("redis://few:password@{}", server.addr());
    let builder = support::builder().masters([url]);
    (server, builder.build().unwrap())
}

#[tokio::test]
#[ignore = "needs Valkey 9: scripts/test-servers"]
async fn who_may_set_get_and_compare_takes_extends_and_releases_locks() {
    let (server, redlock) = server_allowing(&["+set", "+get", "+del", "+delifeq"]).await;
    let lock = redlock.lock("a").await.unwrap();
    let ticket = lock.detach(10 * SECOND).await.unwrap();
    let lock = redlock.resume(&ticket).await.unwrap();
    redlock.resume(&ticket).await.unwrap_err();
    redlock.lock("a").try_once().await.unwrap_err();
    assert!(lock.extend(5 * SECOND).await.unwrap() < 5 * SECOND);
    let left: u64 = inspect::ask(&server.url(), redis::cmd("PTTL").arg("a")).await;
    assert!(left > 9_000, "an extension never shortens a key: {left} ms");
    let refused = lock.extend(60 * SECOND).await.unwrap_err();
    let ExtendError::Unknown { report, .. } = &refused else {
        panic!("{refused}");
    };
    assert!(
        report.to_string().contains("more than its first TTL"),
        "{refused}"
    );
    assert_eq!(lock.release().await.unwrap().removed, 1);
    assert_eq!(server.get("a").await, None);

    let lock = redlock.lock("a").await.unwrap();
    server.wipe().await;
    let _: () = inspect::ask(&server.url(), redis::cmd("SET").arg("a").arg("other")).await;
    assert!(matches!(
        lock.extend(5 * SECOND).await,
        Err(ExtendError::Lost { .. })
    ));
    drop(lock);
    redlock.settled().await;
    assert_eq!(server.get("a").await.as_deref(), Some(&b"other"[..]));
}

#[tokio::test]
async fn a_server_on_which_no_lock_could_be_released_has_no_vote() {
    let (server, redlock) = server_allowing(&["+set", "+get", "+del"]).await;
    let refused = redlock.lock("a").try_once().await.unwrap_err();
    assert!(matches!(refused, LockError::NoQuorum { .. }), "{refused}");
    assert!(
        refused.to_string().contains("neither EVAL nor DELIFEQ"),
        "{refused}"
    );
    assert!(server.keys().await.is_empty());
}
