//! The first waiter sleeps until a minimum hold ends. `sick_minority.rs` checks that under contention.

use redquorum::Retry;
use tokio::time::sleep;

use super::{ROUND_TRIP, SETTLE, connect, delay_newest, play, queue_plain, served_within};
use crate::engine::clock::ms;
use crate::engine::world::World;

/// Leaves a minimum hold on the lock `a`.
async fn leave_hold(world: &World, millis: u64) {
    let request = connect(world).await.lock("a").min_hold(ms(millis));
    request.await.unwrap().release().await.unwrap();
}

#[test]
fn a_forced_unlock_of_a_minimum_hold_wakes_the_first_waiter() {
    for masters in [1, 3] {
        for millis in [950, 5_000] {
            play(masters, async move |world| {
                let operator = connect(world).await;
                leave_hold(world, millis).await;
                let (first, second) = (queue_plain(world).await, queue_plain(world).await);
                let lock = operator.find("a").await.unwrap().pop().unwrap();
                assert_eq!(operator.unlock(&lock).await.unwrap(), 1);
                let _held = served_within(3 * ROUND_TRIP, first).await;
                assert!(!second.is_finished());
            });
        }
    }
}

/// The waiter's join is slower than its next attempt.
#[test]
fn a_last_attempt_is_not_made_before_the_minimum_hold_ends() {
    for masters in [1, 3] {
        for is_fair in [false, true] {
            play(masters, async move |world| {
                leave_hold(world, 900).await;
                let waiter = connect(world).await;
                delay_newest(world, ms(10));
                let request = waiter.lock("a").retry(Retry::default().attempts(2));
                let request = if is_fair { request.fair() } else { request };
                let waiting = tokio::spawn(request.into_future());
                sleep(4 * SETTLE).await;
                delay_newest(world, ms(0));
                drop(waiting.await.unwrap().unwrap());
            });
        }
    }
}
