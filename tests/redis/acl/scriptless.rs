//! Servers that take no scripts, but have commands of their own that compare and delete.

use redquorum::{ExtendError, LockError, Redlock, Wait};

use super::redlock;
use crate::support::client::{cold, connect, patient, until_all_vote};
use crate::support::imitation::Imitation;
use crate::support::kind::Kind;
use crate::support::server::Server;
use crate::support::time::SECOND;
use crate::support::wait::{LONG_TTL, finished};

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
    assert_matches!(
        lock.extend(LONG_TTL / 4).await,
        Err(ExtendError::Lost { .. })
    );
    drop(lock);
    redlock.settled().await;
    assert_eq!(server.get("a").await.as_deref(), Some(&b"other"[..]));
}

#[tokio::test]
async fn a_server_on_which_no_lock_could_be_released_has_no_vote() {
    let (server, redlock) = server_allowing("+set +get +del").await;
    let refused = redlock.lock("a").try_once().await.unwrap_err();
    assert_matches!(refused, LockError::NoQuorum { .. });
    assert_contains!(refused, "neither EVAL nor DELIFEQ");
    assert!(server.keys().await.is_empty());
}

fn is_script(words: &[&[u8]]) -> bool {
    words[0] == b"EVAL"
}

#[tokio::test]
async fn a_refusal_of_scripts_is_quoted_and_permanent_whatever_its_words() {
    let as_unknown = Imitation::rewriting(|words| is_script(words).then(|| redis::cmd("NOSUCH")));
    let as_malformed = Imitation::rewriting(|words| is_script(words).then(|| redis::cmd("GET")));
    for (imitation, said) in [
        (as_unknown, "unknown command"),
        (as_malformed, "wrong number of arguments"),
    ] {
        let server = Server::start().await;
        server
            .run("ACL SETUSER default -@all +set +get +del +hello")
            .await;
        let url = format!("redis://{}", imitation.in_front_of(server.addr()).await);
        let connecting = crate::support::builder().masters([url]).connect();
        let refused = connecting.await.unwrap_err();
        let text = refused.to_string();
        assert!(
            refused.is_permanent() && text.contains(said) && !text.contains("NOPERM"),
            "{text}"
        );
    }
}

#[tokio::test]
#[ignore = "needs Valkey 9.1: scripts/test-servers"]
async fn without_lua_what_needs_scripts_fails_at_once_and_names_the_cause() {
    let server = Server::start_with(&["--enable-module-command", "yes"]).await;
    let builder = server.builder();
    let running = connect(builder.clone()).await;
    let held = running.lock("held").ttl(LONG_TTL).await.unwrap();
    server.run("MODULE UNLOAD lua").await;
    for redlock in [&running, &cold(builder)] {
        let states = redlock.masters().await.to_string();
        assert!(
            states.contains("Lua") && !states.contains("+eval"),
            "{states}"
        );
        for kind in Kind::ALL {
            let name = support::masters::unique("a");
            let result = finished(kind.call(redlock, &name).acquire(Wait::Forever)).await;
            if matches!(kind, Kind::Fenced | Kind::Shared | Kind::Election) {
                let error = result.unwrap_err();
                assert!(error.is_permanent(), "{kind:?}: {error}");
                assert!(error.to_string().contains("Lua"), "{kind:?}: {error}");
            } else {
                result.unwrap().release().await.unwrap();
            }
        }
        let error = redlock.list("").await.unwrap_err();
        assert_contains!(error, "Lua");
    }
    until_all_vote(&running).await;
    held.extend(LONG_TTL).await.unwrap();
}

#[tokio::test]
#[ignore = "needs Redis 8.4: scripts/test-servers"]
async fn delex_replaces_scripts() {
    let server = Server::start().await;
    server
        .run("ACL SETUSER redquorum on >password ~lock:* +set +get +delex")
        .await;
    let redlock = redlock(&server);
    let lock = redlock.lock("a").await.unwrap();
    lock.extend(10 * SECOND).await.unwrap();
    assert_eq!(lock.release().await.unwrap().removed, 1);
    let lock = redlock.lock("a").try_once().await.unwrap();
    server.run("SET lock:a other").await;
    lock.release().await.unwrap_err();
    assert_eq!(server.ask::<String>("GET lock:a").await, "other");
}
