//! A crowd of requests meets masters that hang. Its attempts are held back, which must not change
//! their results.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use redquorum::{LockError, Redlock, Request};
use redquorum_test_support::single_round;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

use crate::engine::clock::{ms, now};
use crate::engine::harness::{BEGIN, Simulation};
use crate::engine::network::Health;

/// The masters hang from `BEGIN` until this much later.
const HANG: u64 = 6_000;

/// Requests that wait through the hang, each for a lock of its own.
fn start_crowd(redlock: &Redlock) -> Vec<JoinHandle<Result<(), LockError>>> {
    let start = |number| {
        let request = redlock.lock(format!("crowd:{number}"));
        spawn_local(async { request.await.map(drop) })
    };
    (0..1_100).map(start).collect()
}

/// Runs `task` two seconds into a hang of a majority, beside a crowd that must be served too.
pub(crate) fn beside_a_crowd(masters: usize, task: impl AsyncFnOnce(&Redlock) + 'static) {
    let mut sim = Simulation::of(masters);
    let mut done = sim.start(0, async |redlock| {
        let crowd = start_crowd(redlock);
        sleep(ms(2_000)).await;
        task(redlock).await;
        for request in join_all(crowd).await {
            request.unwrap().unwrap();
        }
    });
    for (until, health) in [(0, Health::Stalled), (HANG, Health::Up)] {
        sim.run_until(until);
        for master in 0..=masters / 2 {
            sim.world.set_health(master, health);
        }
    }
    sim.run_until(HANG + 2_000);
    done.try_recv().expect("all are served within two seconds");
}

#[test]
fn p3_requests_that_came_during_a_hang_are_served_in_order() {
    for masters in [1, 3] {
        beside_a_crowd(masters, async |redlock| {
            let order = Rc::new(RefCell::new(Vec::new()));
            let mut sections = Vec::new();
            for number in 0..64 {
                let order = order.clone();
                let section = async move |_| order.borrow_mut().push(number);
                sections.push(spawn_local(redlock.lock("a").hold(section)));
                sleep(ms(37)).await;
            }
            for section in sections {
                section.await.unwrap().unwrap();
            }
            assert_eq!(order.take(), Vec::from_iter(0..64));
        });
    }
}

#[test]
fn p4_a_request_that_ends_in_a_hang_fails_on_time_for_lack_of_a_quorum() {
    async fn assert_fails_after(request: Request, time: Duration) {
        let began = now();
        let error = request.await.unwrap_err();
        assert!(
            matches!(error.cause(), LockError::NoQuorum { .. }),
            "{error}"
        );
        let took = now() - began;
        assert!((time..=time + ms(100)).contains(&took), "{took:?}: {error}");
    }

    beside_a_crowd(1, async |redlock| {
        tokio::join!(
            assert_fails_after(redlock.lock("a").wait(ms(3_000)), ms(3_000)),
            assert_fails_after(redlock.lock("b").wait(ms(300)), ms(300)),
            assert_fails_after(redlock.lock("c").max_outage(ms(1_000)), ms(1_000)),
        );
    });
}

#[test]
fn p2_a_single_attempt_that_was_held_back_is_granted_when_the_hang_ends() {
    beside_a_crowd(1, async |redlock| {
        sleep(BEGIN + ms(HANG - 500) - now()).await;
        let request = redlock.lock("a").retry(single_round());
        drop(request.await.unwrap());
    });
}
