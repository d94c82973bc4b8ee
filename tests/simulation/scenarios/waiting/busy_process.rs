//! A process whose tasks take a lock again and again lets other clients have their turns (P3).

use redquorum::{Redlock, Retry};
use tokio::time::sleep;

use super::{ROUND_TRIP, five_masters, longest, ten_turns};
use crate::engine::clock::{ms, now};
use crate::engine::harness::START;
use crate::engine::world::World;

async fn busy(redlock: Redlock, _task: usize) {
    loop {
        let _lock = redlock.lock("a").await.unwrap();
        sleep(ms(1)).await;
    }
}

/// A process hands a lock on within itself for 10 ms.
#[test]
fn p3_a_busy_process_lets_another_have_its_turn() {
    for tasks in [1, 2, 64] {
        let longest = longest(five_masters(2), tasks, ten_turns, busy, |_| {});
        assert!(longest <= ms(10) + 6 * ROUND_TRIP, "{tasks}: {longest:?}");
    }
}

#[test]
fn p3_a_distant_process_has_its_turn_beside_a_busy_one() {
    let delay = ms(5);
    let distance = |world: &World| {
        for master in 0..5 {
            world.delay(0, master, delay);
        }
    };
    let longest = longest(five_masters(2), 8, ten_turns, busy, distance);
    assert!(longest <= 5 * (ROUND_TRIP + 2 * delay), "{longest:?}");
}

/// Another library joins no queue, and asks about every 50 ms.
#[test]
fn a_client_that_polls_has_its_turn_beside_a_busy_process() {
    let poll = async |redlock: Redlock| loop {
        sleep(ms(50)).await;
        if redlock.lock("a").try_once().await.is_ok() {
            break vec![now() - START];
        }
    };
    let took = longest(five_masters(2), 8, poll, busy, |_| {});
    assert!(took <= ms(1_000), "{took:?}");
}

#[test]
fn p3_short_pauses_do_not_overtake_a_waiter() {
    let busy = async |redlock: Redlock, _task| {
        let retry = Retry::default().attempts(1000).base(ms(20)).cap(ms(20));
        loop {
            let _lock = redlock.lock("a").retry(retry).await.unwrap();
            sleep(ms(1)).await;
        }
    };
    let waits = [1, 2, 64].map(|tasks| longest(five_masters(2), tasks, ten_turns, busy, |_| {}));
    assert!(
        waits.iter().all(|wait| *wait <= ms(10) + 8 * ROUND_TRIP),
        "{waits:?}"
    );
}
