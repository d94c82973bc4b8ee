//! Lengthening a key to its minimum hold: on which masters, and for how long.

use crate::core::record::extend::Lengthening;
use crate::core::record::{LockRecord, TakeStatus};

use crate::at_millis;
use crate::helpers::{granted, held, ms, set, ttl};

#[test]
fn a_minimum_hold_is_set_first_on_the_masters_that_missed_the_request() {
    for (take, is_set) in [
        (TakeStatus::Missed, true),
        (TakeStatus::Broken, true),
        (TakeStatus::Unanswered, false),
        (TakeStatus::Declined, false),
    ] {
        let mut record = held([granted(0), granted(0), take]);
        let expected = Lengthening {
            set_first: set(if is_set { &[2] } else { &[] }),
            life: ttl(4_900),
        };
        assert_eq!(record.lengthen(at_millis(100), ms(5_000)), Some(expected));
    }
}

#[test]
fn a_minimum_hold_counts_from_its_restart_and_never_shortens_the_key() {
    let mut record = held([granted(0); 3]);
    let life = |record: &mut LockRecord, now, hold| {
        let plan = record.lengthen(at_millis(now), ms(hold));
        plan.map(|plan| plan.life.as_millis())
    };
    assert_eq!(life(&mut record, 100, 1_000), None, "the request covers it");
    assert_eq!(life(&mut record, 2_000, 2_000), None, "it is over");
    record.restart_min_hold(at_millis(300));
    assert_eq!(life(&mut record, 400, 1_000), Some(1_000));
    assert_eq!(life(&mut record, 400, 2_000), Some(1_900));
}
