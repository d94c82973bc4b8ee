//! Waiters leave a queue whose master hangs or has a dead client's key, and watching that master
//! costs a long wait little.

use std::cell::Cell;
use std::time::Duration;

use futures::future::join_all;
use redquorum::{Redlock, Wait};
use redquorum_test_support::call::Call;
use redquorum_test_support::kind::Kind::{self, LockAll, OneOf, Plain, Resume, Shared};
use tokio::time::sleep;

use super::{
    ROUND_TRIP, Room, SETTLE, connect, five_masters, hold, hold_plain, longest, play, queue,
    queue_plain, served_within,
};
use crate::engine::clock::{ms, now};
use crate::engine::harness::{START, Simulation};
use crate::engine::master::Master;
use crate::engine::network::Health;
use crate::engine::world::World;

/// The probe and the next join each wait for the hung master's reply timeout. A permit's join waits
/// for 50 ms.
const TIMEOUTS: Duration = ms(100);

/// A job or a ticket also waits for the hung master itself, which may have the only copy (S25, S26).
fn needs_only_a_quorum(kind: Kind) -> bool {
    !kind.is_once() && kind != Resume
}

#[test]
fn p3_a_waiter_leaves_a_hung_master_within_half_of_its_wait_or_a_tenth_of_a_second() {
    for waited in [10, 110, 310, 700, 1_510, 2_010].map(ms) {
        let scenario = async move |world: &World, room: Room| {
            let held = hold(room.rival(&connect(world).await)).await;
            let waiter = queue(room.call(&connect(world).await)).await;
            sleep(waited.saturating_sub(SETTLE)).await;
            let hung = world.masters.iter().position(Master::has_queue).unwrap();
            world.set_health(hung, Health::Stalled);
            drop(held);
            let noticed = (waited / 2).max(ms(100));
            served_within(noticed + TIMEOUTS + room.hand_over(), waiter).await;
        };
        Room::play_on(3, needs_only_a_quorum, scenario);
    }
}

/// A join that the master executed only after its hang would move the waiter back in that queue.
#[test]
fn p3_waiters_keep_their_order_when_the_hung_master_returns() {
    play(3, async |world| {
        let held = hold_plain(world).await;
        let mut waiters = Vec::new();
        for _ in 0..3 {
            waiters.push(queue_plain(world).await);
        }
        let hung = world.masters.iter().position(Master::has_queue).unwrap();
        world.set_health(hung, Health::Stalled);
        sleep(ms(500)).await;
        let joins = || {
            let log = world.log.borrow();
            let is_join = |line: &&String| line.contains("{a}:queue") && line.contains(" 1000 ");
            log.lines().iter().filter(is_join).count()
        };
        let before = joins();
        world.set_health(hung, Health::Up);
        sleep(SETTLE).await;
        assert_eq!(joins(), before);
        drop(held);
        for waiter in waiters {
            served_within(3 * ROUND_TRIP, waiter).await;
        }
    });
}

/// The longest wait of processes that take turns, while `faults` runs.
async fn longest_wait(calls: &[Call], faults: impl Future<Output = ()>) -> Duration {
    let longest = Cell::new(Duration::ZERO);
    let is_over = Cell::new(false);
    let contend = async |call: &Call| {
        while !is_over.get() {
            let asked = now();
            let held = call.clone().acquire(Wait::Forever).await.unwrap();
            longest.set(longest.get().max(now() - asked));
            sleep(ms(1)).await;
            held.release().await.unwrap();
            sleep(ROUND_TRIP).await;
        }
    };
    let timing = async {
        faults.await;
        is_over.set(true);
    };
    tokio::join!(biased; timing, join_all(calls.iter().map(contend)));
    longest.get()
}

#[test]
fn p3_a_busy_lock_keeps_changing_hands_while_each_master_hangs_in_turn() {
    // Readers take turns with writers.
    let mixes = [[Plain; 2], [OneOf; 2], [Shared, Plain], [LockAll; 2]];
    for (kinds, processes) in mixes.into_iter().flat_map(|mix| [(mix, 4), (mix, 12)]) {
        play(3, async move |world| {
            let mut calls = Vec::new();
            for process in 0..processes {
                let redlock = connect(world).await;
                calls.push(kinds[process % 2].call(&redlock, "a").size(2));
            }
            let healthy = longest_wait(&calls, sleep(ms(500))).await;
            let hangs = async {
                for master in 0..3 {
                    for health in [Health::Up, Health::Stalled] {
                        world.set_health(master, health);
                        sleep(ms(600)).await;
                    }
                    world.set_health(master, Health::Up);
                }
            };
            let longest = longest_wait(&calls, hangs).await;
            assert!(
                longest <= healthy + ms(250),
                "{processes} of {kinds:?}: {longest:?}, and {healthy:?} without a hang"
            );
        });
    }
}

/// The probes that a process sends while 64 tasks wait for so many locks: in the first two seconds,
/// and in the next four.
fn probes(masters: usize, locks: usize) -> [usize; 2] {
    let mut sim = Simulation::of(masters);
    let name = move |task: usize| (task % locks).to_string();
    let _held = sim.start(0, async move |redlock| {
        redlock.lock_all((0..locks).map(name)).await.unwrap()
    });
    let _waiting = sim.start(1, async move |redlock| {
        sleep(ms(500)).await;
        join_all((0..64).map(|task| redlock.lock(name(task)).into_future())).await
    });
    let counts = [500, 2_500, 6_500].map(|time| {
        sim.run_until(time);
        sim.lines(&["DEL {none0}"]).len()
    });
    [counts[1] - counts[0], counts[2] - counts[1]]
}

#[test]
fn waiters_share_their_probes_and_a_long_wait_sends_none() {
    assert_eq!(probes(3, 1), [6, 0]);
    assert_eq!(probes(3, 64), [3 * 6, 0]);
}

#[test]
fn a_waiter_sends_no_probe_to_the_only_master() {
    assert_eq!(probes(1, 1), [0, 0]);
}

/// Any of the masters may be the one with the queue.
#[test]
fn p3_a_dead_clients_key_or_a_hung_master_delays_no_hand_over() {
    const RELEASE: Duration = ms(600);
    let hold = async |redlock: Redlock, _| {
        let _lock = redlock.lock("a").await.unwrap();
        sleep(RELEASE - now()).await;
    };
    let wait = async |redlock: Redlock| {
        sleep(ms(100)).await;
        let _lock = redlock.lock("a").await.unwrap();
        vec![now() - RELEASE]
    };
    for (master, hangs) in (0..5).flat_map(|master| [(master, false), (master, true)]) {
        let fault = |world: &World| match hangs {
            true if now() == START + ms(50) => world.set_health(master, Health::Stalled),
            false if now() == START / 2 => world.masters[master].plant("a", "orphan"),
            _ => {}
        };
        let took = longest(five_masters(2), 1, wait, hold, fault);
        assert!(took <= 3 * ROUND_TRIP, "{master}, hung: {hangs}: {took:?}");
    }
}
