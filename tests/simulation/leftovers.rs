//! A key that a dead client left on a minority of masters keeps no waiter from a free lock (P3), also on the master with the queue.

use std::cell::Cell;
use std::future::pending;
use std::rc::Rc;

use redquorum::{Redlock, Wait};
use tokio::time::sleep;

use super::clock::{ms, now};
use super::liveness::{LATENCY, START, healthy, simulate};
use super::wish::Kind;

const LEFTOVER: &str = "0123456789ab0123456789ab81234567890123456789";

fn assert_served(count: usize, stale: &[usize], kind: Kind, held_for: u64) {
    let is_served = Rc::new(Cell::new(false));
    let shared = is_served.clone();
    let task = move |redlock: Redlock, task| {
        let is_served = shared.clone();
        async move {
            if task == 0 {
                // It expires, so that no release wakes the waiter.
                let _held = redlock.lock("a").ttl(ms(held_for)).await.unwrap();
                return pending().await;
            }
            sleep(ms(100)).await;
            let request = redlock.lock("a").wait(Wait::Forever);
            drop(kind.acquire(request).await.unwrap());
            is_served.set(true);
        }
    };
    // These seeds have two clients.
    let mut settings = (1..).step_by(4).map(|seed| healthy(seed, LATENCY));
    let setting = settings.find(|setting| setting.masters == count).unwrap();
    let limit = START + ms(held_for) + ms(2_200);
    simulate(setting, 2, limit, task, |world| {
        for master in stale.iter().filter(|_| now() < START) {
            world.masters[*master].plant("a", LEFTOVER);
        }
        !is_served.get()
    });
    assert!(
        is_served.get(),
        "{kind:?} waits behind {stale:?} of {count}, after a hold of {held_for} ms"
    );
}

#[test]
fn p3_a_waiter_finds_a_lock_free_beside_leftovers() {
    for (kind, held_for) in [
        (Kind::Alone, 300),
        (Kind::Shared, 300),
        (Kind::Alone, 2_300),
    ] {
        for first in 0..3 {
            assert_served(3, &[first], kind, held_for);
        }
        for first in 0..5 {
            for second in 0..first {
                assert_served(5, &[first, second], kind, held_for);
            }
        }
    }
}
