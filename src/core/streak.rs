//! Decides whether the next task of a process may take over a lease from its holder (S30).
//!
//! To the masters, the holders of one *streak* are a single holder with a long section. So nothing
//! changes between processes, and the rules here only make sure that no holder can tell.

use std::time::Duration;

use super::{Lease, Moment, Quarantine, Terms};

/// For how long the tasks of a process hand a lock to one another before another process is woken:
/// about ten hand-overs of a short section.
pub(crate) const SHORTEST_STREAK: Duration = Duration::from_millis(10);

const LONGEST_STREAK: Duration = Duration::from_millis(100);

/// A change of process costs about two round trips, which is then a sixth of the time.
const ROUND_TRIPS_IN_A_STREAK: u32 = 10;

/// A request that has waited for this long is one of very many processes. If each had a long streak, the
/// last would wait for longer than without any.
const CROWDED_WAIT: Duration = Duration::from_secs(1);

/// For how long a lease is taken over, if its request has `waited`, and then got it in this round trip.
pub(crate) fn length(waited: Duration, round_trip: Duration, quarantine: Quarantine) -> Duration {
    let longest = if waited < CROWDED_WAIT {
        LONGEST_STREAK
    } else {
        SHORTEST_STREAK
    };
    let length = (round_trip * ROUND_TRIPS_IN_A_STREAK).clamp(SHORTEST_STREAK, longest);
    // Nobody watches the key during a streak of short sections, so it must leave time to put the key
    // back within a limited pause.
    length.min(
        quarantine
            .max_pause()
            .map_or(Duration::MAX, |pause| pause / 10),
    )
}

/// What is known of a lease when its holder has ended normally, or when the next task wakes up.
#[derive(Clone, Copy)]
pub(crate) struct Offer {
    pub(crate) lease: Lease,
    pub(crate) terms: Terms,
    /// No master has reported a change of the key or failed an extension, and none is being asked.
    pub(crate) is_undoubted: bool,
    pub(crate) is_draining: bool,
}

impl Offer {
    /// With three quarters of the TTL left, no extension is due yet.
    pub(crate) fn may_be_taken(self, now: Moment) -> bool {
        let left = self.lease.validity(now);
        self.is_undoubted
            && !self.is_draining
            && left >= self.terms.ttl().as_duration() / 4 * 3
            && left > self.terms.min_validity()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::{Drift, Ttl};

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn s30_only_a_fresh_and_undoubted_lease_is_taken_over() {
        // The lease that is left of 1 000 ms, `min_validity`, doubt, a drain, and the result.
        for (left, min_validity, is_undoubted, is_draining, expected) in [
            (750, 0, true, false, true),
            (749, 0, true, false, false),
            (0, 0, true, false, false),
            (900, 899, true, false, true),
            (900, 900, true, false, false),
            (900, 0, false, false, false),
            (900, 0, true, true, false),
        ] {
            let (now, ttl) = (Moment::default(), Ttl::new(1_000 * MS).unwrap());
            let offer = Offer {
                lease: Lease::until(now.after(left * MS)),
                terms: Terms::new(ttl, Drift::default(), min_validity * MS).unwrap(),
                is_undoubted,
                is_draining,
            };
            assert_eq!(offer.may_be_taken(now), expected, "{left}, {min_validity}");
        }
    }

    #[test]
    fn p3_a_streak_lasts_ten_round_trips_within_its_bounds() {
        for (waited, round_trip, max_pause, expected) in [
            (0, 0, None, 10),
            (0, 3, None, 30),
            (999, 900, None, 100),
            (1_000, 900, None, 10),
            (0, 900, Some(3_000), 100),
            (0, 900, Some(200), 20),
        ] {
            let max_pause = max_pause.map(|millis: u32| millis * MS);
            let quarantine = Quarantine::of(10_000 * MS).with_max_pause(max_pause);
            assert_eq!(
                length(waited * MS, round_trip * MS, quarantine),
                expected * MS
            );
        }
    }
}
