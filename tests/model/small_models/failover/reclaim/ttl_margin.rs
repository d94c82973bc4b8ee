//! Keys that outlive their lease (S22).
//!
//! With the margin, a holder that moves to the new primary keeps its lock through an overlap of a
//! TTL or more. Without the margin it never does.
//!
//! The quarantine covers a lease but not its margin, so S22 needs two more conditions. The holder
//! must notice every primary. And a restart must have an overlap of at least the margin, which is
//! not so at a fixed address. If either condition fails, the model shows two holders, unless every
//! client's `max_ttl` is at least the TTL plus the margin.

use super::{
    ALL_KINDS, FAILOVERS, FENCED, KEEPS_LOCK, Mistake, ONE_VOTE, READERS, RENEWED, Reclaim,
};
use crate::small_models::Explore;

/// The overlap is as long as the TTL, like the defaults. The second client has no margin, like an
/// older release.
const MARGIN: Reclaim = Reclaim {
    in_flight: [0; 3],
    overlap: 2,
    margins: [true, false, true],
    ..FAILOVERS
};

/// A shorter overlap, which leaves room for more features.
const SHORT: Reclaim = Reclaim {
    overlap: 1,
    ..MARGIN
};
const LATE_COMMANDS: Reclaim = Reclaim {
    in_flight: [1, 0, 0],
    ..SHORT
};
const FALLBACK: Reclaim = Reclaim {
    falls_back: true,
    deletions: true,
    ..MARGIN
};
const DRIFT: Reclaim = Reclaim {
    ttl: 3,
    drift: 1,
    ..MARGIN
};

/// A second failover can come at once, while the first one's old primary goes on.
const FORCED: Reclaim = Reclaim {
    lone: true,
    forced_overlap: Some(2),
    old_primaries: 2,
    ..SHORT
};

const PUNCTUAL: Reclaim = Reclaim {
    lone: true,
    punctual: true,
    ..MARGIN
};

#[test]
fn s22_holds_beside_keys_without_a_margin() {
    LATE_COMMANDS.holds();
}

#[test]
fn s22_holds_if_both_clients_have_a_margin() {
    Reclaim {
        margins: [true; 3],
        ..MARGIN
    }
    .holds();
}

#[test]
fn s22_holds_for_read_locks_and_fenced_locks() {
    Reclaim {
        margins: [true, false, false],
        ..SHORT.of(READERS)
    }
    .holds();
    MARGIN.of(FENCED).holds();
}

#[test]
fn s22_holds_with_the_fallback_and_deleted_keys() {
    FALLBACK.holds();
}

#[test]
fn s22_holds_with_drift() {
    DRIFT.holds();
}

#[test]
fn s22_holds_through_planned_and_forced_failovers_in_one_quarantine() {
    FORCED.holds();
}

#[test]
fn s22_a_punctual_holder_keeps_its_lock_through_planned_failovers() {
    for overlap in [2, 3] {
        Reclaim {
            overlap,
            ..PUNCTUAL
        }
        .holds();
    }
}

#[test]
fn s22_without_a_margin_no_lock_survives_an_overlap_of_one_ttl() {
    let without = Reclaim {
        margins: [false; 3],
        ..PUNCTUAL
    };
    without.never_reaches(RENEWED);
    without.violates(KEEPS_LOCK);
}

#[test]
fn s22_no_lock_survives_a_forced_overlap_as_long_as_its_key() {
    Reclaim {
        forced_overlap: Some(4),
        ..PUNCTUAL
    }
    .violates(KEEPS_LOCK);
}

#[test]
fn s22_keys_must_live_as_long_as_the_holder_records() {
    for kinds in ALL_KINDS {
        Reclaim {
            lone: true,
            ..MARGIN.of(kinds)
        }
        .with(Mistake::ShortKeys)
        .violates(ONE_VOTE);
    }
}

#[test]
fn s22_the_first_set_must_have_the_margin() {
    MARGIN.with(Mistake::FirstSetLacksMargin).violates(ONE_VOTE);
}

#[test]
fn s22_the_fallback_must_record_no_margin() {
    Reclaim {
        lone: true,
        ..FALLBACK
    }
    .with(Mistake::FallbackRecordsMargin)
    .violates(ONE_VOTE);
}

#[test]
fn s22_a_second_failover_must_not_cut_the_overlap_short() {
    FORCED.with(Mistake::FailoverEndsOverlap).violates(ONE_VOTE);
}

/// A fails over to B, and goes on renewing the holder's key. Late in its quarantine B fails over to
/// C. The holder takes C for A's successor, and relies on its key on A. But B lacks the key, and
/// leaves its quarantine during C's overlap.
#[test]
fn a_primary_that_the_holder_never_sees_can_give_two_holders() {
    Reclaim {
        lone: true,
        misses_primaries: true,
        ..SHORT
    }
    .violates(ONE_VOTE);
}

/// The holder relies on its key on the old primary, which restarts empty and leaves its quarantine
/// during the overlap.
#[test]
fn a_restart_with_less_overlap_than_the_margin_can_give_two_holders() {
    Reclaim {
        lone: true,
        restart_overlap: Some(0),
        ..MARGIN
    }
    .violates(ONE_VOTE);
}

#[test]
fn s22_a_quarantine_as_long_as_the_keys_closes_both_gaps() {
    Reclaim {
        misses_primaries: true,
        restart_overlap: Some(0),
        max_ttl: Some(4),
        ..MARGIN
    }
    .holds();
}

#[test]
#[ignore = "deep: make model"]
fn deep_late_commands() {
    Reclaim {
        in_flight: [1, 0, 0],
        ..FALLBACK
    }
    .holds();
    Reclaim {
        margins: [true; 3],
        ..LATE_COMMANDS.of(FENCED)
    }
    .holds();
}

#[test]
#[ignore = "deep: make model"]
fn deep_read_locks() {
    MARGIN.of(READERS).holds();
    Reclaim {
        margins: [false, true, false],
        ..MARGIN.of(READERS)
    }
    .holds();
}

#[test]
#[ignore = "deep: make model"]
fn deep_forced_failovers() {
    Reclaim {
        forced_overlap: Some(3),
        old_primaries: 2,
        ..FALLBACK
    }
    .holds();
}

#[test]
#[ignore = "deep: make model"]
fn deep_drift_and_different_ttls() {
    Reclaim {
        overlap: 3,
        short_ttl: Some(2),
        falls_back: true,
        ..DRIFT
    }
    .holds();
}
