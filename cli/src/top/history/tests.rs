use tokio::time::Instant;

use super::*;
use crate::top::sample::Holder;

const SECOND: Duration = Duration::from_secs(1);

/// Feeds a history with samples at given times.
struct Watch {
    history: SampleHistory,
    origin: Instant,
    listing_time: Duration,
}

impl Watch {
    fn new() -> Self {
        let rules = StatusRules {
            stuck_after: 5 * SECOND,
            leaders: vec![Name::new(b"leader:")],
        };
        Self {
            history: SampleHistory::new(rules),
            origin: Instant::now(),
            listing_time: Duration::ZERO,
        }
    }

    /// Takes a sample at each of these seconds, and returns the last table.
    fn at(
        &mut self,
        seconds: impl IntoIterator<Item = u32>,
        locks: impl Fn(u32) -> Vec<Lock>,
    ) -> Vec<Row> {
        let mut rows = Vec::new();
        for second in seconds {
            let start = self.origin + second * SECOND;
            let end = start + self.listing_time;
            rows = self
                .history
                .record(SampleSpan { start, end }, locks(second));
        }
        rows
    }
}

/// A holder whose remaining time never falls, so that it seems to extend its lock.
fn holder(name: &str, acquisition: u32) -> Holder {
    Holder {
        token: format!("{name}:{acquisition}"),
        name: name.to_owned(),
        origin: None,
        stated_age: Duration::ZERO,
        state: HolderState::Held,
        remaining: 9 * SECOND,
    }
}

fn expiring(name: &str, remaining: Duration) -> Holder {
    Holder {
        remaining,
        ..holder(name, 0)
    }
}

fn lock(name: &str, holder: Holder, waiters: usize) -> Lock {
    Lock {
        name: name.into(),
        kind: LockKind::Exclusive,
        holders: vec![holder],
        waiters,
        has_leader: false,
    }
}

fn states(rows: &[Row]) -> Vec<LockStatus> {
    rows.iter().map(|row| row.state).collect()
}

#[test]
fn a_hung_lock_is_first_among_a_thousand_after_six_seconds() {
    let crowds: [fn(u32, u32) -> Lock; 4] = [
        |number, _| lock(&format!("extended{number}"), holder("other", 0), 0),
        |number, second| lock(&format!("busy{number}"), holder("web-2", second), 3),
        |number, second| lock(&format!("new{number}-{second}"), holder("web-2", 0), 0),
        |number, second| {
            let holder = expiring("web-2", (600 - second) * SECOND);
            lock(&format!("long-ttl{number}"), holder, 0)
        },
    ];
    for crowd in crowds {
        for (waiters, state) in [(0, LockStatus::Long), (1, LockStatus::Stuck)] {
            let mut watch = Watch::new();
            watch.listing_time = SECOND / 5;
            let rows = watch.at(0..=6, |second| {
                let mut locks: Vec<_> = (0..998).map(|number| crowd(number, second)).collect();
                locks.push(lock("z-hot", holder("web-1", second), 1));
                locks.push(lock("z-hung", holder("web-2", 0), waiters));
                locks
            });
            assert_eq!(rows.len(), 1_000);
            assert_eq!(rows[0].name, b"z-hung");
            assert_eq!(rows[0].group(), (state, Some("web-2")));
            assert_eq!(rows[0].changes, 0);
            let hot = rows.iter().find(|row| row.name == b"z-hot").unwrap();
            assert_eq!((hot.state, hot.changes), (LockStatus::Hot, 6));
        }
    }
}

#[test]
fn a_hot_lock_stays_in_the_table_while_samples_miss_it() {
    let mut watch = Watch::new();
    let every_third =
        |second| Vec::from_iter((second % 3 == 0).then(|| lock("a", holder("web", second), 0)));
    assert!(watch.at(0..9, every_third).is_empty());
    for second in 9..30 {
        let rows = watch.at([second], every_third);
        assert_eq!(states(&rows), [LockStatus::Hot]);
        assert_eq!(rows[0].holds.len(), usize::from(second % 3 == 0));
    }
    assert!(watch.at(30..40, |_| Vec::new()).is_empty());
}

#[test]
fn a_lock_is_hot_only_after_three_changes() {
    use LockStatus::{Held, Hot};
    for step in [1, 3] {
        let mut watch = Watch::new();
        for (changes, state) in (0..).zip([Held, Held, Held, Hot]) {
            let second = changes * step;
            let rows = watch.at([second], |_| vec![lock("a", holder("web", changes), 0)]);
            assert_eq!(states(&rows), [state], "{changes} changes");
            watch.at(second + 1..second + step, |_| Vec::new());
        }
    }
}

#[test]
fn a_hot_lock_can_hang_and_one_change_does_not_make_it_hot_again() {
    let mut watch = Watch::new();
    let hangs = |second: u32| vec![lock("a", holder("web", second.min(20)), 1)];
    assert_eq!(states(&watch.at(0..25, hangs)), [LockStatus::Hot]);
    assert_eq!(states(&watch.at([25], hangs)), [LockStatus::Stuck]);
    watch.at(26..40, hangs);
    let rows = watch.at([40], |_| vec![lock("a", holder("next", 0), 1)]);
    assert_eq!(rows[0].group(), (LockStatus::Held, Some("next")));
    assert_eq!(rows[0].changes, 21);
}

#[test]
fn an_age_survives_samples_that_miss_the_holder_and_an_outage() {
    let mut watch = Watch::new();
    let hung = |_| vec![lock("a", holder("web", 0), 1)];
    let attempt = Holder {
        state: HolderState::Leftover,
        ..holder("rival", 0)
    };
    watch.at([0], hung);
    watch.at(1..20, |_| Vec::new());
    watch.at([20], |_| vec![lock("a", attempt.clone(), 0)]);
    let rows = watch.at([3_600], hung);
    assert_eq!(rows[0].holds.len(), 1);
    assert_eq!(rows[0].holds[0].age, 3_600 * SECOND);
    assert_eq!(rows[0].changes, 0);
}

#[test]
fn a_dead_holder_is_no_longer_seen_to_extend() {
    let rows = Watch::new().at(0..=9, |second| {
        let left = |extended: u32| (10 + extended - second) * SECOND;
        let last_due = second / 3 * 3;
        vec![
            lock("dead", expiring("a", left(0)), 1),
            lock("dies", expiring("b", left(last_due.min(3))), 1),
            lock("lives", expiring("c", left(last_due)), 1),
        ]
    });
    let holds = rows.iter().map(|row| &row.holds[0]);
    let seen: Vec<_> = holds
        .map(|hold| (&*hold.holder, hold.since_extension))
        .collect();
    assert_eq!(
        seen,
        [
            ("b", Some(6 * SECOND)),
            ("c", Some(Duration::ZERO)),
            ("a", None)
        ]
    );
}

#[test]
fn slow_listings_and_slow_clocks_add_no_age_and_no_extension() {
    let mut watch = Watch::new();
    watch.listing_time = 4 * SECOND;
    // The first listing reads the lock last, and the second reads it first.
    let rows = watch.at([0, 1_000], |second| {
        let passed = (second.max(4) * SECOND).mul_f64(0.991);
        vec![lock("a", expiring("web", 3_600 * SECOND - passed), 0)]
    });
    assert_eq!(rows[0].holds[0].age, 996 * SECOND);
    assert_eq!(rows[0].holds[0].since_extension, None);
}

#[test]
fn one_old_reader_blocks_but_a_semaphore_is_stuck_only_if_all_permits_are() {
    for (kind, others, state) in [
        (LockKind::Shared, 1, LockStatus::Stuck),
        (LockKind::Shared, 63, LockStatus::Stuck),
        (LockKind::Permits, 0, LockStatus::Stuck),
        (LockKind::Permits, 1, LockStatus::Long),
        (LockKind::Permits, 63, LockStatus::Long),
    ] {
        let rows = Watch::new().at(0..=5, |second| {
            let mut lock = Lock {
                kind,
                ..lock("a", holder("hung", 0), 1)
            };
            let busy = (0..others).map(|number| holder(&format!("busy{number}"), second));
            lock.holders.extend(busy);
            vec![lock]
        });
        assert_eq!(rows[0].group(), (state, Some("hung")));
        assert_eq!(rows[0].holds.len(), others + 1);
        assert_eq!(rows[0].changes, 5 * others);
    }
}

#[test]
fn readers_and_writers_share_a_row_and_a_semaphore_has_its_own() {
    let rows = Watch::new().at(0..=5, |second| {
        let kind = [LockKind::Shared, LockKind::Exclusive][second as usize % 2];
        vec![
            Lock {
                kind,
                ..lock("a", holder("web", second), 0)
            },
            Lock {
                kind: LockKind::Permits,
                ..lock("a", holder("gpu", 0), 0)
            },
        ]
    });
    assert_eq!(states(&rows), [LockStatus::Long, LockStatus::Hot]);
    assert_eq!(rows[1].changes, 5);
}

#[test]
fn tickets_and_leftovers_can_be_stuck_but_no_minimum_hold() {
    for (state, expected) in [
        (HolderState::Detached, LockStatus::Stuck),
        (HolderState::Leftover, LockStatus::Stuck),
        (HolderState::MinHold, LockStatus::Held),
    ] {
        let holder = Holder {
            state,
            ..holder("web", 0)
        };
        let rows = Watch::new().at([0, 60], |_| vec![lock("a", holder.clone(), 1)]);
        assert_eq!(states(&rows), [expected]);
    }
}

#[test]
fn a_named_leader_comes_last_unless_it_keeps_changing() {
    let rows = Watch::new().at(0..=5, |second| {
        vec![
            lock("leader:steady", holder("a", 0), 2),
            lock("leader:unsteady", holder("b", second), 2),
            lock("unnamed", holder("c", 0), 2),
        ]
    });
    assert_eq!(
        states(&rows),
        [LockStatus::Stuck, LockStatus::Hot, LockStatus::Leader]
    );
}

#[test]
fn an_ordinary_holder_that_follows_a_leader_can_be_stuck() {
    let mut watch = Watch::new();
    let leader = Lock {
        has_leader: true,
        ..lock("a", holder("web", 0), 2)
    };
    let rows = watch.at(0..=5, |_| vec![leader.clone()]);
    assert_eq!(states(&rows), [LockStatus::Leader]);
    let rows = watch.at(6..=11, |_| vec![lock("a", holder("web", 1), 2)]);
    assert_eq!(states(&rows), [LockStatus::Stuck]);
}

#[test]
fn ever_new_names_are_forgotten_before_a_hot_lock() {
    let mut watch = Watch::new();
    watch.at(0..4, |second| vec![lock("z", holder("web", second), 0)]);
    let rows = watch.at(4..8, |second| {
        let order = |number| lock(&format!("{second}-{number}"), holder("web", 0), 0);
        (0..4_000).map(order).collect()
    });
    assert_eq!(watch.history.locks.len(), 4_000 + MAX_ABSENT_LOCKS);
    assert_eq!(rows[0].name, b"z");
    watch.at(8..8 + FORGET_AFTER_SAMPLES, |_| Vec::new());
    assert!(watch.history.locks.is_empty());
}

#[test]
fn the_tokens_of_former_holders_are_forgotten() {
    let rows = Watch::new().at(0..=4, |second| {
        vec![lock("a", holder("web", second % 4), 0)]
    });
    assert_eq!(rows[0].holds[0].age, Duration::ZERO);
}

#[test]
fn a_stated_age_counts_unless_an_earlier_sample_refutes_it() {
    let an_hour_old = |acquisition| {
        let holder = Holder {
            stated_age: 3_600 * SECOND,
            ..holder("web-2", acquisition)
        };
        vec![lock("order", holder, 1)]
    };
    let mut watch = Watch::new();
    for (second, acquisition, age, state) in [
        (0, 0, 3_600, LockStatus::Stuck),
        (2, 0, 3_602, LockStatus::Stuck),
        (3, 1, 1, LockStatus::Held),
    ] {
        let rows = watch.at([second], |_| an_hour_old(acquisition));
        assert_eq!((rows[0].holds[0].age, rows[0].state), (age * SECOND, state));
    }
}
