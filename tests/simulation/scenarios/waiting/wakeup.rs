//! A waiter is served long before its next poll, which is a second after it has joined, or the end
//! of its pause.

use std::time::Duration;

use redquorum::Retry;
use redquorum_test_support::held::Held;
use redquorum_test_support::kind::Kind::Plain;
use tokio::time::sleep;

use super::backoff::connect_with;
use super::{
    ROUND_TRIP, Room, SETTLE, connect, hold, hold_plain, play, queue, queue_plain, run_everywhere,
    served_within,
};
use crate::engine::clock::ms;
use crate::engine::world::World;

#[test]
fn p3_a_waiter_is_woken_by_a_release() {
    let scenario = async |world: &World, room: Room| {
        let held = hold(room.rival(&connect(world).await)).await;
        let waiter = queue(room.call(&connect(world).await)).await;
        drop(held);
        served_within(room.hand_over(), waiter).await;
    };
    Room::play(|_| true, scenario);
}

/// That is how another library releases. Nobody is called, and this master reports no change, so the
/// first waiter polls.
#[test]
fn p3_a_waiter_gets_a_deleted_lock_within_a_quarter_of_a_second() {
    for held_for in [10, 300, 2_000, 4_321].map(ms) {
        let scenario = async move |world: &World, room: Room| {
            let key = room.kind.key("a");
            world.masters[0].server().options.no_tracking = true;
            world.masters[0].plant(&key, "theirs");
            let waiter = queue(room.call(&connect(world).await)).await;
            sleep(held_for).await;
            run_everywhere(world, &format!("DEL {key}"));
            served_within(ms(250), waiter).await;
        };
        Room::play(|_| true, scenario);
    }
}

#[test]
fn p3_a_waiter_is_woken_by_expiry() {
    play(3, async |world| {
        let there = connect(world).await;
        let _expiring = hold(Plain.call(&connect(world).await, "a").ttl(ms(400))).await;
        let waiter = queue(Plain.call(&there, "a")).await;
        served_within(ms(400) - SETTLE + 2 * ROUND_TRIP, waiter).await;
    });
}

#[test]
fn p3_a_waiter_is_woken_when_masters_come_back() {
    play(3, async |world| {
        let _held = hold_plain(world).await;
        let waiter = queue_plain(world).await;
        world.restart_all();
        served_within(ms(20) + 7 * ROUND_TRIP, waiter).await;
    });
}

/// The holder was expected to wake the waiter, so the waiter polls only once a second.
#[test]
fn p3_the_next_poll_finds_that_an_operator_has_deleted_the_lock() {
    play(3, async |world| {
        let _held = hold_plain(world).await;
        let waiter = queue_plain(world).await;
        run_everywhere(world, "DEL a");
        served_within(ms(1_000), waiter).await;
    });
}

#[test]
fn p3_a_release_between_a_refusal_and_the_join_is_not_missed() {
    play(3, async |world| {
        for retry in [Retry::default(), Retry::default().attempts(1_000)] {
            for after in (0..12).step_by(2).map(ms) {
                let held = hold_plain(world).await;
                let request = connect(world).await.lock("a").retry(retry);
                let waiter = tokio::spawn(async { Held::One(request.await.unwrap()) });
                sleep(after).await;
                drop(held);
                served_within(4 * ROUND_TRIP, waiter).await;
            }
        }
    });
}

#[test]
fn p3_a_release_ends_a_pause() {
    let scenario = async |world: &World, room: Room| {
        let held = hold(room.rival(&connect(world).await)).await;
        let waiter = queue(room.call(&connect_with(world, 2, Duration::MAX).await)).await;
        sleep(ms(2_500)).await;
        drop(held);
        served_within(room.hand_over() + ROUND_TRIP, waiter).await;
    };
    Room::play(|_| true, scenario);
}
