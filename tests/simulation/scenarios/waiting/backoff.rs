//! A limited number of attempts with a backoff, over a network.

use std::cell::Cell;
use std::time::Duration;

use futures::future::join_all;
use redquorum::{Redlock, Retry, Wait, simulation};
use redquorum_test_support::kind::Kind::{Election, Plain};
use tokio::time::sleep;

use super::{ROUND_TRIP, Room, SETTLE, connect, delay_newest, hold, play, queue};
use crate::checks::progress::backoff::{self, Policy};
use crate::engine::clock::{ms, now};
use crate::engine::world::World;
use crate::workload::client;
use crate::workload::lock_spec::{Kind, LockSpec};
use crate::workload::setting::DEFAULT_TTL;

pub(super) async fn connect_with(world: &World, attempts: u32, bound: Duration) -> Redlock {
    let retry = Retry::default().attempts(attempts).base(bound).cap(bound);
    let redlock = client::builder(world, 0).retry(retry).build().unwrap();
    redlock.masters().await;
    redlock
}

thread_local! {
    /// The sum of the pauses that requests have drawn.
    static DRAWN: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

#[test]
fn attempts_at_a_busy_lock_take_no_longer_than_their_pauses() {
    let scenario = async |world: &World, room: Room| {
        let _held = hold(room.rival(&connect(world).await)).await;
        simulation::set_pause_observer(|_, pause| {
            DRAWN.set(DRAWN.get() + pause);
            Box::new(())
        });
        for (attempts, tasks) in [(10, 1), (3, 2), (2, 64)] {
            let redlock = connect_with(world, attempts, ms(200)).await;
            let began = now();
            let requests = (0..tasks).map(|_| room.call(&redlock).hold(Wait::Forever, || ()));
            for result in join_all(requests).await {
                assert!(result.unwrap_err().is_busy());
            }
            let took = now() - began;
            let pauses = (attempts - 1) * ms(200);
            // A few random pauses can all be short, so only many have a lower bound of their own.
            let mean = DRAWN.take() / tasks;
            assert!(tasks < 64 || mean > pauses / 4, "{mean:?}");
            let expected = mean..pauses + attempts * 4 * ROUND_TRIP;
            assert!(expected.contains(&took), "{attempts} attempts: {took:?}");
        }
    };
    Room::play(|kind| kind != Election, scenario);
}

/// The request was behind another, so it only counts its attempts while it reads the key. A rival
/// takes the lock before the reply arrives, and before the pause begins that the reply ends.
#[test]
fn a_read_that_finds_the_lock_free_may_end_a_later_pause() {
    play(1, async |world| {
        let policy = Policy {
            attempts: 1_000,
            base: ms(20),
            cap: ms(20),
        };
        // Several delays, because a reply may arrive just as a pause runs out.
        for delay in [40, 43, 46].map(ms) {
            let name = format!("{delay:?}");
            let held = hold(Plain.call(&connect(world).await, &name)).await;
            let ahead = queue(Plain.call(&connect(world).await, &name)).await;
            let rival = connect(world).await;
            let redlock = connect(world).await;
            let wait = ms(600);
            let deadline = now() + wait;
            let request = redlock.lock(&name).retry(policy.retry()).wait(wait);
            let others = async {
                sleep(2 * SETTLE).await;
                delay_newest(world, delay);
                drop(held);
                drop(ahead.await.unwrap());
                // The wake-up and the read are both delayed.
                sleep(2 * (delay + ROUND_TRIP)).await;
                rival.lock(&name).try_once().await.unwrap()
            };
            let ((result, pauses), _taken) =
                tokio::join!(biased; backoff::record(request.into_future()), others);
            let view = world.view(0, DEFAULT_TTL);
            let spec = LockSpec::of(name, Kind::Alone, DEFAULT_TTL);
            policy.check(view, &spec, deadline, &pauses, Some(&result.unwrap_err()));
        }
        assert_eq!(world.leases.borrow().broken(), None);
        assert!(world.coverage.borrow().count("a free lock ended a pause") > 0);
    });
}
