//! Released items that the library no longer uses. `server_identity.rs` has `Tenure`.
#![allow(deprecated)]

use std::time::Duration;

use proptest::prelude::*;
use redquorum::core::Vote::{Absent, Yes};
use redquorum::core::{AcquireVerdict, Age, Evidence, Quarantine, Spread};

use crate::acquire::{Acquire, Refused, refused_rounds};
use crate::at_millis;
use crate::helpers::{ms, ttl};
use crate::round::{Reply, Round};

/// The share of all random numbers for which it asks, in thousandths.
fn chance(spread: Spread, missed: u32) -> usize {
    let randoms = (0..1_000).map(|nth| u64::MAX / 2_000 * (2 * nth + 1));
    randoms
        .filter(|random| spread.asks(missed, *random))
        .count()
}

#[test]
fn s13_only_a_master_that_keeps_all_is_exempt_from_the_quarantine() {
    let remaining = |keeps_all| {
        let age = Age::since(at_millis(100));
        let evidence = Evidence { age, keeps_all };
        Quarantine::of(ms(1_000)).remaining(ttl(1), &evidence, || at_millis(400))
    };
    assert_eq!([true, false].map(remaining), [Duration::ZERO, ms(700)]);
}

#[test]
fn a_spread_is_restored_from_its_level_up_to_a_limit() {
    let levels = [0, 77, 2_048, u32::MAX].map(|level| Spread::at(level).level());
    assert_eq!(levels, [0, 77, 2_048, 2_048]);
}

#[test]
fn two_steps_of_the_level_halve_the_chance_and_a_missed_release_doubles_it() {
    let chances = [0, 31, 32, 64, 96, 128].map(|level| chance(Spread::at(level), 0));
    assert_eq!(chances, [1_000, 1_000, 707, 500, 354, 250]);
    let chances = [1, 2, 3, u32::MAX].map(|missed| chance(Spread::at(192), missed));
    assert_eq!(chances, [250, 500, 1_000, 1_000]);
    assert!(Spread::at(64).asks(0, u64::MAX / 2));
    assert!(!Spread::at(64).asks(0, u64::MAX / 2 + 1));
}

#[test]
fn a_taken_slot_adds_two_steps_and_each_idle_one_takes_one_after_a_decay() {
    let mut spread = Spread::default();
    spread.taken();
    assert_eq!(chance(spread, 0), 500);
    spread.taken();
    assert_eq!(spread.level(), 62 + 64);
    spread.idle(1);
    assert_eq!(spread.level(), 123 - 64);
    spread.idle(u32::MAX);
    assert_eq!(spread, Spread::default());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    #[allow(deprecated)]
    fn the_deprecated_again_forgets_the_refusals_alone(Refused { round, .. } in refused_rounds()) {
        let before = round.tally();
        let after = *round.round.again().tally();
        prop_assert_eq!((after.yes(), after.absent()), (before.yes(), before.absent()));
        prop_assert!(after.no().is_empty() && !before.no().is_empty());
        prop_assert_eq!(round.round.again().verdict(), AcquireVerdict::Pending);
    }

    #[test]
    #[allow(deprecated)]
    fn the_deprecated_again_goes_on_as_if_nobody_had_refused(
        Refused { round, replies } in refused_rounds()
    ) {
        let mut other = Acquire::new(round.tally().quorum(), round.ask, round.started);
        let tally = round.tally();
        let started = round.started;
        for master in 0..tally.quorum().masters() {
            if tally.yes().contains(master) {
                other.vote(master, Yes, started);
            } else if tally.absent().contains(master) {
                other.vote(master, Absent, started);
            }
        }
        let mut again = round.round.again();
        for Reply { master, vote, now } in replies {
            let verdict = again.vote(master, vote, now);
            let others = other.vote(master, vote, now);
            prop_assert_eq!(Acquire::said(verdict), Acquire::said(others));
            prop_assert_eq!(*again.tally(), other.tally());
        }
    }
}
