//! Dropped guards and requests leave no key: releases outlive their guard, client and runtime, and
//! waiters may give up at any moment (S17).

use std::sync::Arc;

use futures::future::join_all;
use redquorum::{Redlock, Wait};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::acquire::redlock;
use crate::connection::first_locks::one_is_slow;
use crate::runtimes::multiple::{BOTH_KINDS, Master};
use crate::support::fleet::Fleet;
use crate::support::masters::{shared, unique};
use crate::support::proxy::Flow;
use crate::support::rng::random;
use crate::support::time::ms;
use crate::support::wait::{LIMIT, LONG_TTL, finished};
use crate::support::{self, client};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s17_drops_leave_no_key_when_the_coordinator_is_dropped_too() {
    let mut fleet = Fleet::start(5).await;
    for turn in 0..4 {
        let redlock = fleet.client().await;
        if turn % 2 == 1 {
            fleet[2].stop();
        }
        let guards = (0..20).map(|guard| {
            redlock
                .lock(format!("{turn}:{guard}"))
                .ttl(LONG_TTL)
                .try_once()
        });
        let guards = futures::future::join_all(guards).await;
        assert!(guards.iter().all(Result::is_ok), "{guards:?}");
        drop(redlock);
        drop(guards);
        fleet[2].cont();
    }
    fleet.assert_no_keys().await;
}

#[test]
fn s17_a_runtime_that_ends_after_all_is_settled_leaves_no_key() {
    let looking = tokio::runtime::Runtime::new().unwrap();
    let fleet = looking.block_on(Fleet::start(5));
    for master in fleet.iter().take(3) {
        looking.block_on(master.run("SET a another"));
    }
    for _ in 0..10 {
        let ending = tokio::runtime::Runtime::new().unwrap();
        ending.block_on(async {
            // `settled` waits for a master only for this timeout.
            let redlock = client::cold(fleet.builder().master_timeout(LIMIT));
            redlock
                .lock("a")
                .ttl(LONG_TTL)
                .try_once()
                .await
                .unwrap_err();
            finished(redlock.settled()).await;
        });
        ending.shutdown_background();
        let values = looking.block_on(fleet.get("a"));
        assert_eq!(values.iter().flatten().count(), 3, "{values:?}");
    }
}

/// Most of its requests give up, at any point of their way.
async fn contend(redlock: Redlock, resource: Arc<Mutex<()>>) {
    for turn in 0..40 {
        let request = redlock.lock("a").ttl(LONG_TTL).wait(Wait::Forever);
        let patience = ms(random() % 6);
        let lock = match turn % 8 {
            0 => Some(request.await.unwrap()),
            1 => request.try_once().await.ok(),
            2 => request.wait(patience).await.ok(),
            _ => timeout(patience, request).await.ok().map(Result::unwrap),
        };
        if let Some(lock) = lock {
            let in_use = resource.try_lock().expect("there is one holder");
            sleep(ms(random() % 2)).await;
            drop(in_use);
            if random().is_multiple_of(2) {
                lock.release().await.unwrap();
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s17_waiters_that_give_up_at_any_time_leave_nothing() {
    let fleet = Fleet::start(3).await;
    let resource = Arc::new(Mutex::new(()));
    let processes = join_all((0..4).map(|_| fleet.client())).await;
    let tasks = (0..12).map(|task| contend(processes[task % 4].clone(), resource.clone()));
    finished(JoinSet::from_iter(tasks).join_all()).await;
    fleet.assert_no_keys().await;
}

#[tokio::test]
async fn s17_dropping_it_releases_it_everywhere() {
    let resource = unique("lock");
    drop(redlock().await.lock(&resource).await.unwrap());
    shared().await.assert_free(&resource).await;
}

#[tokio::test]
async fn s17_a_lock_that_is_dropped_before_a_master_is_connected_never_gets_there() {
    let fleet = Fleet::start(3).await;
    let (slow, redlock) = one_is_slow(&fleet, support::builder()).await;
    slow.hold_requests();
    drop(redlock.lock("a").ttl(LONG_TTL).try_once().await.unwrap());
    let taken = redlock.lock("b").ttl(LONG_TTL).try_once().await.unwrap();
    slow.release_held();
    fleet.until_held(&taken.lease()).await;
    slow.replies(Flow::Pass);
    assert!(fleet[2].get("a").await.is_none());
    taken.release().await.unwrap();
    fleet.assert_no_keys().await;
}

#[test]
fn s17_a_guard_that_is_dropped_while_its_runtime_is_idle_or_gone_frees_the_lock() {
    for new_runtime in BOTH_KINDS {
        let master = Master::start();
        let assert_freed = || {
            master.lasting.block_on(async {
                finished(master.redlock.settled()).await;
                master.assert_free("a").await;
            });
        };
        let runtime = new_runtime();
        runtime.block_on(async { drop(master.redlock.lock("a").await.unwrap()) });
        assert_freed();
        drop(master.take(&runtime));
        assert_freed();
        let lock = master.take(&runtime);
        drop(runtime);
        drop(lock);
        assert_freed();
        // The runtime ends right after the drop, perhaps before the release is written.
        new_runtime().block_on(async { drop(master.redlock.lock("a").await.unwrap()) });
        assert_freed();
    }
}
