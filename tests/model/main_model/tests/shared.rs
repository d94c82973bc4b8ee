//! A lock that some clients share, and that another wants alone.
//!
//! Two readers and a writer meet the faults of the main model. The writer must always be alone.

use crate::main_model::event::Event::*;
use crate::main_model::exploration::{explore, explore_among};
use crate::main_model::promise::Promise;
use crate::main_model::setting::{Mutation, Setting};

/// A and B share the lock, C wants it alone.
pub(super) fn shared(name: &'static str) -> Setting<3> {
    Setting {
        shares: [true, true, false],
        ttl: [1; 3],
        quarantine: 1,
        expects: &[GrantedA, GrantedB, GrantedC, Shared],
        ..Setting::new(name)
    }
}

/// One client that shares the lock, A, is enough to break a promise.
fn broken(name: &'static str, mutation: Mutation) -> Setting<2> {
    Setting {
        shares: [true, false],
        ttl: [1; 2],
        quarantine: 1,
        promises: &[Promise::OneHolder],
        expects: &[],
        mutation: Some(mutation),
        ..Setting::new(name)
    }
}

#[test]
fn s02_s05_a_tie_of_a_reader_and_a_writer_with_a_skipped_master() {
    let setting = Setting {
        shares: [true, false],
        reasks: 1,
        outages: 1,
        ttl: [1, 1],
        expects: &[
            GrantedA,
            GrantedB,
            GrantedByAskingAgain,
            TieAfterTimeout,
            SkippedAskedInTie,
        ],
        ..Setting::new("1+1 rounds, asked again, 1 master skipped")
    };
    explore::<3>(setting).holds();
}

#[test]
fn s01_shares_end_one_by_one() {
    let setting = Setting {
        extensions: [1, 0, 0],
        ..shared("shared: 1+1+1 rounds, 1 extension")
    };
    explore_among::<2, 3>(setting).holds();
}

#[test]
fn s01_one_vote_for_a_share() {
    let setting = broken(
        "S1: one vote is enough for a share",
        Mutation::OneVoteShares,
    );
    explore_among::<3, 2>(setting).breaks(Promise::OneHolder, 8);
}

#[test]
fn s01_shares_in_a_key_of_their_own() {
    let setting = broken("S1: shares in a key of their own", Mutation::SharesApart);
    explore_among::<3, 2>(setting).breaks(Promise::OneHolder, 10);
}

#[test]
fn s13_no_quarantine_for_shares() {
    let setting = Setting {
        crashes: 1,
        ..broken("S13: no quarantine for shares", Mutation::YoungShares)
    };
    explore_among::<3, 2>(setting).breaks(Promise::OneHolder, 11);
}

#[test]
#[ignore = "deep"]
fn s07_deep_a_lost_connection_that_goes_astray() {
    let setting = Setting {
        reconnects: 1,
        kills: false,
        promises: &[Promise::OneHolder, Promise::OnQuorum],
        expects: &[GrantedA, GrantedB, GrantedC, Shared, StrayExecuted],
        ..shared("shared: 1+1+1 rounds, 1 connection lost and astray")
    };
    explore_among::<3, 3>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s07_deep_a_lost_connection_that_is_killed() {
    let setting = Setting {
        reconnects: 1,
        expects: &[GrantedA, GrantedB, GrantedC, Shared, KilledTake],
        ..shared("shared: 1+1+1 rounds, 1 connection lost and killed")
    };
    explore_among::<3, 3>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s09_deep_an_extension() {
    let setting = Setting {
        extensions: [1, 0, 0],
        expects: &[GrantedA, GrantedB, GrantedC, Shared, Renewed, Reseeded],
        ..shared("shared: 1+1+1 rounds, 1 extension")
    };
    explore_among::<3, 3>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s09_deep_a_repair_counts_without_a_reply() {
    let setting = Setting {
        extensions: [1, 0],
        ttl: [2; 2],
        ..broken(
            "S9: the repair of a share is not awaited",
            Mutation::ReseedCounts,
        )
    };
    explore_among::<3, 2>(setting).breaks(Promise::OneHolder, 18);
}

/// An extension to less, another to more, and extensions that overtake what gives the
/// share back.
fn given_back_late(name: &'static str) -> Setting<2> {
    Setting {
        shares: [true, false],
        extensions: [2, 0],
        extends_apart: true,
        shorter: 1,
        ttl: [3, 2],
        promises: &[Promise::OneHolder],
        expects: &[],
        ..Setting::new(name)
    }
}

#[test]
#[ignore = "deep"]
fn s10_deep_a_share_that_is_given_back_late() {
    let setting = Setting {
        promises: &Promise::ALL,
        expects: &[GrantedA, GrantedB, Renewed, Reseeded],
        ..given_back_late("shared: 1+1 rounds, 2 extensions that overtake")
    };
    explore_among::<3, 2>(setting).holds();
}

#[test]
#[ignore = "deep"]
fn s10_deep_a_share_that_is_given_back_late_is_shortened() {
    let setting = Setting {
        mutation: Some(Mutation::GivenBackShortens),
        ..given_back_late("S10: a share that is given back is shortened")
    };
    explore_among::<3, 2>(setting).breaks(Promise::OneHolder, 14);
}

/// What follows is the same as when a master restarts without its memory.
#[test]
#[ignore = "deep"]
fn s13_deep_a_server_that_takes_another_s_place() {
    let setting = Setting {
        replacements: 1,
        expects: &[GrantedA, GrantedB, GrantedC, Shared, QuarantineRefused],
        ..shared("shared: 1+1+1 rounds, 1 master replaced")
    };
    explore_among::<3, 3>(setting).holds();
}
