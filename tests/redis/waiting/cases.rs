//! Cases of waiting that need only one kind of lock.

use std::time::{Duration, Instant};

use redquorum::LockError;

use super::{
    BEFORE_A_POLL, Kind, Scene, assert_woken, block_worker, runtime_with_one_worker, served,
};
use crate::support::crowd::{LONG, connected};
use crate::support::wait::eventually;
use crate::support::{self, inspect};

#[tokio::test]
async fn a_reader_that_tries_once_gives_way_to_a_writer_of_its_own_process() {
    let scene = Scene::new(Kind::Shared, 1).await;
    let reader = served(Kind::Shared.spawn(&scene.here)).await;
    let writer = Kind::Plain.spawn(&scene.here);
    scene.queued(1).await;
    let refused = scene.here.lock("a").shared().try_once().await;
    assert!(
        matches!(refused, Err(LockError::Taken { .. })),
        "{refused:?}"
    );
    drop(reader);
    served(writer).await;
}

/// The holder's runtime is blocked, so the waiter's commands overtake the release.
#[tokio::test]
async fn a_release_wakes_a_waiter_in_another_runtime() {
    let scene = Scene::new(Kind::Plain, 1).await;
    let other = runtime_with_one_worker();
    for waits_before_the_release in [true, false] {
        let mut waits = Vec::new();
        for _ in 0..3 {
            let held = other
                .spawn(scene.here.lock("a").into_future())
                .await
                .unwrap()
                .unwrap();
            let unblock = block_worker(&other).await;
            let waiter = Kind::Plain.spawn(&scene.here);
            if waits_before_the_release {
                tokio::task::yield_now().await;
            }
            drop(held);
            // After the master timeout, the release is retried on other connections, so the waiter may be served already.
            eventually("the waiter has joined", LONG, async || {
                scene.fleet.queued("a").await == 1 || waiter.is_finished()
            })
            .await;
            let released = Instant::now();
            drop(unblock);
            drop(served(waiter).await);
            waits.push(released.elapsed());
            scene.here.settled().await;
        }
        assert_woken(waits);
    }
    other.shutdown_background();
}

/// The holder was woken by this master, and won on the others: its `SET` never arrived here, and its release comes as a retry.
#[tokio::test]
async fn a_retried_release_ends_the_turn_of_a_holder_that_has_no_key() {
    let scene = Scene::new(Kind::Plain, 1).await;
    let (there, other) = (connected(&scene.fleet).await, runtime_with_one_worker());
    let mut waits = Vec::new();
    for _ in 0..5 {
        let held = served(other.spawn(scene.here.lock("a").into_future()));
        let held = held.await.unwrap();
        let _unblock = block_worker(&other).await;
        let waiter = Kind::Plain.spawn(&there);
        scene.queued(1).await;
        let queue = redquorum::core::helper_key(b"a", "queue");
        let woken = format!("redquorum:{}", &held.token()[..12]);
        let url = scene.fleet[0].url();
        let () = inspect::ask(&url, redis::cmd("ZADD").arg(queue).arg(-1).arg(woken)).await;
        let () = inspect::ask(&url, redis::cmd("DEL").arg("a")).await;
        let released = Instant::now();
        drop(held);
        drop(served(waiter).await);
        waits.push(released.elapsed());
        scene.queued(0).await;
    }
    other.shutdown_background();
    assert_woken(waits);
}

#[tokio::test]
async fn permits_are_queued_for_without_the_permission_for_mget() {
    let scene = Scene::new(Kind::OneOf(3), 1).await;
    let deny = redis::cmd("ACL")
        .arg(&["SETUSER", "default", "-mget"])
        .take();
    let () = inspect::ask(&scene.fleet[0].url(), &deny).await;
    let held = scene.block().await;
    let waiter = scene.kind.spawn(&scene.here);
    scene.queued(1).await;
    drop(held);
    served(waiter).await;
}

#[tokio::test]
async fn a_late_reply_to_a_join_causes_no_attempts() {
    let scene = Scene::new(Kind::Plain, 1).await;
    let proxies = scene.fleet.proxies().await;
    let there = support::crowd::connected_to(vec![proxies[0].url()], 1).await;
    let _held = scene.block().await;
    let waiter = Kind::Plain.spawn(&there);
    scene.queued(1).await;
    proxies[0].replies(support::proxy::Flow::Delay(Duration::from_millis(100)));
    let calls = async |command| scene.fleet[0].commandstats(command).await;
    let (attempts, joins) = (calls("set").await, calls("zadd").await);
    support::wait::eventually("it polls", 2 * LONG, async || {
        calls("zadd").await >= joins + 3
    })
    .await;
    assert_eq!(calls("set").await, attempts);
    waiter.abort();
}

#[tokio::test]
async fn limited_attempts_for_a_permit_run_out_behind_another_task() {
    let scene = Scene::new(Kind::OneOf(2), 1).await;
    let _held = scene.block().await;
    let _head = scene.kind.spawn(&scene.here);
    scene.queued(1).await;
    let request = scene
        .here
        .lock("a")
        .one_of(2)
        .retry(redquorum::Retry::default().attempts(2));
    let refused = served(tokio::spawn(request.into_future())).await;
    assert!(
        matches!(refused, Err(LockError::Taken { .. })),
        "{refused:?}"
    );
}

#[tokio::test]
async fn a_permit_that_no_waiter_can_use_is_not_passed_back_and_forth() {
    let scene = Scene::new(Kind::OneOf(2), 1).await;
    let _held = scene.block().await;
    let third = served(Kind::OneOf(3).spawn(&scene.here)).await;
    scene.queued(0).await;
    for _ in 0..2 {
        scene.kind.spawn(&connected(&scene.fleet).await);
    }
    scene.queued(2).await;
    let before = scene.fleet[0].commandstats("evalsha").await;
    drop(third);
    tokio::time::sleep(BEFORE_A_POLL).await;
    let scripts = scene.fleet[0].commandstats("evalsha").await - before;
    assert!(scripts < 20, "{scripts}");
}
