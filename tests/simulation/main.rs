//! The whole library, simulated: requests, guards, keepers, waiting and the real
//! redis crate, over a simulated network, on simulated masters that run the real
//! scripts, with faults; all of it from a seed. See `docs/testing.md`.

mod campaign;
mod cancelled;
mod client;
mod dice;
mod faithful;
mod frame;
mod journal;
mod ledger;
mod liveness;
mod master;
mod nemesis;
mod network;
mod run;
mod script;
mod server;
mod setting;
mod sightings;
mod sorted_set;
mod store;
#[path = "../support/mod.rs"]
mod support;
mod wish;
mod world;

use campaign::Campaign;
use setting::Planted;

/// What the suite must come by: a run in which nothing goes wrong proves little.
const WANTED: [&str; 42] = [
    "a batch was sent",
    "all masters restarted at once",
    "a client crashed",
    "a connection broke under a command",
    "a future was dropped",
    "a holder was named",
    "a key was given back",
    "a lock stayed taken after its release",
    "a lock was handed on within a process",
    "a lock was refused",
    "a lock was taken",
    "a lost connection could not be killed",
    "a lost connection was killed",
    "a loss was told",
    "a master came up empty",
    "a master came up with all its keys",
    "a master came up without the last of its keys",
    "a master did not answer in time",
    "a master was not reached",
    "a permit was taken",
    "a release came too late",
    "a release was confirmed",
    "a release was not confirmed",
    "a release was repeated",
    "a replica took its master's place",
    "a script was not known",
    "a section ran to its end",
    "a section was stopped",
    "a share was refused because others waited",
    "a share was taken",
    "a silent master was not asked",
    "a wait was over",
    "a waiter was woken",
    "an extension found the lease lost",
    "an extension was renewed",
    "an extension was undecided",
    "a process queued",
    "a process woke the next",
    "another server took a master's place",
    "several locks were taken",
    "the quarantine refused a vote",
    "there was no quorum",
];

/// A number instead of a time, so that a slow machine sees the same as a fast one.
const SEEDS: u64 = 150;

#[test]
fn all_promises_hold_whatever_fails() {
    let campaign = Campaign::on_all_cores(0, SEEDS);
    println!("{}", campaign.summary());
    campaign.assert_sound();
    let missing = campaign.sightings.missing(&WANTED);
    assert!(missing.is_empty(), "never seen: {missing:?}");
}

#[test]
fn a_seed_replays_exactly() {
    for seed in 0..10 {
        let [first, second] = [(); 2].map(|()| run::run(seed, Planted::Nothing, true));
        let pairs = first.log.iter().zip(&second.log);
        for (before, after) in pairs {
            assert_eq!(before, after, "seed {seed}");
        }
        assert_eq!(first.fingerprint, second.fingerprint, "seed {seed}");
    }
}

/// Runs the seeds that the environment names; see `make simulate`.
#[test]
#[ignore = "takes as long as it is told to: make simulate"]
fn simulate() {
    let number = |name| std::env::var(name).ok()?.parse::<u64>().ok();
    if let Some(seed) = number("SEED") {
        run::hear_of_panics();
        let outcome = run::run(seed, Planted::Nothing, true);
        println!("{}", outcome.log.join("\n"));
        println!(
            "seed {seed}: {}",
            outcome.broken.as_deref().unwrap_or("all is well")
        );
        assert!(outcome.broken.is_none());
        return;
    }
    let first = number("FROM").unwrap_or(0);
    let campaign = Campaign::on_all_cores(first, number("SEEDS").unwrap_or(1000));
    println!("{}", campaign.summary());
    campaign.assert_sound();
}

mod planted {
    //! Faults that are planted are found.

    use super::*;

    /// How many seeds it may take.
    const ENOUGH: u64 = 1000;

    /// Looks for it from this seed on, because those before it are known to miss it.
    fn is_found(planted: Planted, from: u64, promise: &str) {
        let campaign = Campaign::run(from..from + ENOUGH, planted);
        let outcome = campaign.broken.first().expect("it is found");
        let broken = outcome.broken.as_deref().unwrap_or_default();
        println!("{planted:?}: seed {}: {broken}", outcome.seed);
        assert!(broken.contains(promise), "{broken}");
    }

    #[test]
    fn s02_no_allowance_for_drift() {
        is_found(Planted::NoDrift, 133, "two holders");
    }

    #[test]
    fn s13_no_quarantine() {
        is_found(Planted::NoQuarantine, 67, "two holders");
    }

    #[test]
    fn s13_a_server_that_hides_that_it_is_another() {
        is_found(Planted::Disguise, 220, "two holders");
    }

    #[test]
    fn masters_that_take_no_notice_of_nx() {
        is_found(Planted::NoNx, 0, "two holders");
    }

    #[test]
    fn masters_that_take_no_notice_of_shares() {
        is_found(Planted::NoSharedNx, 0, "with a share");
    }

    #[test]
    fn s18_a_client_that_counts_more_permits() {
        is_found(Planted::OnePermitMore, 0, "S18");
    }

    #[test]
    fn a_minimum_hold_that_is_not_asked_for() {
        is_found(Planted::NoMinHold, 0, "before its minimum hold");
    }

    #[test]
    fn several_locks_of_which_one_is_not_asked_for() {
        is_found(Planted::OneOfTwo, 0, "not all locks are held");
    }

    #[test]
    fn shares_that_are_given_before_those_who_wait() {
        is_found(Planted::NoQueues, 32, "can't be had after all faults");
    }

    #[test]
    fn holders_that_are_named_too_late() {
        is_found(Planted::OldNews, 0, "is named as a holder");
    }
}
