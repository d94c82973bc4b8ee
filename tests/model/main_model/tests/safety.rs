//! The protocol as it is: every promise holds in every state.

use crate::main_model::event::Event::*;
use crate::main_model::exploration::explore;
use crate::main_model::promise::Promise;
use crate::main_model::setting::{Mutation, Setting};

#[test]
fn s02_s05_s06_s08_a_second_round() {
    let setting = Setting {
        rounds: [2, 1],
        ttl: [2, 1],
        expects: &[
            GrantedA,
            GrantedB,
            RefusedEarly,
            RefusedTooLate,
            TimedOut,
            LateGrantReleased,
            LateGrantKept,
        ],
        ..Setting::new("2+1 rounds")
    };
    explore::<3>(setting).holds();
}

#[test]
fn s01_five_masters() {
    let setting = Setting {
        ttl: [1, 1],
        expects: &[GrantedA, GrantedB, RefusedEarly],
        ..Setting::new("1+1 rounds")
    };
    explore::<5>(setting).holds();
}

#[test]
fn s02_a_drift_of_what_clocks_jump() {
    let setting = Setting {
        jumps: 3,
        drift: 1,
        expects: &[GrantedA, GrantedB, ExpiredEarly],
        ..Setting::new("1+1 rounds, drift 1, 3 clocks jump")
    };
    explore::<3>(setting).holds();
}

#[test]
fn s02_a_refused_round_that_asks_again() {
    let setting = Setting {
        rounds: [1, 2],
        reasks: 1,
        ttl: [1, 1],
        expects: &[
            GrantedA,
            GrantedB,
            GrantedByAskingAgain,
            TieAfterTimeout,
            RefusedTooLate,
        ],
        ..Setting::new("1+2 rounds, asked again")
    };
    explore::<3>(setting).holds();
}

/// Each may have two of four masters. Both may keep them and ask again: who should give
/// way is a hint.
#[test]
fn s02_s19_a_tie() {
    let setting = Setting {
        reasks: 1,
        ttl: [1, 1],
        expects: &[GrantedA, GrantedB, GrantedByAskingAgain, AwaitedInTie],
        ..Setting::new("1+1 rounds, asked again")
    };
    explore::<4>(setting).holds();
}

#[test]
fn s04_s07_one_token_for_all_rounds_and_requests_in_order() {
    let setting = Setting {
        rounds: [2, 1],
        ttl: [1, 1],
        mutation: Some(Mutation::OneToken),
        expects: &[GrantedA, GrantedB, LateGrantReleased],
        ..Setting::new("2+1 rounds, one token, in order")
    };
    explore::<3>(setting).holds();
}

#[test]
fn s06_releases_are_told_as_they_were() {
    let setting = Setting {
        confirms: true,
        rounds: [1, 0],
        reconnects: 2,
        expects: &[
            GrantedA,
            Released,
            NotHeld,
            ReleaseUnconfirmed,
            ReleaseRepeated,
        ],
        ..Setting::new("1+0 rounds, confirmed, 2 connections lost")
    };
    explore::<3>(setting).holds();
}

#[test]
fn s07_a_lost_connection_that_is_killed() {
    let setting = Setting {
        reconnects: 1,
        reasks: 1,
        ttl: [1, 1],
        expects: &[
            GrantedA,
            GrantedB,
            GrantedByAskingAgain,
            KilledTake,
            ReleaseRepeated,
        ],
        ..Setting::new("1+1 rounds, 1 connection lost and killed")
    };
    explore::<3>(setting).holds();
}

/// Where a lost connection can't be killed, what goes astray may leave a key
/// for its TTL; two holders it never makes.
#[test]
fn s07_a_lost_connection_that_goes_astray() {
    let setting = Setting {
        reconnects: 1,
        kills: false,
        reasks: 1,
        ttl: [1, 1],
        promises: &[Promise::OneHolder, Promise::OnQuorum],
        expects: &[
            GrantedA,
            GrantedB,
            GrantedByAskingAgain,
            StrayExecuted,
            ReleaseRepeated,
        ],
        ..Setting::new("1+1 rounds, 1 connection lost and astray")
    };
    explore::<3>(setting).holds();
}

#[test]
fn s09_s10_an_owner_and_two_extensions() {
    let setting = Setting {
        rounds: [1, 0],
        extensions: [2, 0],
        crashes: 2,
        expects: &[
            GrantedA,
            LateGrantKept,
            Renewed,
            ExtensionGone,
            ExtensionExpired,
            ExtensionUnknown,
            Reseeded,
        ],
        ..Setting::new("1+0 rounds, 2 extensions, 2 crashes")
    };
    explore::<3>(setting).holds();
}

#[test]
fn s10_masters_that_cannot_compare_ttls() {
    let setting = Setting {
        extensions: [2, 0],
        shorter: 1,
        fixed_ttl: Some(1),
        expects: &[GrantedA, GrantedB, Renewed, ExtensionUnknown],
        ..Setting::new("1+1 rounds, extensions to a fixed TTL")
    };
    explore::<3>(setting).holds();
}

#[test]
fn s09_s13_an_extension_a_crash_and_a_rival() {
    let setting = Setting {
        extensions: [1, 0],
        crashes: 1,
        reasks: 1,
        ttl: [1, 1],
        quarantine: 1,
        expects: &[
            GrantedA,
            GrantedB,
            GrantedByAskingAgain,
            Renewed,
            Reseeded,
            QuarantineRefused,
        ],
        ..Setting::new("1+1 rounds, 1 extension, 1 crash")
    };
    explore::<3>(setting).holds();
}

#[test]
fn s13_a_server_that_takes_another_s_place() {
    let setting = Setting {
        replacements: 1,
        ttl: [1, 1],
        quarantine: 1,
        expects: &[GrantedA, GrantedB, QuarantineRefused],
        ..Setting::new("1+1 rounds, 1 master replaced")
    };
    explore::<3>(setting).holds();
}

#[test]
fn s13_a_quarantine_of_the_longest_ttl() {
    let setting = Setting {
        crashes: 1,
        ttl: [2, 1],
        expects: &[GrantedA, GrantedB, QuarantineRefused],
        ..Setting::new("1+1 rounds, 1 crash")
    };
    explore::<3>(setting).holds();
}

/// Larger bounds. `make model` selects these tests by the name of the module.
mod deep {
    use super::*;

    #[test]
    #[ignore = "deep"]
    fn s02_s06_two_rounds_each() {
        let setting = Setting {
            rounds: [2, 2],
            expects: &[GrantedA, GrantedB, LateGrantReleased, LateGrantKept],
            ..Setting::new("2+2 rounds")
        };
        explore::<3>(setting).holds();
    }

    #[test]
    #[ignore = "deep"]
    fn s02_a_longer_ttl() {
        let setting = Setting {
            rounds: [2, 1],
            ttl: [4, 3],
            expects: &[GrantedA, GrantedB, RefusedTooLate],
            ..Setting::new("2+1 rounds")
        };
        explore::<3>(setting).holds();
    }

    #[test]
    #[ignore = "deep"]
    fn s02_s13_a_refused_round_that_asks_again_twice() {
        let setting = Setting {
            reasks: 2,
            crashes: 1,
            expects: &[GrantedA, GrantedB, GrantedByAskingAgain, QuarantineRefused],
            ..Setting::new("1+1 rounds, asked again twice, 1 crash")
        };
        explore::<3>(setting).holds();
    }

    #[test]
    #[ignore = "deep"]
    fn s01_five_masters_two_rounds() {
        let setting = Setting {
            rounds: [2, 1],
            expects: &[GrantedA, GrantedB, RefusedEarly],
            ..Setting::new("2+1 rounds")
        };
        explore::<5>(setting).holds();
    }

    #[test]
    #[ignore = "deep"]
    fn s01_four_masters() {
        let setting = Setting {
            rounds: [2, 1],
            ..Setting::new("2+1 rounds")
        };
        explore::<4>(setting).holds();
    }

    #[test]
    #[ignore = "deep"]
    fn s02_drift_crash_and_extension() {
        let setting = Setting {
            extensions: [1, 0],
            jumps: 3,
            drift: 1,
            crashes: 1,
            expects: &[GrantedA, GrantedB, ExpiredEarly, Renewed, Reseeded],
            ..Setting::new("1+1 rounds, 1 extension, 1 crash, 3 jumps")
        };
        explore::<3>(setting).holds();
    }

    #[test]
    #[ignore = "deep"]
    fn s07_two_connections_lost() {
        let setting = Setting {
            rounds: [2, 1],
            reconnects: 2,
            ttl: [2, 1],
            expects: &[GrantedA, GrantedB, KilledTake, ReleaseRepeated],
            ..Setting::new("2+1 rounds, 2 connections lost")
        };
        explore::<3>(setting).holds();
    }

    #[test]
    #[ignore = "deep"]
    fn s07_two_connections_astray() {
        let setting = Setting {
            rounds: [2, 1],
            reconnects: 2,
            kills: false,
            ttl: [2, 1],
            promises: &[Promise::OneHolder, Promise::OnQuorum],
            expects: &[GrantedA, GrantedB, StrayExecuted],
            ..Setting::new("2+1 rounds, 2 connections astray")
        };
        explore::<3>(setting).holds();
    }

    #[test]
    #[ignore = "deep"]
    fn s09_s13_extensions_of_both() {
        let setting = Setting {
            extensions: [1, 1],
            crashes: 1,
            expects: &[GrantedA, GrantedB, Renewed, Reseeded, QuarantineRefused],
            ..Setting::new("1+1 rounds, 1+1 extensions, 1 crash")
        };
        explore::<3>(setting).holds();
    }

    #[test]
    #[ignore = "deep"]
    fn s09_s13_two_crashes() {
        let setting = Setting {
            extensions: [1, 0],
            crashes: 2,
            expects: &[GrantedA, GrantedB, Renewed, Reseeded, QuarantineRefused],
            ..Setting::new("1+1 rounds, 1 extension, 2 crashes")
        };
        explore::<3>(setting).holds();
    }

    /// The first extension may be held up on the lost connection, and come after the second,
    /// which is longer.
    #[test]
    #[ignore = "deep"]
    fn s10_a_late_extension() {
        let setting = Setting {
            extensions: [2, 0],
            shorter: 1,
            reconnects: 1,
            kills: false,
            promises: &[Promise::OneHolder, Promise::OnQuorum],
            expects: &[GrantedA, GrantedB, Renewed, ExtensionUnknown, StrayExecuted],
            ..Setting::new("1+1 rounds, 2 extensions, 1 connection astray")
        };
        explore::<3>(setting).holds();
    }

    #[test]
    #[ignore = "deep"]
    fn s10_a_late_extension_to_a_fixed_ttl() {
        let setting = Setting {
            extensions: [2, 0],
            shorter: 1,
            fixed_ttl: Some(2),
            reconnects: 1,
            kills: false,
            promises: &[Promise::OneHolder, Promise::OnQuorum],
            expects: &[GrantedA, GrantedB, Renewed, ExtensionUnknown, StrayExecuted],
            ..Setting::new("2 extensions to a fixed TTL, 1 astray")
        };
        explore::<3>(setting).holds();
    }

    #[test]
    #[ignore = "deep"]
    fn s13_three_crashes() {
        let setting = Setting {
            crashes: 3,
            expects: &[GrantedA, GrantedB, QuarantineRefused],
            ..Setting::new("1+1 rounds, 3 crashes")
        };
        explore::<3>(setting).holds();
    }

    #[test]
    #[ignore = "deep"]
    fn s06_releases_are_told_as_they_were() {
        let setting = Setting {
            confirms: true,
            reconnects: 1,
            expects: &[GrantedA, GrantedB, Released, NotHeld, ReleaseUnconfirmed],
            ..Setting::new("1+1 rounds, confirmed, 1 connection lost")
        };
        explore::<3>(setting).holds();
    }

    #[test]
    #[ignore = "deep"]
    fn s09_s13_two_extensions() {
        let setting = Setting {
            extensions: [2, 0],
            crashes: 1,
            expects: &[GrantedA, GrantedB, Renewed, Reseeded, QuarantineRefused],
            ..Setting::new("1+1 rounds, 2 extensions, 1 crash")
        };
        explore::<3>(setting).holds();
    }
}
