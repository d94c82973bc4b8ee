//! The repair rule (S9) on three masters: a holder extends its lock any number of times, one round
//! after the other.
//!
//! The holder starts on a bare quorum. A rival collects grants one by one, and holds the lock while
//! two of them last. The holder learns of a takeover at once, while the rival may go on using the
//! old primary. A command of a broken connection may still be executed, but not after one of the
//! next connection (S7).
//!
//! `failover/reclaim/` has rivals that repair too, concurrent rounds, drift, fencing and most of
//! S22. It, `release/` and the main model have releases. `stale_on_three_masters.rs` is a model of
//! its own for S24, which needs both a rival that repairs and what happens after a lease.
//!
//! The faults are late and lost commands, two restarts, a failover with overlap, and deleted keys.
//! Extensions have different TTLs, and keys may have a margin. The model shows that there is one
//! holder, and that a lock on a bare quorum can survive the loss of one of its masters. No later
//! round renews an unlocked lock, unless a repair was in flight or a restart hides the deletion.

mod holder;
mod protocol;
mod stale_on_three_masters;
mod state;

use super::Explore;

const ONE_HOLDER: &str = "rivals never hold the lock at once";
const STAYS_UNLOCKED: &str = "no round that begins after an unlock renews the lease";

#[derive(Clone, Copy, Debug)]
struct Repair {
    ttl: u8,
    /// A second TTL that any extension may use.
    short_ttl: Option<u8>,
    /// The holder has a read lock, so setting its key also extends it.
    shared: bool,
    rival: bool,
    /// How many masters may be part-way through their commands and reply at once. The others take
    /// one step, at any time.
    slow: usize,
    /// One of the two masters that granted the lock never answers again.
    one_down: bool,
    overlap: u8,
    /// The holder's keys outlive their lease by the overlap (S22). The rival's never do.
    has_margin: bool,
    faults: Faults,
    unlock: Unlock,
    mistake: Option<Mistake>,
}

impl Explore for Repair {}

/// How often each fault may happen. Any number of commands may be lost.
#[derive(Clone, Copy, Debug, PartialEq, Hash)]
struct Faults {
    restarts: u8,
    failovers: u8,
    /// Of the holder's key on one master.
    deletions: u8,
}

/// When the key may be deleted on all masters that granted it.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Unlock {
    Never,
    /// Unless the current round is about to set a key.
    OutsideRepairs,
    AnyTime,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    AnyYesCounts,
    OverlapIgnored,
    /// The quarantine goes by the TTL of the extension, which may be less than the lock's.
    QuarantineOfExtension,
    SetsWhereGrantStands,
    ForgetsWithoutQuorum,
    /// After a shorter extension the lease keeps its old deadline.
    LeaseOutlastsGrants,
}

const NO_FAULTS: Faults = Faults {
    restarts: 0,
    failovers: 0,
    deletions: 0,
};

const RIVAL: Repair = Repair {
    ttl: 2,
    short_ttl: None,
    shared: false,
    rival: true,
    slow: 1,
    one_down: false,
    overlap: 0,
    has_margin: false,
    faults: NO_FAULTS,
    unlock: Unlock::Never,
    mistake: None,
};
const FAILOVER: Repair = Repair {
    overlap: 1,
    faults: Faults {
        failovers: 1,
        ..NO_FAULTS
    },
    ..RIVAL
};
const UNLOCK: Repair = Repair {
    rival: false,
    faults: Faults {
        deletions: 1,
        ..NO_FAULTS
    },
    unlock: Unlock::OutsideRepairs,
    ..RIVAL
};

impl Repair {
    fn with(self, mistake: Mistake) -> Self {
        Self {
            mistake: Some(mistake),
            ..self
        }
    }

    fn makes(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    fn slow(self, slow: usize) -> Self {
        Self { slow, ..self }
    }

    fn restarts(mut self, restarts: u8) -> Self {
        self.faults.restarts = restarts;
        self
    }

    fn ttls(self, ttl: u8, short: u8) -> Self {
        Self {
            ttl,
            short_ttl: Some(short),
            ..self
        }
    }

    fn quarantine(&self) -> u8 {
        self.ttl + self.overlap
    }

    fn with_margin(self, overlap: u8) -> Self {
        Self {
            overlap,
            has_margin: true,
            ..self
        }
    }

    fn margin(&self) -> u8 {
        if self.has_margin { self.overlap } else { 0 }
    }

    /// The margin counts from the TTL of the lock, also in a shorter extension.
    fn key_life(&self, ttl: u8) -> u8 {
        if self.has_margin {
            self.quarantine()
        } else {
            ttl
        }
    }
}

#[test]
fn s09_a_bare_quorum_survives_the_loss_of_a_master() {
    Repair {
        one_down: true,
        ..RIVAL.slow(3)
    }
    .holds();
}

#[test]
fn s09_holds_with_late_commands() {
    for shared in [false, true] {
        Repair {
            shared,
            ..RIVAL.slow(3)
        }
        .holds();
    }
}

#[test]
fn s09_s20_holds_through_two_restarts() {
    RIVAL.restarts(2).holds();
}

#[test]
fn s09_s20_holds_through_a_failover() {
    FAILOVER.holds();
}

#[test]
fn s22_holds_through_a_failover_whose_overlap_is_the_ttl() {
    FAILOVER.slow(0).with_margin(2).holds();
}

#[test]
fn s22_a_margin_does_not_undo_an_unlock() {
    UNLOCK.with_margin(2).holds();
}

#[test]
fn s09_s10_holds_with_different_ttls() {
    RIVAL.slow(0).restarts(1).ttls(3, 1).holds();
}

#[test]
fn s09_an_unlocked_lock_is_not_renewed() {
    UNLOCK.holds();
    UNLOCK.slow(0).ttls(3, 1).holds();
}

#[test]
fn s20_a_yes_in_quarantine_must_not_always_count() {
    RIVAL
        .restarts(1)
        .with(Mistake::AnyYesCounts)
        .violates(ONE_HOLDER);
    FAILOVER.with(Mistake::OverlapIgnored).violates(ONE_HOLDER);
}

#[test]
fn s13_a_short_extension_must_not_shorten_the_quarantine() {
    RIVAL
        .slow(0)
        .restarts(1)
        .ttls(3, 1)
        .with(Mistake::QuarantineOfExtension)
        .violates(ONE_HOLDER);
}

#[test]
fn s09_a_quorum_of_grants_must_stand_for_the_whole_lease() {
    for mistake in [
        Mistake::SetsWhereGrantStands,
        Mistake::ForgetsWithoutQuorum,
        Mistake::LeaseOutlastsGrants,
    ] {
        UNLOCK.ttls(2, 1).with(mistake).violates(STAYS_UNLOCKED);
    }
}

/// M1 extends the key, the unlock deletes it on M1 and M2, and M3 sets it. The round is won, so the
/// next one sets it on M2. The holder can't tell this from a deletion on M2 before the round, and
/// one on M1 after it.
#[test]
fn a_repair_in_flight_can_undo_an_unlock() {
    Repair {
        faults: NO_FAULTS,
        unlock: Unlock::AnyTime,
        ..UNLOCK
    }
    .violates(STAYS_UNLOCKED);
}

/// The restart hides the deletion on one master, and another never granted the lock.
#[test]
fn a_restart_can_undo_an_unlock() {
    Repair {
        faults: NO_FAULTS,
        ..UNLOCK
    }
    .restarts(1)
    .violates(STAYS_UNLOCKED);
}

#[test]
#[ignore = "deep: make model"]
fn deep_late_commands_and_an_unlock() {
    UNLOCK.slow(3).holds();
}

#[test]
#[ignore = "deep: make model"]
fn deep_late_commands_and_two_restarts() {
    RIVAL.restarts(2).slow(3).holds();
}

#[test]
#[ignore = "deep: make model"]
fn deep_late_commands_and_a_failover() {
    FAILOVER.slow(3).holds();
}

#[test]
#[ignore = "deep: make model"]
fn deep_different_ttls() {
    RIVAL.restarts(1).ttls(3, 1).holds();
}

#[test]
#[ignore = "deep: make model"]
fn deep_a_failover_and_a_restart() {
    FAILOVER.restarts(1).holds();
}

#[test]
#[ignore = "deep: make model"]
fn deep_margin_and_late_commands() {
    FAILOVER.with_margin(2).holds();
    UNLOCK.slow(3).with_margin(2).holds();
}

#[test]
#[ignore = "deep: make model"]
fn deep_margin_a_failover_and_a_restart() {
    FAILOVER.slow(0).restarts(1).with_margin(2).holds();
}
