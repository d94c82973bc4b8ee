//! Notices that a server's clock was set, by comparing it with the client's (S27).
//!
//! Say a new primary's clock is 30 s ahead, and is corrected 2 s after its promotion. It agrees
//! with the old primary's from then on, but the keys that expired in those 2 s are gone.

use std::time::Duration;

use super::Moment;

/// Two clocks are assumed to drift apart by at most the elapsed time divided by this: 1 %.
const DRIFT_DIVISOR: u32 = 100;

/// A reading may be this far outside the expected range without counting as a jump.
const READING_TOLERANCE: Duration = Duration::from_millis(2);

/// Tracks what one server's clock should show, given its readings so far, to detect a jump.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServerClock {
    bounds: Option<ClockBounds>,
    /// When a reading last contradicted those before it.
    jumped_at: Option<Moment>,
}

/// The earliest and the latest time that the clock can show at one moment.
#[derive(Clone, Copy, Debug)]
struct ClockBounds {
    at: Moment,
    earliest: Duration,
    latest: Duration,
}

impl ClockBounds {
    fn advanced_to(self, at: Moment) -> Self {
        let elapsed = at.since(self.at);
        let drift = elapsed / DRIFT_DIVISOR;
        Self {
            at,
            earliest: self.earliest.saturating_add(elapsed - drift),
            latest: self.latest.saturating_add(elapsed.saturating_add(drift)),
        }
    }
}

impl ServerClock {
    /// Records that the server's clock showed `time` at some point between `asked` and `answered`.
    /// If `asked` is `None`, the reading may be arbitrarily old.
    pub(crate) fn record(&mut self, time: Duration, asked: Option<Moment>, answered: Moment) {
        let exact = |at| ClockBounds {
            at,
            earliest: time,
            latest: time,
        };
        let at = self.bounds.map_or(answered, |known| known.at.max(answered));
        let mut earliest = exact(answered).advanced_to(at).earliest;
        let mut latest = asked.map_or(Duration::MAX, |asked| exact(asked).advanced_to(at).latest);
        if let Some(known) = self.bounds.map(|known| known.advanced_to(at)) {
            let gap = earliest
                .max(known.earliest)
                .saturating_sub(latest.min(known.latest));
            if gap > READING_TOLERANCE {
                self.jumped_at = Some(at);
            } else {
                earliest = earliest.max(known.earliest);
                latest = latest.min(known.latest);
            }
        }
        self.bounds = Some(ClockBounds {
            at,
            earliest,
            latest,
        });
    }

    /// The middle of the times that the clock can show now. `None` until a reading of known age.
    pub(crate) fn estimate(&self, now: Moment) -> Option<Duration> {
        let bounds = self.bounds?.advanced_to(now);
        Some(bounds.earliest.checked_add(bounds.latest)? / 2)
    }

    /// Whether the readings show that the clock was set forwards or backwards.
    pub(super) fn has_jumped(&self) -> bool {
        self.jumped_at.is_some()
    }

    /// A copy that has forgotten any jump from more than `age` ago.
    pub(super) fn without_jumps_older_than(&self, age: Duration, now: Moment) -> Self {
        let jumped_at = self
            .jumped_at
            .filter(|jumped_at| now.since(*jumped_at) <= age);
        Self { jumped_at, ..*self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each reading is when it was asked for, what it shows, and when it arrived, in milliseconds.
    fn jumps(readings: impl IntoIterator<Item = [u64; 3]>) -> bool {
        let mut clock = ServerClock::default();
        for reading in readings {
            let [asked, time, answered] = reading.map(Duration::from_millis);
            clock.record(
                time,
                Some(Moment::from_origin(asked)),
                Moment::from_origin(answered),
            );
        }
        clock.has_jumped()
    }

    #[test]
    fn s27_slow_or_reordered_replies_are_no_jump() {
        assert!(!jumps([
            [0, 5900, 900],
            [1000, 6000, 1900],
            [2000, 7000, 2000]
        ]));
        assert!(!jumps([[2000, 7000, 2000], [0, 5000, 1]]));
    }

    #[test]
    fn s27_a_step_in_either_direction_is_not_forgotten() {
        for time in [5046, 5054] {
            assert!(jumps([[0, 5000, 0], [50, time, 50], [9000, 14_000, 9000]]));
        }
    }

    #[test]
    fn s27_a_reading_may_be_two_milliseconds_off() {
        let is_jump = |time| jumps([[0, 5000, 0], [0, time, 0]]);
        let times = [4997, 4998, 5002, 5003];
        assert_eq!(times.map(is_jump), [true, false, false, true]);
    }

    #[test]
    fn s27_a_gradual_correction_counts_if_it_exceeds_the_drift() {
        let at_rate = |percent| jumps((0..20).map(|n| [100 * n, percent * n, 100 * n]));
        assert_eq!([98, 99, 101, 102].map(at_rate), [true, false, false, true]);
    }
}
