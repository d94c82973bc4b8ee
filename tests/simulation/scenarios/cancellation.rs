//! A request that is dropped delays no other request (P3), and leaves nothing behind (S17).

use futures::FutureExt;
use redquorum::Redlock;
use redquorum_test_support::kind::Kind::{OneOf, Plain};
use tokio::time::{sleep, timeout};

use super::waiting::{
    ROUND_TRIP, SETTLE, connect, delay_newest, five_masters, hold, longest, play, queue,
    served_within,
};
use crate::engine::clock::{ms, now};
use crate::engine::master::Master;

/// The release is right behind the request, so the lock is free before the next task has heard that
/// it was not.
#[test]
fn p3_a_request_that_is_dropped_costs_the_next_no_pause() {
    let follow = async |redlock: Redlock| {
        let [mut dropped, mut next] = [(); 2].map(|()| redlock.lock("a").into_future());
        assert!((&mut dropped).now_or_never().is_none() && (&mut next).now_or_never().is_none());
        let began = now();
        drop(dropped);
        let _lock = next.await.unwrap();
        vec![now() - began]
    };
    let took = longest(five_masters(1), 0, follow, async |_, _| {}, |_| {});
    assert!(took <= 2 * ROUND_TRIP, "{took:?}");
}

/// The first request has its grants, but is not polled again. The others wait behind it.
#[test]
fn p3_s17_tasks_that_give_up_delay_nobody_and_leave_nothing() {
    play(3, async |world| {
        let redlock = connect(world).await;
        let mut requests = [(); 10].map(|()| redlock.lock("a").into_future());
        for request in &mut requests {
            assert!(request.now_or_never().is_none());
        }
        let last = queue(Plain.call(&redlock, "a")).await;
        drop(requests);
        drop(served_within(3 * ROUND_TRIP, last).await);

        // This holder is in no queue.
        sleep(ROUND_TRIP).await;
        let held = connect(world).await.lock("a").try_once().await.unwrap();
        let there = connect(world).await;
        for patience in (0..20).map(ms) {
            timeout(patience, there.lock("a")).await.unwrap_err();
            sleep(2 * ROUND_TRIP).await;
            assert!(!world.masters.iter().any(Master::has_queue), "{patience:?}");
        }
        drop(held);
        sleep(ROUND_TRIP).await;
        assert!(world.masters.iter().all(|master| master.keys().is_empty()));
    });
}

#[test]
fn the_request_after_a_cancelled_one_queues_behind_the_woken_process() {
    for kind in [Plain, OneOf] {
        play(1, async move |world| {
            let held = hold(kind.call(&connect(world).await, "a")).await;
            let hasty = kind.call(&connect(world).await, "a");
            let patient = queue(kind.call(&connect(world).await, "a")).await;
            let cancelled = queue(hasty.clone()).await;
            // The lock is free while the attempt of the woken process is on its way.
            delay_newest(world, ms(15));
            held.release().await.unwrap();
            cancelled.abort();
            cancelled.await.unwrap_err();
            let next = queue(hasty).await;
            served_within(SETTLE, patient).await;
            served_within(SETTLE, next).await;
        });
    }
}
