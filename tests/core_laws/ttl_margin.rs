//! Keys that outlive their lease (S22): what the margin counts for, and on which server. Times are
//! in milliseconds.

use std::time::Duration;

use crate::core::record::ExtendStep;
use crate::core::record::ExtensionReply;
use crate::core::{Age, Drift, ExtendReply, Grant, History, Lease, Overlaps, Takeover, Term, Vote};

use crate::at_millis;
use crate::failover::{enter, takeover};
use crate::helpers::{self, Servers, granted, held, ms, reply, set};

const TTL: u64 = 10;
const OVERLAP: Duration = Duration::from_millis(10);
const OVERLAPS: Overlaps = Overlaps {
    restart: OVERLAP,
    planned: OVERLAP,
    forced: OVERLAP,
};

fn lease(asked: u64) -> Lease {
    Lease::until(at_millis(asked + TTL))
}

fn no_drift() -> Drift {
    Drift::new(0.0, Duration::ZERO).unwrap()
}

fn promote(history: &mut History, name: &str, now: u64) -> Term {
    enter(history, name, true, OVERLAPS, now)
}

fn acquire(takeover: Takeover, now: u64) -> Grant {
    let mut grant = Grant::acquired(lease(now), at_millis(now), takeover);
    grant.record_margin(lease(now), OVERLAP, no_drift());
    grant
}

/// Whether a yes from a server in quarantine counts.
fn extend(grant: &mut Grant, term: Term, (asked, arrived): (u64, u64), margin: Duration) -> bool {
    let reply = ExtendReply::ExtendedInQuarantine;
    let takeover = Some(takeover(term));
    let vote = grant.count(
        reply,
        takeover,
        lease(asked),
        at_millis(asked),
        at_millis(arrived),
    );
    if vote == Vote::Yes {
        grant.record_margin(lease(asked), margin, no_drift());
    }
    vote == Vote::Yes
}

#[test]
fn s22_the_margin_less_its_drift_counts_against_the_overlap_and_nothing_else() {
    let drift = Drift::new(0.5, Duration::from_millis(1)).unwrap();
    for (margin, usable) in [(0, 0), (2, 0), (4, 1), (10, 4)] {
        let mut grant = Grant::acquired(lease(100), at_millis(100), Takeover::default());
        grant.record_margin(lease(100), Duration::from_millis(margin), drift);
        for (now, overlap) in (101..116).flat_map(|now| (0..16).map(move |overlap| (now, overlap)))
        {
            let overlaps = Overlaps {
                forced: Duration::from_millis(overlap),
                ..OVERLAPS
            };
            let takeover = takeover(enter(&mut History::default(), "b", true, overlaps, 101));
            let case = (margin, now, overlap);
            let stands = now < 110;
            let outlasts = 101 + overlap < 110 + usable;
            let now = at_millis(now);
            assert_eq!(
                grant.counts_in_quarantine(takeover, now),
                stands && outlasts,
                "{case:?}"
            );
            assert_eq!(grant.allows_reclaim(takeover, now), stands, "{case:?}");
            assert_eq!(
                grant.step(None, now) == ExtendStep::Extend,
                stands,
                "{case:?}"
            );
        }
    }
}

#[test]
fn s22_a_key_that_outlasted_one_overlap_says_nothing_of_the_next() {
    let history = &mut History::default();
    let mut grant = acquire(takeover(promote(history, "a", 0)), 100);
    let overlaps = Overlaps {
        forced: Duration::from_millis(18),
        ..OVERLAPS
    };
    let b = enter(history, "b", true, overlaps, 101);
    // These keys end before B's overlap does, at 119.
    for now in [102, 103] {
        assert!(extend(&mut grant, b, (now, now), Duration::ZERO));
    }
    let c = promote(history, "c", 104);
    assert!(!extend(&mut grant, c, (105, 105), OVERLAP));
}

#[test]
fn s22_the_margin_counts_only_on_the_server_right_before_the_new_one() {
    for has_key_on_b in [false, true] {
        let history = &mut History::default();
        let mut grant = acquire(takeover(promote(history, "a", 0)), 100);
        let b = promote(history, "b", 101);
        if has_key_on_b {
            assert!(extend(&mut grant, b, (102, 102), OVERLAP));
        }
        let c = b.followed_by(promote(history, "c", 103), at_millis(103));
        assert_eq!(extend(&mut grant, c, (104, 104), OVERLAP), has_key_on_b);
    }
}

#[test]
fn s22_a_failover_before_the_request_leaves_the_margin() {
    let history = &mut History::default();
    promote(history, "a", 0);
    let mut grant = acquire(takeover(promote(history, "b", 50)), 100);
    let c = promote(history, "c", 101);
    assert!(extend(&mut grant, c, (102, 102), OVERLAP));
}

#[test]
fn s22_a_late_reply_is_no_proof_of_a_key_on_the_new_server() {
    let history = &mut History::default();
    let mut grant = acquire(takeover(promote(history, "a", 0)), 100);
    let b = promote(history, "b", 102);
    assert!(extend(&mut grant, b, (101, 103), OVERLAP));
    let c = promote(history, "c", 104);
    assert!(!extend(&mut grant, c, (105, 105), OVERLAP));
}

#[test]
fn s22_a_primary_that_only_another_connection_has_found_ends_the_margin() {
    let history = &mut History::default();
    let a = promote(history, "a", 0);
    promote(history, "b", 99);
    let mut grant = acquire(takeover(a), 100);
    let c = a.followed_by(promote(history, "c", 101), at_millis(101));
    assert!(!extend(&mut grant, c, (102, 102), OVERLAP));
}

#[test]
fn s22_reconnects_and_a_demoted_primary_leave_the_margin() {
    let history = &mut History::default();
    let a = promote(history, "a", 0);
    let mut grant = acquire(takeover(a), 100);
    promote(history, "a", 101);
    history.record_replica(Some("a"), at_millis(102));
    let b = a.followed_by(promote(history, "b", 103), at_millis(103));
    let b = b.followed_by(promote(history, "b", 104), at_millis(104));
    assert!(extend(&mut grant, b, (105, 105), OVERLAP));
}

#[test]
fn s22_the_margin_of_a_request_or_an_extension_outlasts_an_overlap() {
    let failover = Servers::replaced(&[0, 1, 2], 5_000);
    let mut record = held([granted(6_000), granted(0), granted(0)]);
    let mut before = helpers::extend(&mut record, &Servers::healthy(), 50);
    let with_margin = ExtensionReply {
        margin: ms(6_000),
        ..reply(ExtendReply::Extended, 51)
    };
    record.count(&Servers::healthy(), &mut before, 1, with_margin);
    let mut after = helpers::extend(&mut record, &failover, 200);
    let yes = reply(ExtendReply::ExtendedInQuarantine, 201);
    let votes = [0, 1, 2].map(|master| record.count(&failover, &mut after, master, yes));
    assert_eq!(votes, [Vote::Yes, Vote::Yes, Vote::Absent]);
    assert_eq!(after.voted_no, set(&[]));
}

#[test]
fn s22_a_failover_is_a_takeover_with_an_overlap() {
    let is_failover_after = |overlap, time| {
        let at = at_millis(100);
        Takeover::new(Age::since(at), ms(overlap), at).is_failover_after(at_millis(time))
    };
    let after = [99, 100, 101].map(|time| is_failover_after(10, time));
    assert_eq!(after, [true, false, false]);
    assert!(!is_failover_after(0, 99), "a restart");
}
