//! Servers that take no scripts, but have commands of their own that compare and delete.

use redquorum::{ExtendError, LockError, Redlock};

use crate::health::SECOND;
use crate::support;
use crate::support::client::{cold, patient};
use crate::support::server::Server;
use crate::support::wait::LONG_TTL;

/// A server with a user who may do this.
async fn server_allowing(commands: &str) -> (Server, Redlock) {
    let server = Server::start().await;
    let user = format!("ACL SETUSER few on >password ~* -@all {commands}");
    server.run(&user).await;
    let url = format!("redis://few:password@{}", server.addr());
    let builder = support::builder().masters([url]);
    (server, cold(patient(builder).ttl(LONG_TTL)))
}

#[tokio::test]
#[ignore = "needs Valkey 9: scripts/test-servers"]
async fn who_may_set_get_and_compare_takes_extends_and_releases_locks() {
    let (server, redlock) = server_allowing("+set +get +del +delifeq").await;
    let lock = redlock.lock("a").await.unwrap();
    let ticket = lock.detach(LONG_TTL).await.unwrap();
    let lock = redlock.resume(&ticket).await.unwrap();
    redlock.resume(&ticket).await.unwrap_err();
    redlock.lock("a").try_once().await.unwrap_err();
    assert!(lock.extend(LONG_TTL / 4).await.unwrap() < LONG_TTL / 4);
    let left = server.ask::<u32>("TTL a").await * SECOND;
    assert!(left > LONG_TTL / 2, "the key was shortened to {left:?}");
    let refused = lock.extend(2 * LONG_TTL).await.unwrap_err();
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
    server.run("SET a other").await;
    assert!(matches!(
        lock.extend(LONG_TTL / 4).await,
        Err(ExtendError::Lost { .. })
    ));
    drop(lock);
    redlock.settled().await;
    assert_eq!(server.get("a").await.as_deref(), Some(&b"other"[..]));
}

#[tokio::test]
async fn a_server_on_which_no_lock_could_be_released_has_no_vote() {
    let (server, redlock) = server_allowing("+set +get +del").await;
    let refused = redlock.lock("a").try_once().await.unwrap_err();
    assert!(matches!(refused, LockError::NoQuorum { .. }), "{refused}");
    assert!(
        refused.to_string().contains("neither EVAL nor DELIFEQ"),
        "{refused}"
    );
    assert!(server.keys().await.is_empty());
}
