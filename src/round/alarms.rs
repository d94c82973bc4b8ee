//! When a round acts if it still lacks votes.

use std::time::Duration;

/// What is due at an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Alarm {
    /// Report the fast masters that have not replied. A slow master lengthens the short timeout,
    /// which must not hide their dead connections.
    FastMastersLate,
    /// Ask the masters that were skipped, so that they get half of the limit.
    Halfway,
    /// Report all masters that have not replied, and ask those that were skipped. From now on a
    /// split vote can be final.
    ShortTimeout,
    /// Give up.
    Limit,
}

/// The timeouts of one round.
#[derive(Clone, Copy)]
pub(super) struct Timeouts {
    /// The short timeout of fast masters.
    pub(super) shortest: Duration,
    /// The short timeout of the slowest master.
    pub(super) short: Duration,
    pub(super) limit: Duration,
}

impl Timeouts {
    /// The alarms in order, each with its time from the start of the round.
    pub(super) fn alarms(self, has_skipped: bool) -> impl Iterator<Item = (Alarm, Duration)> {
        let shortest = self.shortest;
        let short = self.short.min(self.limit);
        let limit = self.limit;
        // Whole milliseconds, because timers round up.
        let half = Duration::from_millis((limit / 2).as_millis() as u64);
        let alarms = [
            (shortest < half.min(short / 2)).then_some((Alarm::FastMastersLate, shortest)),
            (has_skipped && short > limit - short).then_some((Alarm::Halfway, half)),
            Some((Alarm::ShortTimeout, short)),
            (short < limit).then_some((Alarm::Limit, limit)),
        ];
        alarms.into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::Alarm::*;
    use super::*;

    fn alarms([shortest, short, limit]: [u64; 3], has_skipped: bool) -> Vec<(Alarm, u128)> {
        let timeouts = Timeouts {
            shortest: Duration::from_millis(shortest),
            short: Duration::from_millis(short),
            limit: Duration::from_millis(limit),
        };
        let alarms = timeouts.alarms(has_skipped);
        alarms.map(|(alarm, at)| (alarm, at.as_millis())).collect()
    }

    #[test]
    fn p2_a_skipped_master_gets_half_of_the_limit_at_least() {
        let usual = [(ShortTimeout, 50), (Limit, 1000)];
        assert_eq!(alarms([50, 50, 1000], true), usual);
        assert_eq!(alarms([50, 50, 50], false), [(ShortTimeout, 50)]);
        let halved = [(Halfway, 25), (ShortTimeout, 50)];
        assert_eq!(alarms([50, 50, 50], true), halved);
    }

    #[test]
    fn p2_a_slow_master_does_not_delay_the_report_of_fast_ones() {
        let expected = [(FastMastersLate, 50), (ShortTimeout, 400), (Limit, 1000)];
        assert_eq!(alarms([50, 400, 1000], false), expected);
    }
}
