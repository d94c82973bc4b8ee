//! A sharded service behind one address, which answers `CROSSSLOT`. A cluster node with all slots
//! imitates it.
//!
//! The tests have multi-thread runtimes, for the reason that `foreign/mod.rs` gives.

use std::time::Duration;

use futures::future::join_all;
use redquorum::{Builder, Inspection, Redlock, Risk};

use crate::foreign::helpers::case::extend;
use crate::foreign::helpers::key::kinds;
use crate::support::client::connect;
use crate::support::kind::Kind;
use crate::support::shards::Shards;
use crate::support::wait::LIMIT;

fn builder(urls: &[String]) -> Builder {
    crate::foreign::builder(urls).accept_risk(Risk::KeyPrefix)
}

/// Every request has one attempt. That after a dropped guard succeeds only if it does not overtake
/// the release.
async fn acquire_repeatedly(redlock: &Redlock, kind: Kind, name: String) {
    for turn in 0..6 {
        let (kind, name) = match kind {
            // These stay taken after a release.
            _ if kind == Kind::MinHold || kind.is_once() => (kind, format!("{name}-{turn}")),
            // Only a writer is refused by a share that was left behind.
            Kind::Shared if turn % 2 == 1 => (Kind::Plain, name.clone()),
            _ => (kind, name.clone()),
        };
        let held = kind.call(redlock, &name).acquire(Duration::ZERO).await;
        let held = held.unwrap_or_else(|error| panic!("{name}, turn {turn}: {error}"));
        if !kind.has_guard() {
            held.release().await.unwrap();
        } else if turn % 3 == 2 {
            extend(&held).await.unwrap();
            held.release().await.unwrap();
        }
    }
}

async fn no_free_lock_is_refused(crowds: &[usize]) {
    let shards = Shards::start(1, 0).await;
    // The helper keys of a name with a lone brace are in another slot than its lock.
    let braced = [(Kind::Plain, "a}b"), (Kind::Shared, "a}b")];
    for (kind, stem) in kinds().map(|kind| (kind, "r")).chain(braced) {
        for &tasks in crowds {
            // A new client has not seen the error yet.
            let redlock = connect(builder(&shards.urls())).await;
            let names = (0..tasks).map(|task| format!("{stem}-{kind:?}-{tasks}-{task}"));
            join_all(names.map(|name| acquire_repeatedly(&redlock, kind, name))).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s07_no_free_lock_is_refused() {
    no_free_lock_is_refused(&[1, 2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s07_no_free_lock_is_refused_in_a_burst() {
    no_free_lock_is_refused(&[64]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn locks_are_inspected_listed_and_unlocked() {
    let shards = Shards::start(1, 0).await;
    let redlock = connect(builder(&shards.urls())).await;
    let locks = [
        ("a", Kind::Fenced),
        ("a}b", Kind::Plain),
        ("b", Kind::Shared),
        ("b}c", Kind::Shared),
        ("gpu", Kind::OneOf),
    ];
    let mut held = Vec::new();
    for (name, kind) in locks {
        held.push(kind.call(&redlock, name).acquire(LIMIT).await.unwrap());
    }

    let mut found = redlock.inspect_all(["free", "a", "a}b", "b", "b}c"]).await;
    assert_eq!(found.remove(0), Inspection::Free);
    found.extend(redlock.inspect_permits("gpu", 1).await.unwrap());
    let listed = redlock.list("").await.unwrap();
    assert_eq!(listed.len(), locks.len());
    for (number, (name, _)) in locks.into_iter().enumerate() {
        let token = held[number].guards()[0].token();
        assert!(
            matches!(&found[number], Inspection::Held(holders) if holders[0].token == token),
            "{found:?}"
        );
        assert_eq!(listed[number].holders[0].token, token);
        let [lock] = &redlock.find(name).await.unwrap().try_into().unwrap();
        assert_eq!(redlock.unlock(lock).await.unwrap(), 1, "{name}");
    }
    assert_eq!(redlock.list("").await.unwrap(), []);
}
