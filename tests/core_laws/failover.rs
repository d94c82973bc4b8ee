//! The overlaps of a master's servers (S13). Times are in milliseconds.

use std::time::Duration;

use crate::core::{Age, History, Identity, Overlaps, Quarantine, Sighting, Takeover, Term, Ttl};
use proptest::prelude::*;

use crate::at_millis;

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
fn a_history_is_empty_until_a_server_is_found() {
    let history = &mut History::default();
    assert!(history.is_empty());
    enter(history, "a", false, Overlaps::default(), 0);
    assert!(!history.is_empty());
}
