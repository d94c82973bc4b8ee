//! A key that a dead client left on a minority of masters keeps nobody from a free lock (P2, P3).

use std::future::pending;
use std::time::Duration;

use redquorum::{Redlock, Wait};
use tokio::time::sleep;

use crate::engine::clock::{ms, now};
use crate::engine::harness::{START, first_result};
use crate::engine::sickness::LEFTOVER;
use crate::scenarios::two_clients;
use crate::workload::lock_spec::Kind;

/// When the waiter asks, counted from the holder's request.
const ASKED: Duration = ms(100);

#[derive(Clone, Copy, Debug)]
struct Case<'a> {
    masters: usize,
    stale: &'a [usize],
    kind: Kind,
    wait: Wait,
    held_for: Duration,
    /// The waiter's path to this master becomes slower by this time.
    slowed: Option<(usize, Duration)>,
}

const WAITER: Case = Case {
    masters: 3,
    stale: &[],
    kind: Kind::Alone,
    wait: Wait::Forever,
    held_for: ms(300),
    slowed: None,
};

/// Asserts that the request is granted within this time after the lock became free. Returns whether
/// it has queued behind a leftover.
fn assert_served(case: Case, within: Duration) -> bool {
    let (kind, wait, held_for) = (case.kind, case.wait, case.held_for);
    let task = async move |redlock: Redlock, task| {
        if task == 0 {
            // It expires, so that no release wakes the waiter.
            let _held = redlock.lock("a").ttl(held_for).await.unwrap();
            return pending().await;
        }
        sleep(ASKED).await;
        let request = redlock.lock("a").wait(wait);
        kind.acquire(request).await.ok().map(drop)
    };
    let setting = two_clients(case.masters);
    // Just before a single attempt, or when a waiter has queued.
    let slowed_at = match wait {
        Wait::No => START + ASKED - ms(5),
        _ => START + held_for,
    };
    let mut has_queued = false;
    let served = first_result(setting, 2, START + held_for + within, task, |world| {
        for master in case.stale.iter().filter(|_| now() < START) {
            world.masters[*master].plant("a", LEFTOVER);
        }
        if let Some((master, delay)) = case.slowed.filter(|_| now() >= slowed_at) {
            world.delay(1, master, delay);
        }
        has_queued |= case.stale.iter().any(|at| world.masters[*at].has_queue());
    });
    assert!(served.is_some(), "{case:?}");
    has_queued
}

#[test]
fn p3_a_waiter_finds_a_lock_free_beside_leftovers() {
    for (kind, held_for) in [
        (Kind::Alone, 300),
        (Kind::Shared, 300),
        (Kind::Alone, 2_300),
    ] {
        let held_for = ms(held_for);
        let case = |masters, stale: &[usize]| {
            let case = Case {
                masters,
                stale,
                kind,
                held_for,
                ..WAITER
            };
            assert_served(case, ms(100))
        };
        let pairs = (0..5).flat_map(|first| (0..first).map(move |second| [first, second]));
        assert_ne!(pairs.filter(|stale| case(5, stale)).count(), 0);
        assert_ne!((0..3).filter(|stale| case(3, &[*stale])).count(), 0);
    }
}

#[test]
fn p2_p3_a_lock_is_granted_beside_a_leftover_and_a_master_that_has_slowed_down() {
    for (wait, held_for, within) in [(Wait::Forever, 300, 4_000), (Wait::No, 60, 1_100)] {
        for (stale, slow) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
            for delay in [15, 60].map(ms) {
                let case = Case {
                    stale: &[stale],
                    wait,
                    held_for: ms(held_for),
                    slowed: Some((slow, delay)),
                    ..WAITER
                };
                assert_served(case, ms(within));
            }
        }
    }
}
