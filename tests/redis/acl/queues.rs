//! An ACL that forbids a lock's queue, or some of a waiter's commands.

use redquorum::Risk;

use super::{denied, documented, redlock, set_user};
use crate::support;
use crate::support::client::{connect, patient};
use crate::support::fleet::Fleet;
use crate::support::kind::Kind::{self, Plain};
use crate::support::server::Server;
use crate::support::time::SECOND;
use crate::support::wait::{LIMIT, eventually};
use crate::waiting::helpers::without_polls;
use crate::waiting::{acquire, call, spawn, until_queued};

#[tokio::test]
async fn who_may_neither_queue_nor_load_scripts_releases_locks() {
    let server = Server::start().await;
    let withheld = ["~{lock:*", "+script|load"];
    let mut rules = documented(0);
    rules.retain(|word| !withheld.contains(word));
    set_user(&server, &rules).await;
    let redlock = redlock(&server);
    for _ in 0..2 {
        server.run("SCRIPT FLUSH").await;
        let lock = redlock.lock("a").await.unwrap();
        lock.release().await.unwrap();
        let keys = server.keys().await;
        assert!(!keys.contains(&b"lock:a".to_vec()), "{keys:?}");
    }
}

#[tokio::test]
async fn a_forbidden_request_leaves_the_queues_of_other_locks_in_use() {
    let fleet = Fleet::start(1).await;
    let here = fleet.client().await;
    let there = without_polls(&fleet).await;
    // `half` may be locked, but has no queue.
    let rules = "resetkeys ~Plain ~{Plain}* ~half";
    fleet[0].run(&format!("ACL SETUSER default {rules}")).await;
    for redlock in [&here, &there] {
        for kind in Kind::ALL {
            let refused = kind.call(redlock, "forbidden").hold(LIMIT, || ()).await;
            assert!(refused.is_err(), "{kind:?}");
        }
        let share = acquire(Kind::Shared.call(redlock, "half")).await;
        share.release().await.unwrap();
    }
    let held = acquire(call(Plain, &here)).await;
    let waiter = spawn(call(Plain, &there));
    until_queued(&fleet, Plain, 1).await;
    drop(held);
    waiter.await.unwrap();
}

/// A refused command is sent again, and the next request could overtake it.
#[tokio::test]
async fn s07_only_the_first_command_is_refused_for_a_forbidden_queue() {
    let fleet = Fleet::start(1).await;
    let redlock = fleet.client().await;
    fleet[0].run("ACL SETUSER default resetkeys ~a").await;
    let read = || acquire(Kind::Shared.call(&redlock, "a"));
    read().await.release().await.unwrap();
    assert!(denied(&fleet[0]).await > 0);
    fleet[0].run("ACL LOG RESET").await;
    for _ in 0..64 {
        drop(read().await);
        drop(redlock.lock("a").try_once().await.unwrap());
    }
    redlock.settled().await;
    assert_eq!(denied(&fleet[0]).await, 0);
}

#[tokio::test]
async fn permits_are_queued_for_without_the_permission_for_mget() {
    let fleet = Fleet::start(1).await;
    let permit = call(Kind::OneOf, &without_polls(&fleet).await).size(3);
    fleet[0].run("ACL SETUSER default -mget").await;
    let mut held = Vec::new();
    for _ in 0..3 {
        held.push(acquire(permit.clone()).await);
    }
    let waiter = spawn(permit);
    until_queued(&fleet, Kind::OneOf, 1).await;
    held.pop();
    waiter.await.unwrap();
}

#[tokio::test]
async fn the_documented_line_is_enough_for_fair_requests() {
    let server = Server::start().await;
    set_user(&server, &documented(0)).await;
    let held = redlock(&server).lock("a").fair().await.unwrap();
    let waiters = [(); 2].map(|()| {
        let request = redlock(&server).lock("a").fair();
        tokio::spawn(async { request.await.unwrap().release().await.unwrap() })
    });
    // The holder has queued too, and stays first.
    let queued = async || server.ask::<usize>("ZCARD {lock:a}:queue").await == 3;
    eventually("both queue", queued).await;
    held.release().await.unwrap();
    for waiter in waiters {
        waiter.await.unwrap();
    }
    assert_eq!(denied(&server).await, 0);
}

/// Its joins fail after they have added it to the queue.
#[tokio::test]
async fn a_fair_process_that_may_not_publish_gets_the_lock_and_leaves_the_queue() {
    let fleet = Fleet::start(1).await;
    fleet[0]
        .run("ACL SETUSER mute on >pw ~* &* +@all -publish")
        .await;
    let url = format!("redis://mute:pw@{}", fleet[0].addr());
    let builder = support::builder().masters([url]);
    let mute = connect(patient(builder.accept_risk(Risk::Permissions))).await;
    let other = fleet.client().await;
    let held = other.lock("a").auto_extend().await.unwrap();

    let error = mute.lock("a").fair().wait(SECOND / 5).await.unwrap_err();
    assert!(error.is_busy(), "{error}");
    mute.settled().await;
    let queued = async || fleet[0].ask::<usize>("ZCARD {a}:queue").await;
    assert_eq!(queued().await, 0);

    let waiters = [&mute, &other].map(|redlock| {
        let request = redlock.lock("a").fair();
        tokio::spawn(async { request.await.unwrap().release().await.unwrap() })
    });
    eventually("somebody queues", async || queued().await > 0).await;
    held.release().await.unwrap();
    for waiter in waiters {
        waiter.await.unwrap();
    }
}

/// From Redis 7 on, a new user has no channels unless a rule gives it some.
#[tokio::test]
async fn the_health_report_names_the_rule_without_which_fair_requests_keep_no_order() {
    let server = Server::start().await;
    for (channels, is_named) in [("resetchannels", true), ("&redquorum:*", false)] {
        let rules = format!("redquorum on >password ~* +@all resetchannels {channels}");
        set_user(&server, &Vec::from_iter(rules.split(' '))).await;
        let warnings = redlock(&server).masters().await.warnings();
        let names_rule = |text: &String| text.contains("fair") && text.contains("&redquorum:*");
        assert_eq!(warnings.iter().any(names_rule), is_named, "{warnings:?}");
    }
}
