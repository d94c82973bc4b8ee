//! Auto-extended locks are kept while a quorum works. Locks of every kind and age share one fault.

use std::time::Duration;

use futures::future::join_all;
use redquorum::{Redlock, Wait};
use tokio::time::sleep;

use super::kind::{Held, Kind};
use super::{MS, SOON, TTL, assert_all_ok, new_client, old_client, until_voting};
use crate::support::fleet::Fleet;
use crate::support::inspect;
use crate::support::machine::quiet;
use crate::support::server::Server;
use crate::support::wait::eventually;

/// When the masters fail, in milliseconds: just after the second extension of the oldest locks.
const FAULT: u32 = 6_800;

/// When locks are requested. The fault comes around their second extension, their first, and their grant.
const REQUESTS: [u32; 12] = [
    0, 130, 1_800, 3_400, 3_465, 5_000, 6_700, 6_780, 6_795, 6_799, 6_801, 6_900,
];

type Locks = Vec<Result<Held, String>>;

async fn acquire_each(kinds: &[Kind], redlock: &Redlock, label: &str) -> Locks {
    join_all(kinds.iter().map(async |kind| {
        let name = format!("{label}:{kind:?}");
        kind.acquire(redlock, &name, Wait::For(SOON)).await
    }))
    .await
}

/// Locks of every kind, requested at four moments that are this far apart.
async fn acquire_staggered(redlock: &Redlock, apart: Duration) -> Vec<Locks> {
    join_all((0..4).map(async |step| {
        sleep(step * apart).await;
        acquire_each(&Kind::ALL, redlock, &step.to_string()).await
    }))
    .await
}

/// Locks that these masters refuse, because the key of a former holder is about to expire there.
async fn acquire_without(urls: &[String], redlock: &Redlock, label: &str) -> Locks {
    // Nobody repairs a ticket, so one on a bare quorum needs all of its masters.
    let mut kinds = Kind::ALL.to_vec();
    kinds.retain(|kind| *kind != Kind::Resumed);
    let mut leftovers = redis::pipe();
    for kind in &kinds {
        leftovers.pset_ex(kind.key(&format!("{label}:{kind:?}")), "former", 200);
    }
    for url in urls {
        let mut connection = inspect::connection(url).await;
        leftovers.exec_async(&mut connection).await.unwrap();
    }
    acquire_each(&kinds, redlock, label).await
}

async fn assert_kept(locks: Vec<Locks>) {
    let locks = locks.into_iter().flatten();
    assert_all_ok(join_all(locks.map(async |held| held?.keep_and_release().await)).await);
}

async fn locks_survive_a_minority(masters: usize, fail: fn(&mut Server)) {
    let _quiet = quiet().await;
    let mut fleet = Fleet::start(masters).await;
    let (urls, minority) = (fleet.urls(), masters / 2);
    let old = old_client(&urls).await;
    let requests = join_all(REQUESTS.map(async |at| {
        sleep(at * MS).await;
        let labels = ["old", "bare", "new"].map(|how| format!("{how}:{at}"));
        let (old, bare, new) = tokio::join!(
            acquire_each(&Kind::ALL, &old, &labels[0]),
            acquire_without(&urls[masters - minority..], &old, &labels[1]),
            async {
                if at.abs_diff(FAULT) > 20 {
                    return Vec::new();
                }
                acquire_each(&Kind::ALL, &new_client(&urls), &labels[2]).await
            },
        );
        [old, bare, new].into_iter().flatten().collect()
    }));
    let (locks, ()) = tokio::join!(requests, async {
        sleep(FAULT * MS).await;
        fleet.iter_mut().take(minority).for_each(fail);
    });
    assert_kept(locks).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p1_locks_are_kept_when_one_of_three_masters_is_killed() {
    locks_survive_a_minority(3, Server::kill).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p1_locks_are_kept_when_one_of_three_masters_hangs() {
    locks_survive_a_minority(3, Server::stop).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p1_locks_are_kept_when_two_of_five_masters_are_killed() {
    locks_survive_a_minority(5, Server::kill).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p1_locks_are_kept_when_two_of_five_masters_hang() {
    locks_survive_a_minority(5, Server::stop).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p1_locks_acquired_late_in_a_quarantine_survive_the_next_step_of_a_rolling_restart() {
    let _quiet = quiet().await;
    let mut fleet = Fleet::start(3).await;
    // The first master's quarantine ends this much later than that of the others.
    sleep(TTL / 3).await;
    fleet[0].restart().await;
    let redlock = Redlock::builder().masters(fleet.urls()).build().unwrap();
    until_voting(&redlock, 2).await;
    let locks = acquire_staggered(&redlock, TTL / 15).await;
    until_voting(&redlock, 3).await;
    fleet[1].kill();
    assert_kept(locks).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p1_locks_survive_a_restart_that_leaves_connections_half_open() {
    let _quiet = quiet().await;
    let mut fleet = Fleet::start(1).await;
    let proxy = fleet.proxies().await.remove(0);
    let redlock = Redlock::builder().masters([proxy.url()]).build().unwrap();
    until_voting(&redlock, 1).await;
    let locks = acquire_staggered(&redlock, TTL / 10).await;
    proxy.half_open();
    // The proxy must let go of the server first, or it would pass on the end of the stream.
    eventually("the proxy has disconnected", SOON, async || {
        fleet[0].ask::<String>("CLIENT LIST").await.lines().count() == 1
    })
    .await;
    fleet[0].restart().await;
    assert_kept(locks).await;
}
