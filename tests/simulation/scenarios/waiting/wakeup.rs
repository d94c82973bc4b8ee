//! A waiter is served long before its next poll, which is a second after it has joined. It makes no
//! attempts until it is woken.

use redquorum::{LockError, Retry};
use redquorum_test_support::held::Held;
use redquorum_test_support::kind::Kind::{Plain, Resume, Shared};
use tokio::time::sleep;

use super::{
    ROUND_TRIP, Room, SETTLE, connect, delay_newest, hold, hold_plain, play, queue, queue_plain,
    run_everywhere, served_within,
};
use crate::engine::clock::{ms, now};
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

/// That is how another library releases.
#[test]
fn p3_a_waiter_is_woken_by_deletion() {
    let scenario = async |world: &World, room: Room| {
        let key = room.kind.key("a");
        world.masters[0].plant(&key, "theirs");
        let waiter = queue(room.call(&connect(world).await)).await;
        // The master sends its notifications at each tenth of a second.
        sleep(ms(299) - ms(u64::from(now().subsec_millis() % 100))).await;
        run_everywhere(world, &format!("DEL {key}"));
        served_within(room.hand_over(), waiter).await;
    };
    Room::play(|_| true, scenario);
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

/// The holder was expected to wake the waiter, so the key is not tracked.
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

/// Nobody has told that holder of the first waiter. The next one that joins does.
#[test]
fn p3_a_holder_that_came_between_wakes_the_first_waiter() {
    play(1, async |world| {
        let _deleted = hold_plain(world).await;
        let first = queue_plain(world).await;
        run_everywhere(world, "DEL a");
        let between = connect(world).await.lock("a").try_once().await.unwrap();
        let last = queue_plain(world).await;
        drop(between);
        served_within(2 * ROUND_TRIP, first).await;
        served_within(2 * ROUND_TRIP, last).await;
    });
}

/// A wait begins and ends with an attempt.
fn assert_was_idle(error: &LockError) {
    let is_idle = matches!(error, LockError::WaitedTooLong { attempts: 2, .. });
    assert!(is_idle, "{error}");
}

#[test]
fn p3_a_waiter_is_idle_however_the_holder_came_by_the_lock() {
    play(1, async |world| {
        let holder = connect(world).await;
        let _lock = hold(Resume.call(&holder, "resumed")).await;
        let _share = hold(Shared.call(&holder, "read")).await;
        let permit = holder.lock("resumed").one_of(1).await.unwrap();
        let ticket = permit.detach(ms(10_000)).await.unwrap();
        let _permit = holder.resume(&ticket).await.unwrap();
        let other = holder.lock("other").await.unwrap();
        world.masters[0].plant("leftover", other.token());
        for resource in ["resumed", "{resumed}:permit:0", "read", "leftover"] {
            let request = connect(world).await.lock(resource).wait(ms(300));
            assert_was_idle(&request.await.unwrap_err());
        }
    });
}

#[test]
fn p3_a_late_reply_to_a_join_causes_no_attempts() {
    for masters in [1, 3] {
        play(masters, async |world| {
            let _held = hold_plain(world).await;
            let request = connect(world).await.lock("a").wait(ms(4_000));
            let waiter = tokio::spawn(request.into_future());
            sleep(SETTLE).await;
            delay_newest(world, ms(50));
            assert_was_idle(&waiter.await.unwrap().unwrap_err());
        });
    }
}
