//! Negative controls: each breaks the protocol in one way, and the model must
//! find what comes of it. Steps are those of a shortest counter-example.

use crate::main_model::exploration::explore;
use crate::main_model::promise::Promise;
use crate::main_model::setting::{Mutation, Setting};

/// Only the promise that is to be broken is looked at, and nothing is expected
/// to be seen before.
fn broken(name: &'static str, promise: &'static [Promise]) -> Setting {
    Setting {
        promises: promise,
        expects: &[],
        ..Setting::new(name)
    }
}

#[test]
fn s01_half_of_the_masters_as_a_quorum() {
    let setting = Setting {
        mutation: Some(Mutation::HalfQuorum),
        ..broken("S1: half is a quorum", &[Promise::OneHolder])
    };
    explore::<4>(setting).breaks(Promise::OneHolder, 10);
}

#[test]
fn s02_a_lease_from_the_decision() {
    let setting = Setting {
        mutation: Some(Mutation::LeaseFromDecision),
        ..broken("S2: lease from the decision", &[Promise::OneHolder])
    };
    explore::<3>(setting).breaks(Promise::OneHolder, 12);
}

#[test]
fn s02_a_lease_from_the_last_question() {
    let setting = Setting {
        rounds: [1, 2],
        reasks: 1,
        ttl: [1, 1],
        mutation: Some(Mutation::LeaseFromLastQuestion),
        ..broken("S2: lease from the last question", &[Promise::OneHolder])
    };
    explore::<3>(setting).breaks(Promise::OneHolder, 17);
}

#[test]
fn s14_a_tie_break_that_counts_a_grant_twice() {
    let setting = Setting {
        reasks: 1,
        ttl: [1, 1],
        mutation: Some(Mutation::GrantCountedTwice),
        ..broken("S14: a grant counted twice in a tie", &[Promise::OneHolder])
    };
    explore::<3>(setting).breaks(Promise::OneHolder, 11);
}

#[test]
fn s06_a_tie_break_with_a_fresh_token() {
    let setting = Setting {
        reasks: 1,
        ttl: [1, 1],
        mutation: Some(Mutation::FreshTokenInTie),
        ..broken("S6: a fresh token in a tie", &[Promise::NoOrphan])
    };
    explore::<3>(setting).breaks(Promise::NoOrphan, 8);
}

#[test]
fn s02_no_drift_and_a_clock_that_jumps() {
    let setting = Setting {
        jumps: 1,
        ..broken("S2: drift 0, a clock jumps", &[Promise::OneHolder])
    };
    explore::<3>(setting).breaks(Promise::OneHolder, 12);
}

#[test]
fn s04_s07_one_token_for_all_rounds_and_requests_out_of_order() {
    let setting = Setting {
        rounds: [2, 1],
        ttl: [1, 1],
        mutation: Some(Mutation::OneTokenUnordered),
        ..broken("S4, S7: one token, out of order", &[Promise::OneHolder])
    };
    explore::<2>(setting).breaks(Promise::OneHolder, 14);
}

#[test]
fn s06_a_release_to_those_that_granted() {
    let setting = Setting {
        mutation: Some(Mutation::ReleaseToGranted),
        ..broken("S6: released where granted", &[Promise::NoOrphan])
    };
    explore::<3>(setting).breaks(Promise::NoOrphan, 3);
}

#[test]
fn s07_a_release_that_overtakes() {
    let promise = &[Promise::NothingAfterRelease];
    let setting = Setting {
        mutation: Some(Mutation::Unordered),
        ..broken("S7: out of order", promise)
    };
    explore::<3>(setting).breaks(Promise::NothingAfterRelease, 4);
}

#[test]
fn s07_a_lost_connection_that_is_not_killed() {
    let setting = Setting {
        reconnects: 1,
        kills: false,
        ..broken("S7: lost connection not killed", &[Promise::NoOrphan])
    };
    explore::<3>(setting).breaks(Promise::NoOrphan, 5);
}

#[test]
fn s07_a_release_that_is_lost_with_its_connection() {
    let setting = Setting {
        reconnects: 1,
        mutation: Some(Mutation::ReleaseForgotten),
        ..broken("S7: lost release not repeated", &[Promise::NoOrphan])
    };
    explore::<3>(setting).breaks(Promise::NoOrphan, 4);
}

#[test]
fn s09_a_repair_counts_without_a_reply() {
    let setting = Setting {
        extensions: [1, 0],
        mutation: Some(Mutation::ReseedCounts),
        ..broken("S9: a repair is not awaited", &[Promise::OneHolder])
    };
    explore::<3>(setting).breaks(Promise::OneHolder, 18);
}

#[test]
fn s13_no_quarantine() {
    let setting = Setting {
        crashes: 1,
        ttl: [1, 1],
        quarantine: 0,
        ..broken("S13: no quarantine", &[Promise::OneHolder])
    };
    explore::<3>(setting).breaks(Promise::OneHolder, 11);
}

#[test]
fn s10_an_extension_that_shortens_keys() {
    let setting = Setting {
        extensions: [1, 0],
        shorter: 1,
        mutation: Some(Mutation::ExtensionShortens),
        ..broken("S10: an extension shortens keys", &[Promise::OneHolder])
    };
    explore::<3>(setting).breaks(Promise::OneHolder, 13);
}

#[test]
fn s10_a_fixed_ttl_below_the_lease_or_the_extension() {
    for (mutation, shorter, steps) in [
        (Mutation::FixedBelowLease, 1, 13),
        (Mutation::FixedBelowExtension, 0, 17),
    ] {
        let setting = Setting {
            extensions: [1, 0],
            shorter,
            fixed_ttl: Some(1),
            mutation: Some(mutation),
            ..broken("S10: a fixed TTL is too short", &[Promise::OneHolder])
        };
        explore::<3>(setting).breaks(Promise::OneHolder, steps);
    }
}

#[test]
fn s13_a_quarantine_of_the_shorter_ttl_is_a_tick_too_short() {
    let setting = Setting {
        crashes: 1,
        quarantine: 1,
        ttl: [2, 1],
        ..broken("S13: quarantine of the shorter TTL", &[Promise::OneHolder])
    };
    explore::<3>(setting).breaks(Promise::OneHolder, 12);
}

#[test]
fn s13_a_server_that_takes_another_s_place_is_as_old_as_it_says() {
    let setting = Setting {
        replacements: 1,
        ttl: [1, 1],
        quarantine: 1,
        mutation: Some(Mutation::AgeBelieved),
        ..broken(
            "S13: the age of another server believed",
            &[Promise::OneHolder],
        )
    };
    explore::<3>(setting).breaks(Promise::OneHolder, 11);
}

/// Larger bounds. `make model` selects these tests by the name of the module.
mod deep {
    use super::*;

    #[test]
    #[ignore = "deep"]
    fn s04_s07_one_token_for_all_rounds_and_requests_out_of_order() {
        let setting = Setting {
            rounds: [2, 1],
            ttl: [1, 1],
            mutation: Some(Mutation::OneTokenUnordered),
            promises: &[Promise::OneHolder],
            expects: &[],
            ..Setting::new("S4, S7: one token, out of order")
        };
        explore::<3>(setting).breaks(Promise::OneHolder, 13);
    }
}
