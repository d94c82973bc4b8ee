//! Each planted fault is found within the first third of the suite's seeds.

use std::ops::Range;

use super::setting::Planted;
use super::{FAILOVER_SEEDS, SEEDS, run};

fn is_found(planted: Planted, promise: &str) {
    is_found_among(SEEDS, planted, promise);
}

/// With `MARGIN` set, it also prints all seeds of the suite that find the fault.
fn is_found_among(seeds: Range<u64>, planted: Planted, promise: &str) {
    let finds = |seed: &u64| {
        run::run(*seed, planted, false)
            .broken
            .is_some_and(|broken| broken.contains(promise))
    };
    let count = seeds.clone().count();
    if std::env::var_os("MARGIN").is_some() {
        let found: Vec<_> = seeds.clone().filter(finds).collect();
        println!("{planted:?}: {} of {count}: {found:?}", found.len());
    }
    let first = seeds.take(count / 3).find(finds);
    assert!(first.is_some(), "{planted:?} escapes");
    println!("{planted:?} is first found by seed {first:?}");
}

#[test]
fn s02_no_allowance_for_drift() {
    is_found(Planted::NoDrift, "S2:");
}

#[test]
fn s13_no_quarantine() {
    is_found(Planted::NoQuarantine, "S13");
}

#[test]
fn s13_a_server_that_hides_that_it_is_another() {
    is_found(Planted::Disguise, "S13");
}

#[test]
fn masters_that_take_no_notice_of_nx() {
    is_found(Planted::NoNx, "two holders");
}

#[test]
fn masters_that_take_no_notice_of_shares() {
    is_found(Planted::NoSharedNx, "with a share");
}

#[test]
fn s16_counters_that_are_not_raised() {
    is_found(Planted::NoRaise, "S16");
}

#[test]
fn s18_a_client_that_counts_more_permits() {
    is_found(Planted::OnePermitMore, "S18");
}

#[test]
fn a_minimum_hold_that_is_not_asked_for() {
    is_found(Planted::NoMinHold, "before its minimum hold");
}

#[test]
fn several_locks_of_which_one_is_not_asked_for() {
    is_found(Planted::OneOfTwo, "not all locks are held");
}

#[test]
fn holders_that_are_named_too_late() {
    is_found(Planted::OldNews, "is named as a holder");
}

#[test]
fn s25_a_refused_marker_that_counts_as_a_run() {
    is_found(Planted::RefusalMeansRan, "but no run has");
}

#[test]
fn s12_extensions_that_need_no_heartbeat() {
    is_found(Planted::NoHeartbeat, "without a heartbeat");
}

#[test]
fn a_warning_that_comes_after_its_margin() {
    is_found(Planted::LateWarning, "warned late");
}

#[test]
fn a_drain_that_does_not_let_sections_finish() {
    is_found(Planted::ShutdownForDrain, "stopped a section before");
}

#[test]
fn p1_keys_that_are_not_repaired() {
    is_found(Planted::NoRepair, "P1");
}

#[test]
fn p2_a_timeout_that_is_too_short() {
    is_found(Planted::ShortTimeout, "P2");
}

#[test]
fn p3_shares_that_are_given_before_those_who_wait() {
    is_found(Planted::NoQueues, "overtaking");
}

#[test]
fn p3_waiters_that_poll_too_rarely() {
    is_found(Planted::RarePolls, "has been free");
}

#[test]
fn p3_waiters_that_poll_without_a_pause() {
    is_found(Planted::BusyPolls, "commands");
}

#[test]
fn p4_an_unconfirmed_release_that_succeeds() {
    is_found(Planted::HastyRelease, "P4: release of");
}

#[test]
fn p4_a_shutdown_that_does_not_wait() {
    is_found(Planted::HastyShutdown, "P4: shutdown");
}

#[test]
fn s22_keys_that_do_not_outlive_their_lease() {
    is_found_among(FAILOVER_SEEDS, Planted::NoMargin, "P1");
}

#[test]
fn s13_an_old_primary_that_outlives_the_overlap() {
    is_found_among(FAILOVER_SEEDS, Planted::NoDemotion, "S13");
}

#[test]
fn s23_a_sentinel_that_lies_about_its_peers() {
    is_found_among(FAILOVER_SEEDS, Planted::LyingSentinel, "S13");
}
