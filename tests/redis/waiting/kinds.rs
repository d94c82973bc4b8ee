//! What every kind of lock does while it waits: one suite, run for each kind.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use futures::future::join_all;
use redquorum::Wait;
use tokio::time::timeout;

use super::{Kind, Scene, TTL, assert_woken, block_worker, runtime_with_one_worker, served};
use crate::support::crowd::{LONG, connected};
use crate::support::{self, inspect};

async fn a_release_wakes_the_waiter(kind: Kind) {
    let scene = Scene::new(kind, 1).await;
    let there = connected(&scene.fleet).await;
    let mut waits = Vec::new();
    for _ in 0..5 {
        let held = scene.block().await;
        let waiter = kind.spawn(&there);
        scene.queued(1).await;
        let released = Instant::now();
        drop(held);
        let won = served(waiter).await;
        waits.push(released.elapsed());
        drop(won);
        there.settled().await;
        scene.queued(0).await;
    }
    assert_woken(waits);
}

/// The holder's runtime is blocked, so its release is retried on the library's connections. The waiter has joined over those.
async fn a_retried_release_wakes_the_waiter(kind: Kind) {
    for masters in [1, 3] {
        let scene = Scene::new(kind, masters).await;
        let other = runtime_with_one_worker();
        let mut waits = Vec::new();
        for _ in 0..5 {
            let holder = {
                let _entered = other.enter();
                kind.rival().spawn(&scene.here)
            };
            let held = served(holder).await;
            let _unblock = block_worker(&other).await;
            let waiter = kind.spawn(&scene.here);
            let released = Instant::now();
            drop(held);
            drop(served(waiter).await);
            waits.push(released.elapsed());
            scene.here.settled().await;
        }
        other.shutdown_background();
        assert_woken(waits);
    }
}

async fn a_release_by_another_library_wakes_the_waiter(kind: Kind) {
    let scene = Scene::new(kind, 1).await;
    let url = scene.fleet[0].url();
    let mut waits = Vec::new();
    for _ in 0..5 {
        let () = inspect::ask(
            &url,
            redis::cmd("SET")
                .arg(scene.key())
                .arg(&["theirs", "PX", "600000"]),
        )
        .await;
        let waiter = kind.spawn(&scene.here);
        scene.queued(1).await;
        let released = Instant::now();
        let () = inspect::ask(&url, redis::cmd("DEL").arg(scene.key())).await;
        drop(served(waiter).await);
        waits.push(released.elapsed());
        scene.here.settled().await;
        scene.queued(0).await;
    }
    assert_woken(waits);
}

async fn processes_are_served_in_order_and_cancelled_ones_are_skipped(kind: Kind) {
    let scene = Scene::new(kind, 1).await;
    let processes = join_all((0..5).map(|_| connected(&scene.fleet))).await;
    let held = scene.block().await;
    let order = Arc::new(Mutex::new(Vec::new()));
    let mut waiters = Vec::new();
    for (number, redlock) in processes.iter().cloned().enumerate() {
        let (kind, order) = ([kind, kind.rival()][number % 2], order.clone());
        waiters.push(tokio::spawn(async move {
            let _held = kind.acquire(&redlock, Wait::Forever).await.unwrap();
            order.lock().unwrap().push(number);
        }));
        scene.queued(number + 1).await;
    }
    waiters.remove(2).abort();
    scene.queued(4).await;
    drop(held);
    join_all(waiters.into_iter().map(served)).await;
    assert_eq!(*order.lock().unwrap(), [0, 1, 3, 4]);
    scene.queued(0).await;
}

async fn tasks_are_served_in_order(kind: Kind) {
    let scene = Scene::new(kind, 1).await;
    let there = connected(&scene.fleet).await;
    let held = scene.block().await;
    let order = Arc::new(Mutex::new(Vec::new()));
    let mut waiters = Vec::new();
    for number in 0..8 {
        let (kind, order, there) = (
            [kind, kind.rival()][number % 2],
            order.clone(),
            there.clone(),
        );
        waiters.push(tokio::spawn(async move {
            let _held = kind.acquire(&there, Wait::Forever).await.unwrap();
            order.lock().unwrap().push(number);
        }));
        scene.queued(1).await;
    }
    drop(held);
    join_all(waiters.into_iter().map(served)).await;
    assert_eq!(*order.lock().unwrap(), Vec::from_iter(0..8));
}

/// Three waiters are still subscribed, but never act, as after SIGSTOP.
async fn s19_silent_waiters_lose_their_places(kind: Kind) {
    let scene = Scene::new(kind, 1).await;
    let master = &scene.fleet[0];
    let _reader = match kind {
        Kind::Shared => Some(served(kind.spawn(&scene.here)).await),
        _ => None,
    };
    let held = match kind {
        Kind::Shared => None,
        _ => Some(scene.block().await),
    };
    let mut silent = master.client().get_async_pubsub().await.unwrap();
    let queue = redquorum::core::helper_key(kind.queue().as_bytes(), "queue");
    for number in 1..=3 {
        let channel = format!("redquorum:{number:012}");
        silent.subscribe(&channel).await.unwrap();
        let () = inspect::ask(
            &master.url(),
            redis::cmd("ZADD").arg(&queue).arg(number).arg(channel),
        )
        .await;
    }
    let waiter = kind.spawn(&connected(&scene.fleet).await);
    scene.queued(4).await;
    drop(held);
    served(waiter).await;
    // Each join of a semaphore has one MGET, and each join of another lock one PEXPIRE unless it is the last.
    let polls = match master.commandstats("mget").await {
        0 => master.commandstats("pexpire").await,
        joins => joins - 1,
    };
    assert!(polls <= 6, "{polls} polls");
}

async fn a_hung_minority_does_not_refuse_a_new_client(kind: Kind) {
    let mut scene = Scene::new(kind, 3).await;
    scene.fleet[0].stop();
    let builder = support::builder().masters(scene.fleet.urls());
    // Waiting for either timeout fails the test.
    let new = builder
        .master_timeout(LONG)
        .connect_timeout(TTL)
        .build()
        .unwrap();
    for _ in 0..5 {
        let attempt = timeout(LONG, kind.acquire(&new, Wait::No)).await;
        drop(
            attempt
                .expect("it does not wait for the hung master")
                .unwrap(),
        );
        inspect::assert_free(&scene.fleet.urls()[1..], scene.key(), LONG).await;
    }
}

/// One module for each behaviour, with one test for each kind.
macro_rules! for_all_kinds {
    ($($behaviour:ident),+) => {$(
        mod $behaviour {
            for_all_kinds!($behaviour: plain Plain, fenced Fenced, shared Shared,
                one_of_2 OneOf(2), one_of_64 OneOf(64), all_of_3 AllOf(3));
        }
    )+};
    ($behaviour:ident: $($name:ident $kind:ident $(($count:literal))?),+) => {$(
        #[tokio::test]
        async fn $name() {
            super::$behaviour(super::Kind::$kind $(($count))?).await;
        }
    )+};
}

for_all_kinds!(
    a_release_wakes_the_waiter,
    a_retried_release_wakes_the_waiter,
    a_release_by_another_library_wakes_the_waiter,
    processes_are_served_in_order_and_cancelled_ones_are_skipped,
    tasks_are_served_in_order,
    s19_silent_waiters_lose_their_places,
    a_hung_minority_does_not_refuse_a_new_client
);

/// Only the request whose turn it is waits in the semaphore's queue, so the tests that count several waiters there don't apply.
mod some_of_3 {
    use super::Kind::SomeOf;

    #[tokio::test]
    async fn a_release_wakes_the_waiter() {
        super::a_release_wakes_the_waiter(SomeOf(3)).await;
    }

    #[tokio::test]
    async fn a_release_by_another_library_wakes_the_waiter() {
        super::a_release_by_another_library_wakes_the_waiter(SomeOf(3)).await;
    }

    #[tokio::test]
    async fn a_retried_release_wakes_the_waiter() {
        super::a_retried_release_wakes_the_waiter(SomeOf(3)).await;
    }

    #[tokio::test]
    async fn tasks_are_served_in_order() {
        super::tasks_are_served_in_order(SomeOf(3)).await;
    }

    #[tokio::test]
    async fn a_hung_minority_does_not_refuse_a_new_client() {
        super::a_hung_minority_does_not_refuse_a_new_client(SomeOf(3)).await;
    }
}
