//! The least that a user must be allowed on the masters: the very line that
//! docs/permissions.md gives.

use crate::support;

use std::time::Duration;

use redquorum::{Builder, Fault, Inspection, LockError, Redlock};
use support::inspect;
use support::proxy::Proxy;
use support::server::{DURABLE, Server};
use support::wait::eventually;

const SECOND: Duration = Duration::from_secs(1);

/// The words of the documented line, from `SETUSER` on.
fn documented() -> Vec<&'static str> {
    let line = include_str!("../../../docs/permissions.md")
        .lines()
        .find_map(|line| line.strip_prefix("ACL SETUSER "))
        .expect("docs/permissions.md has the line");
    line.split(' ').collect()
}

async fn set_user(server: &Server, rules: &[&str]) {
    let mut acl = redis::cmd("ACL");
    acl.arg("SETUSER").arg(rules);
    let _: () = inspect::ask(&server.url(), &acl).await;
}

fn builder(address: impl std::fmt::Display) -> Builder {
    support::builder()
        .masters([format!("redis://redquorum:password@{address}")])
        .key_prefix("lock:")
}

fn redlock(address: impl std::fmt::Display) -> Redlock {
    builder(address).build().unwrap()
}

/// How many commands the server has refused for want of permission.
async fn denied(server: &Server) -> usize {
    let entries: Vec<redis::Value> =
        inspect::ask(&server.url(), redis::cmd("ACL").arg("LOG")).await;
    // Only servers that know these optional commands accept them in an ACL line.
    let is_optional = |entry: &str| entry.contains("\"delex\"") || entry.contains("\"delifeq\"");
    entries
        .iter()
        .filter(|entry| !is_optional(&format!("{entry:?}")))
        .count()
}

#[tokio::test]
async fn the_documented_line_is_enough_for_everything() {
    let server = Server::start().await;
    set_user(&server, &documented()).await;
    let proxy = Proxy::in_front_of(server.addr()).await;
    let redlock = redlock(proxy.addr());
    // Redis 6 does not count subcommands.
    let kills =
        async || server.commandstats("client|kill").await + server.commandstats("client").await;
    for _ in 0..2 {
        let _: () = inspect::ask(&server.url(), redis::cmd("SCRIPT").arg("FLUSH")).await;
        let lock = redlock.lock("a").await.unwrap();
        lock.extend(20 * SECOND).await.unwrap();
        lock.release().await.unwrap();
        // A silent connection is pinged, compared with a new one, and killed.
        let before = kills().await;
        proxy.hold_requests_with("NX");
        redlock
            .lock("b")
            .retry(support::single_round())
            .await
            .unwrap_err();
        eventually("it is killed", 5 * SECOND, async || kills().await > before).await;
        proxy.release_held();
        eventually("the lock can be had again", 5 * SECOND, async || {
            redlock.lock("c").try_once().await.is_ok()
        })
        .await;
    }
    assert_eq!(denied(&server).await, 0);
}

#[tokio::test]
async fn the_documented_line_is_enough_to_wait_for_several_permits() {
    let server = Server::start().await;
    set_user(&server, &documented()).await;
    let all = || redlock(server.addr()).lock("a").some_of(2, 2);
    let held = all().await.unwrap();
    let waiters =
        [all(), all()].map(|request| tokio::spawn(async { drop(request.await.unwrap()) }));
    eventually("both queue", 5 * SECOND, async || {
        let keys = server.keys().await;
        let has = |key: &str| keys.contains(&key.into());
        has("lock:{a}:permit:any:queue") && has("lock:{a}:permit:turnstile:queue")
    })
    .await;
    held.release().await.unwrap();
    for waiter in waiters {
        waiter.await.unwrap();
    }
}

/// Takes and extends a lock, if that is allowed. Somebody waits for it, and is woken.
async fn hand_on(redlock: &Redlock, server: &Server) {
    let Ok(lock) = redlock.lock("a").try_once().await else {
        return;
    };
    let _: () = inspect::ask(&server.url(), redis::cmd("SCRIPT").arg("FLUSH")).await;
    let _ = lock.extend(20 * SECOND).await;
    redlock.inspect("a").await;
    let other = self::redlock(server.addr());
    let mut waiting = tokio::spawn(other.lock("a").into_future());
    eventually("it waits", 5 * SECOND, async || {
        server.keys().await.len() > 1 || denied(server).await > 0
    })
    .await;
    let _ = lock.release().await;
    // Without some permissions it never gets the lock.
    let _ = tokio::time::timeout(SECOND, &mut waiting).await;
    waiting.abort();
}

#[tokio::test]
async fn each_permission_of_the_line_is_needed() {
    let server = Server::start().await;
    let line = documented();
    for without in line.iter().filter(|word| word.starts_with('+')) {
        let mut rules = vec!["redquorum", "reset"];
        rules.extend(line[1..].iter().filter(|word| word != &without));
        set_user(&server, &rules).await;
        let _: () = inspect::ask(&server.url(), redis::cmd("ACL").arg("LOG").arg("RESET")).await;
        let _: () = inspect::ask(&server.url(), redis::cmd("SCRIPT").arg("FLUSH")).await;

        let proxy = Proxy::in_front_of(server.addr()).await;
        let redlock = redlock(proxy.addr());
        eventually(&format!("{without} is missed"), 10 * SECOND, async || {
            hand_on(&redlock, &server).await;
            match *without {
                "+ping" => {
                    proxy.hold_requests();
                    let _ = redlock.lock("b").try_once().await;
                    proxy.release_held();
                }
                "+client|kill" => {
                    // Only a connection that finished its handshake is killed later.
                    crate::admitted::until_all_vote(&redlock).await;
                    proxy.reset();
                }
                _ => {}
            }
            denied(&server).await > 0
        })
        .await;
        server.wipe().await;
    }
}

#[tokio::test]
async fn who_may_neither_queue_nor_load_scripts_releases_locks() {
    let server = Server::start().await;
    let withheld = ["~{lock:*", "+script|load"];
    let mut rules = documented();
    rules.retain(|word| !withheld.contains(word));
    set_user(&server, &rules).await;
    let redlock = redlock(server.addr());
    for _ in 0..2 {
        let _: () = inspect::ask(&server.url(), redis::cmd("SCRIPT").arg("FLUSH")).await;
        let lock = redlock.lock("a").await.unwrap();
        lock.release().await.unwrap();
        let keys = server.keys().await;
        assert!(!keys.contains(&b"lock:a".to_vec()), "{keys:?}");
    }
}

#[tokio::test]
async fn what_is_not_allowed_is_said_in_the_servers_words() {
    let server = Server::start().await;
    set_user(
        &server,
        &["redquorum", "on", ">password", "~other:*", "+@all"],
    )
    .await;
    let refused = redlock(server.addr())
        .lock("a")
        .try_once()
        .await
        .unwrap_err();
    let LockError::NoQuorum { report, .. } = &refused else {
        panic!("{refused}");
    };
    let fault = report.first_fault().unwrap();
    assert!(matches!(fault, Fault::Rejected { .. }), "{fault}");
    assert!(fault.to_string().contains("NOPERM"), "{fault}");
}

/// The words of one of the other lines.
fn documented_beside(index: usize) -> Vec<&'static str> {
    let mut lines = include_str!("../../../docs/permissions.md")
        .lines()
        .filter_map(|line| line.strip_prefix("ACL SETUSER "));
    lines
        .nth(index)
        .expect("there is a line")
        .split(' ')
        .collect()
}

#[tokio::test]
async fn each_word_of_the_third_line_is_needed_for_fenced_locks_and_they_are_enough() {
    let server = Server::start().await;
    let line = documented_beside(2);
    let words = &line[1..];
    for without in std::iter::once(None).chain((0..words.len()).map(Some)) {
        set_user(&server, &["redquorum", "reset"]).await;
        set_user(&server, &documented()).await;
        let given = words
            .iter()
            .enumerate()
            .filter(|(at, _)| Some(*at) != without);
        let mut rules = vec!["redquorum"];
        rules.extend(given.map(|(_, word)| word));
        set_user(&server, &rules).await;
        let redlock = redlock(server.addr());
        let mut served = 0;
        for _ in 0..2 {
            if let Ok(lock) = redlock.lock("a").fenced().try_once().await {
                served += 1;
                lock.release().await.unwrap();
            }
        }
        let expected = if without.is_none() { 2 } else { 0 };
        assert_eq!(served, expected, "without {without:?} of {words:?}");
        server.wipe().await;
    }
}

/// Takes two shares of a lock beside an expired one, extends one, looks who has them, and releases them.
async fn share(server: &Server) -> bool {
    let redlock = redlock(server.addr());
    let take = async || redlock.lock("a").shared().try_once().await;
    let Ok(_other) = take().await else {
        return false;
    };
    let expired = "00000000000a0000000000008000800000000000000a";
    server.run(&format!("ZADD lock:a 1 {expired}")).await;
    let Ok(share) = take().await else {
        return false;
    };
    let is_extended = share.extend(20 * SECOND).await.is_ok();
    let is_seen = matches!(redlock.inspect("a").await, Inspection::Held(_));
    share.release().await.is_ok() && is_extended && is_seen
}

#[tokio::test]
async fn each_word_of_the_fourth_line_is_needed_for_shared_locks_and_they_are_enough() {
    let server = Server::start().await;
    let words = &documented_beside(3)[1..];
    for without in std::iter::once(None).chain((0..words.len()).map(Some)) {
        set_user(&server, &["redquorum", "reset"]).await;
        set_user(&server, &documented()).await;
        let words = words.iter().enumerate();
        let given = words.filter(|(at, _)| Some(*at) != without);
        let rules = std::iter::once("redquorum").chain(given.map(|(_, word)| *word));
        set_user(&server, &rules.collect::<Vec<_>>()).await;
        assert_eq!(
            share(&server).await,
            without.is_none(),
            "without {without:?}"
        );
        server.wipe().await;
    }
}

#[tokio::test]
async fn s16_without_info_there_are_plain_locks_and_no_fenced_ones() {
    let server = Server::start().await;
    set_user(&server, &documented()).await;
    let allowed = &documented_beside(2)[1..];
    set_user(&server, &[&["redquorum", "-info"], allowed].concat()).await;
    let redlock = redlock(server.addr());
    let plain = redlock.lock("a").try_once().await.unwrap();
    plain.release().await.unwrap();
    let refused = redlock.lock("a").fenced().try_once().await.unwrap_err();
    let LockError::NoQuorum { report, .. } = &refused else {
        panic!("{refused}");
    };
    let fault = report.first_fault().unwrap();
    assert_eq!(fault, &Fault::NoGeneration);
    assert!(fault.to_string().contains("+info"), "{fault}");
    assert_eq!(server.keys().await, Vec::<Vec<u8>>::new());
}

#[tokio::test]
async fn s13_the_second_line_is_what_exempts_a_master_that_syncs_always() {
    let server = Server::start_with(DURABLE).await;
    server.mark_data("lock:").await;
    set_user(&server, &documented()).await;
    for exempt in [false, true] {
        let builder = Redlock::builder().key_prefix("lock:").ttl(600 * SECOND);
        let url = format!("redis://redquorum:password@{}", server.addr());
        let redlock = builder.masters([url]).build().unwrap();
        let locked = redlock.lock("a").try_once().await;
        assert_eq!(locked.is_ok(), exempt, "{locked:?}");
        assert_eq!(denied(&server).await == 0, exempt);
        set_user(&server, &documented_beside(1)).await;
        let _: () = inspect::ask(&server.url(), redis::cmd("ACL").arg("LOG").arg("RESET")).await;
    }
}

#[tokio::test]
async fn the_documented_lines_work_in_the_configuration_of_a_cluster_node() {
    let mut args = vec!["--cluster-enabled", "yes", "--user"];
    args.extend(documented());
    args.extend(&documented_beside(4)[1..]);
    let server = Server::start_with(&args).await;
    let mut slots = redis::cmd("CLUSTER");
    inspect::ask::<()>(
        &server.url(),
        slots.arg("ADDSLOTS").arg(Vec::from_iter(0..16_384)),
    )
    .await;
    let url = format!("redis://redquorum:password@{}", server.addr());
    let redlock =
        crate::admitted::admitted(support::builder().cluster([url], 3).key_prefix("lock:")).await;
    let version = inspect::info(&server.url(), "server", "redis_version").await;
    if version.unwrap().starts_with("6.") {
        // There a health check can only try the commands of other features.
        server.run("ACL LOG RESET").await;
    }
    redlock.lock("a").await.unwrap().release().await.unwrap();
    assert_eq!(denied(&server).await, 0);
}

#[tokio::test]
#[ignore = "needs Redis 8.4: scripts/test-servers"]
async fn delex_replaces_scripts() {
    let server = Server::start().await;
    server
        .run("ACL SETUSER redquorum on >password ~lock:* +set +get +delex")
        .await;
    let redlock = redlock(server.addr());
    let lock = redlock.lock("a").await.unwrap();
    lock.extend(5 * SECOND).await.unwrap();
    assert_eq!(lock.release().await.unwrap().removed, 1);
    let lock = redlock.lock("a").try_once().await.unwrap();
    server.run("SET lock:a other").await;
    lock.release().await.unwrap_err();
    assert_eq!(server.ask::<String>("GET lock:a").await, "other");
}
