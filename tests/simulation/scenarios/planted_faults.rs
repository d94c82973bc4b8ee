//! Breaks safety rules and each progress rule on purpose, to show that the checks notice. Each
//! planted fault must be found within 24 seeds, or within 6 that have failovers. The faults for
//! failovers are `survive_failover(false)`, an old primary that is never demoted, and a sentinel
//! that lies about its peers.
//!
//! This command prints which seeds find each fault:
//!
//! ```sh
//! MARGIN=1 cargo test --release --test simulation planted_faults -- --nocapture
//! ```

use std::iter;

use super::once::after_a_half_written_marker;
use super::random_seeds::{FAILOVER_SEEDS, SEEDS};
use crate::checks::progress::ties::in_a_stall;
use crate::engine::clock::now;
use crate::engine::runner;
use crate::workload::setting::{Planted, Setting};

/// Tries the seed `likely` first, and then the small ones, which only saves time. With `MARGIN`
/// set, it also prints all seeds that find the fault.
fn is_found(planted: Planted, promise: &str, likely: u64) {
    let seeds = [SEEDS, FAILOVER_SEEDS]
        .into_iter()
        .find(|seeds| seeds.contains(&likely))
        .expect("a seed of the suite");
    let mut seeds = Vec::from_iter(seeds);
    seeds.sort_by_cached_key(|seed| {
        let setting = Setting::of(*seed, planted);
        setting.chaos * (setting.masters * setting.clients * setting.workers) as u32
    });
    let finds = |seed: &u64| {
        runner::run(*seed, planted, false)
            .broken
            .is_some_and(|broken| broken.contains(promise))
    };
    if std::env::var_os("MARGIN").is_some() {
        for seed in seeds.iter().copied().filter(finds) {
            println!("{planted:?}: seed {seed}, after {:?}", now());
        }
    }
    let found = iter::once(likely).chain(seeds).find(finds);
    assert!(found.is_some(), "{planted:?} escapes");
}

#[test]
fn s02_no_allowance_for_drift() {
    is_found(Planted::NoDrift, "S2:", 1);
}

#[test]
fn s13_no_quarantine() {
    is_found(Planted::NoQuarantine, "S13", 1);
}

#[test]
fn s13_a_server_that_hides_that_it_is_another() {
    is_found(Planted::Disguise, "S13", 0);
}

#[test]
fn masters_that_take_no_notice_of_nx() {
    is_found(Planted::NoNx, "two holders", 3);
}

#[test]
fn masters_that_take_no_notice_of_shares() {
    is_found(Planted::NoSharedNx, "with a share", 7);
}

#[test]
fn s16_counters_that_are_not_raised() {
    is_found(Planted::NoRaise, "S16", 17);
}

#[test]
fn s18_a_client_that_counts_more_permits() {
    is_found(Planted::OnePermitMore, "S18", 1);
}

#[test]
fn a_minimum_hold_that_is_not_asked_for() {
    is_found(Planted::NoMinHold, "before its minimum hold", 14);
}

#[test]
fn several_locks_of_which_one_is_not_asked_for() {
    is_found(Planted::OneOfTwo, "not all locks are held", 0);
}

#[test]
fn holders_that_are_named_too_late() {
    is_found(Planted::OldNews, "is named as a holder", 12);
}

#[test]
fn s25_a_refused_marker_that_counts_as_a_run() {
    assert_eq!(after_a_half_written_marker(Planted::Nothing), Ok(()));
    let broken = after_a_half_written_marker(Planted::RefusalMeansRan).unwrap_err();
    assert!(broken.contains("but no run has"), "{broken}");
}

#[test]
fn s12_extensions_that_need_no_heartbeat() {
    is_found(Planted::NoHeartbeat, "without a heartbeat", 5);
}

#[test]
fn s12_a_guard_that_is_not_extended() {
    is_found(Planted::ExpiringGuard, "P1", 5);
}

#[test]
fn s17_a_section_whose_time_is_not_reserved() {
    is_found(Planted::UnreservedWrite, "in its reserved time", 21);
}

#[test]
fn a_warning_that_comes_after_its_margin() {
    is_found(Planted::LateWarning, "warned late", 0);
}

#[test]
fn a_reservation_that_extends_nothing() {
    is_found(Planted::EnsureForReserve, "without an extension", 18);
}

#[test]
fn a_worker_that_does_not_campaign_again() {
    is_found(Planted::OneTerm, "ended by itself", 0);
}

#[test]
fn a_drain_that_does_not_let_sections_finish() {
    is_found(Planted::ShutdownForDrain, "stopped a section before", 1);
}

#[test]
fn p1_keys_that_are_not_repaired() {
    is_found(Planted::NoRepair, "P1", 10);
}

#[test]
fn p2_a_timeout_that_is_too_short() {
    for seed in 0..4 {
        assert_eq!(in_a_stall(seed, Planted::Nothing), Ok(()));
        let broken = in_a_stall(seed, Planted::ShortTimeout).unwrap_err();
        assert!(broken.contains("P2"), "{broken}");
    }
}

#[test]
fn p3_shares_that_are_given_before_those_who_wait() {
    is_found(Planted::NoQueues, "overtaking", 18);
}

#[test]
fn p3_waiters_that_poll_too_rarely() {
    is_found(Planted::RarePolls, "has been free", 0);
}

#[test]
fn p3_waiters_that_poll_without_a_pause() {
    is_found(Planted::BusyPolls, "commands", 2);
}

#[test]
fn p4_an_unconfirmed_release_that_succeeds() {
    is_found(Planted::HastyRelease, "P4: release of", 6);
}

#[test]
fn p4_a_shutdown_that_does_not_wait() {
    is_found(Planted::HastyShutdown, "P4: shutdown", 1);
}

#[test]
fn s22_keys_that_do_not_outlive_their_lease() {
    is_found(Planted::NoMargin, "P1", 1_000_000);
}

#[test]
fn s13_an_old_primary_that_outlives_the_overlap() {
    is_found(Planted::NoDemotion, "S13", 1_000_002);
}

#[test]
fn s23_a_sentinel_that_lies_about_its_peers() {
    is_found(Planted::LyingSentinel, "S13", 1_000_001);
}

#[test]
fn a_client_that_forgets_a_handle() {
    let all = "leaks its coordinator, links, connections, tasks";
    is_found(Planted::ForgottenHandle, all, 2);
    is_found(Planted::ForgottenHandle, all, 1_000_001);
}
