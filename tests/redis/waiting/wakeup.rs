//! What wakes a waiter.

use std::sync::atomic::Ordering;
use std::time::Duration;

use redquorum::{Redlock, Retry};

use super::helpers::{self, without_polls};
use super::{acquire, call, ms, rival, spawn, until_queued};
use crate::runtimes::blocked::block_worker;
use crate::support::fleet::Fleet;
use crate::support::kind::Kind::{self, Plain};
use crate::support::runtime::multi_thread;
use crate::support::wait::{LONG_TTL, eventually};
use crate::support::{builder, client};

/// Outside of a queue, this client tries again only if it is woken.
async fn without_backoff(urls: Vec<String>) -> Redlock {
    let never = Retry::default().base(LONG_TTL).cap(LONG_TTL);
    client::connect(builder().masters(urls).retry(never)).await
}

#[tokio::test]
async fn a_release_wakes_the_waiter() {
    let fleet = Fleet::start(1).await;
    let here = fleet.client().await;
    let there = without_polls(&fleet).await;
    for kind in Kind::ALL {
        // With two permits, `SomeOf` needs both.
        let size = if kind == Kind::SomeOf { 2 } else { 1 };
        let held = acquire(rival(kind, &here).size(size)).await;
        let removed = helpers::POLLS_REMOVED.load(Ordering::Relaxed);
        let waiter = spawn(call(kind, &there).size(size));
        until_queued(&fleet, kind, 1).await;
        let has_no_poll = async || helpers::POLLS_REMOVED.load(Ordering::Relaxed) > removed;
        eventually("the relay has changed the reply", has_no_poll).await;
        drop(held);
        assert!(waiter.await.is_ok(), "{kind:?}");
    }
}

#[tokio::test]
async fn a_waiter_is_woken_by_expiry() {
    let fleet = Fleet::start(1).await;
    let here = fleet.client().await;
    let there = without_polls(&fleet).await;
    // The key has the token of a live process, so the waiter expects a call.
    let other = here.lock("other").await.unwrap();
    let expiring = format!("SET Plain {} PX 900", other.token());
    fleet[0].run(&expiring).await;
    acquire(call(Plain, &there)).await;
}

/// Behind another library's lock, a waiter polls whatever the poll interval is.
#[tokio::test]
async fn a_waiter_gets_a_lock_that_is_deleted() {
    let fleet = Fleet::start(1).await;
    fleet[0].run("SET Plain theirs EX 3600").await;
    let waiter = spawn(call(Plain, &without_polls(&fleet).await));
    until_queued(&fleet, Plain, 1).await;
    fleet[0].run("DEL Plain").await;
    waiter.await.unwrap();
}

/// A poll leads to no attempt while the key exists, so only a report of its change can.
#[tokio::test]
async fn a_waiter_tries_when_the_key_of_another_library_changes() {
    for maxmemory in ["0", "100mb"] {
        let fleet = Fleet::start(3).await;
        let memory = format!("CONFIG SET maxmemory {maxmemory}");
        for master in fleet.iter() {
            master.run(&memory).await;
            master.run("CONFIG SET maxmemory-policy volatile-lru").await;
            master.run("SET Plain theirs EX 3600").await;
        }
        let _waiter = spawn(call(Plain, &fleet.client().await));
        until_queued(&fleet, Plain, 1).await;
        let before = fleet[0].commandstats("set").await;
        let tries = async || {
            for master in fleet.iter() {
                master.run("EXPIRE Plain 3600").await;
            }
            fleet[0].commandstats("set").await > before + 2
        };
        eventually("the waiter tries after each change", tries).await;
    }
}

#[tokio::test]
async fn a_waiter_is_woken_when_masters_come_back() {
    let mut fleet = Fleet::start(3).await;
    let redlock = without_backoff(fleet.urls()).await;
    fleet.iter_mut().for_each(|master| master.kill());
    let waiter = spawn(call(Plain, &redlock));
    // This request is behind the waiter, so both have met the outage when it fails.
    tokio::task::yield_now().await;
    let behind = redlock.lock("Plain").max_outage(ms(200));
    behind.await.unwrap_err();
    for master in fleet.iter_mut() {
        master.restart().await;
    }
    waiter.await.unwrap();
}

/// The holder was woken by this master, and won on the others: its `SET` never arrived here, and
/// its release comes as a retry, which leaves its entry. So it is called, and passes the call on.
#[tokio::test]
async fn a_retried_release_ends_the_turn_of_a_holder_that_has_no_key() {
    let fleet = Fleet::start(1).await;
    let here = fleet.client().await;
    let there = without_polls(&fleet).await;
    let other = multi_thread();
    let held = other.spawn(acquire(call(Plain, &here))).await.unwrap();
    let unblock = block_worker(&other).await;
    let waiter = spawn(call(Plain, &there));
    until_queued(&fleet, Plain, 1).await;
    let holder = helpers::process_of(held.guards()[0].token());
    let put_first = format!("ZADD {{Plain}}:queue 2 redquorum:{holder}");
    fleet[0].run(&put_first).await;
    fleet[0].run("DEL Plain").await;
    drop(held);
    let is_called = async || fleet[0].ask::<bool>("EXISTS {Plain}:queue:since").await;
    eventually("the release has called the holder", is_called).await;
    drop(unblock);
    waiter.await.unwrap();
    other.shutdown_background();
}

/// On each master, the user `mute` lacks another of the permissions that a wake-up takes.
async fn fleet_with_a_mute_user() -> Fleet {
    let fleet = Fleet::start(3).await;
    for (master, command) in fleet.iter().zip(["subscribe", "zadd", "publish"]) {
        let user = format!("ACL SETUSER mute on >pw ~* &* +@all -{command}");
        master.run(&user).await;
    }
    fleet
}

fn mute(url: &str) -> String {
    url.replace("redis://", "redis://mute:pw@")
}

#[tokio::test]
async fn masters_that_wake_nobody_are_asked_from_time_to_time() {
    let fleet = fleet_with_a_mute_user().await;
    let builder = builder().masters(fleet.iter().map(|master| mute(&master.url())));
    let here = client::connect(builder.clone()).await;
    let there = client::connect(builder).await;
    let held = acquire(call(Plain, &here)).await;
    let before = fleet[0].commandstats("set").await;
    let waiter = spawn(call(Plain, &there));
    let asks_again = async || fleet[0].commandstats("set").await > before + 3;
    eventually("it asks again", asks_again).await;
    held.release().await.unwrap();
    waiter.await.unwrap();
}

#[tokio::test]
async fn a_quorum_of_masters_that_wake_is_enough() {
    let fleet = fleet_with_a_mute_user().await;
    let relays = helpers::urls(&fleet, Duration::ZERO).await;
    for muted in 0..3 {
        let mut urls = relays.clone();
        urls[muted] = mute(&relays[muted]);
        let there = without_backoff(urls).await;
        let held = fleet
            .hold(fleet.client().await.lock("Plain").ttl(LONG_TTL))
            .await;
        let waiter = spawn(call(Plain, &there));
        until_queued(&fleet, Plain, 1).await;
        held.release().await.unwrap();
        drop(waiter.await.unwrap());
        fleet.assert_no_keys().await;
    }
}
