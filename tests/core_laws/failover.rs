//! The overlaps of a master's servers, and what a connection makes of them (S13, S20). Times are in
//! milliseconds.

use std::time::Duration;

use proptest::prelude::*;
use redquorum::core::{
    Age, Grant, History, Identity, Lease, Overlaps, Quarantine, Sighting, Takeover, Term, Ttl,
};

use crate::at_millis;
use crate::helpers::ms;

pub(super) const QUARANTINE: Quarantine = Quarantine::of(Duration::ZERO);

/// Finds a primary that says it has just come up.
pub(super) fn enter(
    history: &mut History,
    name: &str,
    is_promoted: bool,
    overlaps: Overlaps,
    now: u64,
) -> Term {
    let server = Sighting {
        identity: Identity {
            process: Some(name.into()),
            ..Identity::default()
        },
        age: Age::since(at_millis(now)),
        is_promoted,
        address: name,
    };
    history.enter(server, overlaps, at_millis(now))
}

pub(super) fn takeover(term: Term) -> Takeover {
    term.takeover(QUARANTINE).unwrap()
}

proptest! {
    /// Each change is a restart, a planned failover or a forced one.
    #[test]
    fn s13_the_quarantine_begins_when_the_last_of_all_overlaps_ends(
        lengths in [0..30u64, 0..30u64, 0..30u64],
        changes in prop::collection::vec((0..20u64, 0..3usize), 1..6),
    ) {
        let [restart, planned, forced] = lengths.map(Duration::from_millis);
        let overlaps = Overlaps { restart, planned, forced };
        let history = &mut History::default();
        let mut term = enter(history, "first", false, overlaps, 0);
        let mut now = 0;
        let mut ends = lengths[0];
        for (index, (delay, change)) in changes.into_iter().enumerate() {
            let name = index.to_string();
            if change == 1 {
                history.record_redirect(term, &name);
            }
            now += delay;
            ends = ends.max(now + lengths[change]);
            term = enter(history, &name, change > 0, overlaps, now);
            let ttl = Ttl::new(Duration::from_millis(7)).unwrap();
            let remaining = term.quarantine(QUARANTINE).remaining(ttl, term.age(), at_millis(now));
            prop_assert_eq!(remaining, Duration::from_millis(ends + 7 - now));
            prop_assert!(ends == now || term.is_in_overlap(at_millis(ends - 1)));
            prop_assert!(!term.is_in_overlap(at_millis(ends)));
        }
    }
}

#[test]
fn s20_a_connection_dates_a_takeover_by_when_it_moved_to_the_new_server() {
    let history = &mut History::default();
    let a = enter(history, "a", false, Overlaps::default(), 0);
    let b = enter(history, "b", true, Overlaps::default(), 100);
    let grant = Grant::acquired(Lease::until(at_millis(120)), at_millis(103), takeover(a));
    let may_reclaim = |term| grant.allows_reclaim(takeover(term), at_millis(106));
    assert!(may_reclaim(a.followed_by(b, at_millis(105))));
    assert!(
        !may_reclaim(b.followed_by(b, at_millis(105))),
        "a reconnect"
    );
}

#[test]
fn s20_there_is_no_takeover_without_a_quarantine() {
    let term = enter(&mut History::default(), "a", true, Overlaps::default(), 0);
    assert_eq!(term.takeover(Quarantine::OFF), None);
}

#[test]
fn a_history_is_empty_until_a_server_is_found() {
    let history = &mut History::default();
    assert!(history.is_empty());
    enter(history, "a", false, Overlaps::default(), 0);
    assert!(!history.is_empty());
}

#[test]
fn s20_a_quarantine_dates_a_takeover_by_the_age_of_the_server() {
    let (age, now) = (Age::known(ms(30), at_millis(130)), at_millis(150));
    let at_100 = Takeover::new(Age::since(at_millis(100)), ms(10), at_millis(100));
    let quarantine = QUARANTINE.with_overlap(ms(10));
    assert_eq!(quarantine.takeover(age, now), Some(at_100));
    assert_eq!(Quarantine::OFF.takeover(age, now), None);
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
