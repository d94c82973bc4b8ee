//! Reclaim (S20, S22): one master's vote never belongs to two rivals at once.
//!
//! A valid lease rests on unexpired grants from a quorum, and two quorums share a master. So this
//! property of one master gives mutual exclusion on any number of them. The other masters are left
//! arbitrary: a client may extend and restore at any time, as if they kept its lease alive.
//! Restarts, failovers, acquisitions and extensions are unbounded.
//!
//! Clients know each server's true age, and the overlap that it inherits. A real client may take it
//! for younger, and then counts fewer votes. A release reaches every server; a key that it misses
//! could only refuse more. `stale.rs` adds such keys.

mod client;
mod protocol;
mod server;
mod stale;
mod state;
mod ttl_margin;

use self::Kind::{Exclusive, Fenced, Shared};
use self::stale::Checks;
use self::state::RELEASED;
use crate::small_models::Explore;

const ONE_VOTE: &str = "rivals never have the vote at once";
const TOKENS_INCREASE: &str = "fencing tokens increase";
const NO_KEY_LEFT: &str = "no key outlives its release";
const KEEPS_LOCK: &str = "a punctual holder keeps its lock";
const ONLY_DEAD_TOKENS: &str = "a holder releases no token that can still have a lease";
const RENEWED: &str = "a grant is renewed in the last tick of a quarantine";

#[derive(Clone, Copy, Debug)]
struct Reclaim {
    /// What each client asks for.
    kinds: &'static [Kind],
    /// How many requests each client may have in flight. With 0, requests take no time.
    in_flight: [usize; state::CLIENTS],
    /// There is no other master, so the grant is the lease and only a reclaim restores a key.
    lone: bool,
    ttl: u8,
    /// A second TTL that any request may use.
    short_ttl: Option<u8>,
    /// 0 or 1: the ticks that a client's clock may lose in one TTL.
    drift: u8,
    /// The quarantine without the overlap, if it is not the TTL.
    max_ttl: Option<u8>,
    /// Of a planned failover. It is also the margin.
    overlap: u8,
    /// Forced failovers happen too, and have this overlap.
    forced_overlap: Option<u8>,
    /// Of a restart, if it is not that of a planned failover.
    restart_overlap: Option<u8>,
    /// How many former primaries may be serving at once.
    old_primaries: usize,
    /// Whose keys outlive their lease.
    margins: [bool; state::CLIENTS],
    /// A server in its overlap may refuse writes.
    falls_back: bool,
    deletions: bool,
    /// A holder may fail to notice a primary that comes and goes between two of its requests.
    misses_primaries: bool,
    /// The first client asks only the primary, and extends after every tick.
    punctual: bool,
    /// A new server may start with any older state of the key.
    snapshots: bool,
    /// The second client's release may reach only the old primary.
    missed_releases: bool,
    /// The first client releases the stale tokens that it reads (S24), if these checks pass when
    /// the answer arrives.
    cleanup: Option<Checks>,
    mistake: Option<Mistake>,
}

impl Explore for Reclaim {}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Exclusive,
    Shared,
    Fenced,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    AnyYesCounts,
    EndedGrantCounts,
    OverlapIgnored,
    /// A reclaimed grant lasts for the whole TTL.
    DriftIgnored,
    /// A promoted server that restarts gets a quarantine without the overlap.
    RestartEndsOverlap,
    /// A fenced lock is restored by the script that acquires it.
    RestoreCounts,
    /// The release travels on another connection than the restore.
    ReleaseOvertakes,
    /// Keys live for a tick less than the holder records.
    ShortKeys,
    /// Only extensions write the margin, but the holder records it for the acquisition too.
    FirstSetLacksMargin,
    /// The holder records the margin for an extension that was sent again without it.
    FallbackRecordsMargin,
    /// The server after a planned failover does not inherit the rest of a longer overlap.
    FailoverEndsOverlap,
    /// The holder deletes whatever is at the key instead of the token that it read.
    DeletesAnyToken,
    /// A reader also releases the other readers that it read.
    ReleasesOtherReaders,
}

const RESTARTS: Reclaim = Reclaim {
    kinds: &[Exclusive, Exclusive],
    in_flight: [1, 0, 0],
    lone: false,
    ttl: 2,
    short_ttl: None,
    drift: 0,
    max_ttl: None,
    overlap: 0,
    forced_overlap: None,
    restart_overlap: None,
    old_primaries: 0,
    margins: [false; 3],
    falls_back: false,
    deletions: false,
    misses_primaries: false,
    punctual: false,
    snapshots: false,
    missed_releases: false,
    cleanup: None,
    mistake: None,
};

/// The quarantine lasts for three ticks, and the next failover can come after two.
const FAILOVERS: Reclaim = Reclaim {
    overlap: 1,
    old_primaries: 1,
    ..RESTARTS
};
const DRIFT: Reclaim = Reclaim {
    ttl: 3,
    drift: 1,
    ..RESTARTS
};
const LONE: Reclaim = Reclaim {
    lone: true,
    ..RESTARTS
};

const READERS: &[Kind] = &[Shared, Exclusive, Shared];
const FENCED: &[Kind] = &[Fenced, Fenced];
const ALL_KINDS: [&[Kind]; 3] = [RESTARTS.kinds, READERS, FENCED];

impl Reclaim {
    fn with(self, mistake: Mistake) -> Self {
        Self {
            mistake: Some(mistake),
            ..self
        }
    }

    fn of(self, kinds: &'static [Kind]) -> Self {
        Self { kinds, ..self }
    }

    fn makes(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    fn margin(&self, client: usize) -> u8 {
        if self.margins[client] {
            self.overlap
        } else {
            0
        }
    }

    fn rivals(&self, client: usize) -> impl Iterator<Item = usize> {
        (0..self.kinds.len()).filter(move |other| self.conflict(client, *other))
    }

    /// Whether two tokens exclude each other.
    fn conflict(&self, a: usize, b: usize) -> bool {
        let shares =
            |token| self.kinds.get(if token == RELEASED { 1 } else { token }) == Some(&Shared);
        a != b && !(shares(a) && shares(b))
    }
}

#[test]
fn s20_holds_through_restarts() {
    for kinds in ALL_KINDS {
        RESTARTS.of(kinds).holds();
        LONE.of(kinds).holds();
    }
}

#[test]
fn s20_holds_with_drift() {
    DRIFT.holds();
}

#[test]
fn s20_holds_while_an_old_primary_goes_on() {
    FAILOVERS.holds();
    for kinds in [READERS, FENCED] {
        Reclaim {
            in_flight: [0; 3],
            ..FAILOVERS.of(kinds)
        }
        .holds();
    }
}

#[test]
fn s20_a_yes_in_quarantine_needs_a_grant_that_lasts_beyond_the_overlap() {
    for kinds in ALL_KINDS {
        RESTARTS
            .of(kinds)
            .with(Mistake::AnyYesCounts)
            .violates(ONE_VOTE);
        RESTARTS
            .of(kinds)
            .with(Mistake::EndedGrantCounts)
            .violates(ONE_VOTE);
        Reclaim {
            lone: true,
            ..FAILOVERS.of(kinds)
        }
        .with(Mistake::OverlapIgnored)
        .violates(ONE_VOTE);
    }
}

#[test]
fn s20_a_reclaimed_grant_must_allow_for_drift() {
    DRIFT.with(Mistake::DriftIgnored).violates(ONE_VOTE);
}

#[test]
fn s20_a_restart_must_not_end_the_overlap_of_a_failover() {
    Reclaim {
        lone: true,
        ..FAILOVERS
    }
    .with(Mistake::RestartEndsOverlap)
    .violates(ONE_VOTE);
}

#[test]
fn s20_a_restore_must_leave_the_fencing_counter_alone() {
    LONE.of(FENCED)
        .with(Mistake::RestoreCounts)
        .violates(TOKENS_INCREASE);
}

#[test]
fn s20_a_release_must_follow_the_restore() {
    LONE.with(Mistake::ReleaseOvertakes).violates(NO_KEY_LEFT);
}

#[test]
#[ignore = "deep: make model"]
fn deep_failovers() {
    Reclaim {
        old_primaries: 2,
        ..FAILOVERS
    }
    .holds();
    Reclaim {
        ttl: 3,
        drift: 1,
        ..FAILOVERS
    }
    .holds();
    Reclaim {
        ttl: 3,
        short_ttl: Some(1),
        overlap: 2,
        ..FAILOVERS
    }
    .holds();
    FAILOVERS.of(READERS).holds();
    FAILOVERS.of(FENCED).holds();
}

#[test]
#[ignore = "deep: make model"]
fn deep_concurrent_requests() {
    for in_flight in [[2, 0, 0], [1, 1, 0]] {
        Reclaim {
            in_flight,
            ..FAILOVERS
        }
        .holds();
    }
}
