//! A master that hangs, or has a dead client's key, delays no waiter (P3).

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
use crate::engine::harness::START;
use crate::engine::network::Health;
use crate::engine::world::World;

/// A job or a ticket also waits for the hung master itself, which may have the only copy (S25, S26). A
/// minimum hold beyond the TTL gives it 50 ms, because nobody repairs that key after the release.
fn needs_only_a_quorum(kind: Kind) -> bool {
    !kind.is_once() && kind != Resume && kind != Kind::MinHold
}

#[test]
fn p3_a_master_that_hangs_during_a_wait_does_not_lengthen_it() {
    for waited in [10, 110, 310, 700, 1_510, 2_010].map(ms) {
        let scenario = async move |world: &World, room: Room| {
            let held = hold(room.rival(&connect(world).await)).await;
            let waiter = queue(room.call(&connect(world).await)).await;
            sleep(waited.saturating_sub(SETTLE)).await;
            world.set_health(waited.as_millis() as usize % 3, Health::Stalled);
            drop(held);
            served_within(room.hand_over(), waiter).await;
        };
        Room::play_on(3, needs_only_a_quorum, scenario);
    }
}

/// The end of a hang must not make all waiters join again.
#[test]
fn p3_waiters_keep_their_order_when_the_hung_master_returns() {
    play(3, async |world| {
        let held = hold_plain(world).await;
        let mut waiters = Vec::new();
        for _ in 0..3 {
            waiters.push(queue_plain(world).await);
        }
        let hung = 0;
        world.set_health(hung, Health::Stalled);
        sleep(ms(500)).await;
        let joins = || {
            let log = world.log.borrow();
            let is_join = |line: &&String| line.contains("{a}:queue:since redquorum:");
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
                longest <= healthy + ms(50),
                "{processes} of {kinds:?}: {longest:?}, and {healthy:?} without a hang"
            );
        });
    }
}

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
