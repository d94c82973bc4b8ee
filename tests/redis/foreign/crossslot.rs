//! A sharded service behind one address, which answers `CROSSSLOT`. A cluster node with all slots imitates it.

use std::time::Duration;

use futures::future::join_all;
use redquorum::{Inspection, Redlock};

use super::kind::Kind;
use super::{PATIENCE, builder, connect};
use crate::support::shards::Shards;

/// Every request has one attempt. That after a dropped guard succeeds only if it does not overtake the release.
async fn acquire_repeatedly(redlock: &Redlock, kind: Kind, name: String) {
    for turn in 0..6 {
        let (kind, name) = match kind {
            // These stay taken after a release.
            Kind::MinHold | Kind::OncePer => (kind, format!("{name}-{turn}")),
            // Only a writer is refused by a share that was left behind.
            Kind::Shared if turn % 2 == 1 => (Kind::Plain, name.clone()),
            _ => (kind, name.clone()),
        };
        let held = kind.acquire(redlock, &name, Duration::ZERO).await;
        let held = held.unwrap_or_else(|error| panic!("{name}, turn {turn}: {error}"));
        if turn % 3 == 2 {
            held.guard().extend(PATIENCE).await.unwrap();
            held.release().await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s7_no_free_lock_is_refused() {
    let shards = Shards::start(1, 0).await;
    // The helper keys of a name with a lone brace are in another slot than its lock.
    let braced = [(Kind::Plain, "a}b"), (Kind::Shared, "a}b")];
    for (kind, stem) in Kind::ALL.map(|kind| (kind, "r")).into_iter().chain(braced) {
        for tasks in [1, 2, 64] {
            // A new client has not seen the error yet.
            let redlock = connect(builder(&shards.urls())).await;
            let names = (0..tasks).map(|task| format!("{stem}-{kind:?}-{tasks}-{task}"));
            join_all(names.map(|name| acquire_repeatedly(&redlock, kind, name))).await;
        }
    }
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
        ("gpu", Kind::Permit),
    ];
    let mut held = Vec::new();
    for (name, kind) in locks {
        held.push(kind.acquire(&redlock, name, PATIENCE).await.unwrap());
    }

    let mut found = redlock.inspect_all(["free", "a", "a}b", "b", "b}c"]).await;
    assert_eq!(found.remove(0), Inspection::Free);
    found.extend(redlock.inspect_permits("gpu", 1).await.unwrap());
    let listed = redlock.list("").await.unwrap();
    assert_eq!(listed.len(), locks.len());
    for (number, (name, _)) in locks.into_iter().enumerate() {
        let token = held[number].guard().token();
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
