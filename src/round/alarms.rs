//! When a round acts if it still lacks votes.

use std::time::Duration;

/// What is due at an alarm. Of two at the same time, the one that is listed first comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Alarm {
    /// A master's reply is overdue, so its connection may be dead. This does not depend on the short
    /// timeout, which a slow master or `master_timeout` lengthens.
    Overdue,
    /// Ask the masters that were skipped, so that they get half of the limit.
    Halfway,
    /// Report all masters that have not replied, and ask those that were skipped. From now on a
    /// split vote can be final.
    ShortTimeout,
    /// Give up.
    Limit,
}

/// The alarms of one round that are still to come, each with its time from the start of the round.
pub(super) struct Alarms {
    overdue: Option<(Duration, Alarm)>,
    others: [Option<(Duration, Alarm)>; 3],
}

impl Alarms {
    pub(super) fn new(
        first_overdue: Duration,
        short: Duration,
        limit: Duration,
        has_skipped: bool,
    ) -> Self {
        let short = short.min(limit);
        // Whole milliseconds, because timers round up.
        let half = Duration::from_millis((limit / 2).as_millis() as u64);
        let overdue = Some((first_overdue, Alarm::Overdue));
        let others = [
            (has_skipped && short > limit - short).then_some((half, Alarm::Halfway)),
            Some((short, Alarm::ShortTimeout)),
            Some((limit, Alarm::Limit)),
        ];
        Self { overdue, others }
    }

    pub(super) fn set_overdue(&mut self, at: Option<Duration>) {
        self.overdue = at.map(|at| (at, Alarm::Overdue));
    }
}

impl Iterator for Alarms {
    type Item = (Duration, Alarm);

    fn next(&mut self) -> Option<Self::Item> {
        let all = self.others.iter_mut().chain([&mut self.overdue]);
        all.filter(|alarm| alarm.is_some()).min()?.take()
    }
}

#[cfg(test)]
mod tests {
    use super::Alarm::*;
    use super::*;

    fn alarms(times: [u64; 3], has_skipped: bool) -> Vec<(Alarm, u128)> {
        let [overdue, short, limit] = times.map(Duration::from_millis);
        let alarms = Alarms::new(overdue, short, limit, has_skipped);
        alarms.map(|(at, alarm)| (alarm, at.as_millis())).collect()
    }

    #[test]
    fn p2_a_skipped_master_gets_half_of_the_limit_at_least() {
        let usual = [(Overdue, 50), (ShortTimeout, 50), (Limit, 1000)];
        assert_eq!(alarms([50, 50, 1000], true), usual);
        assert_eq!(alarms([50, 50, 50], true)[0], (Halfway, 25));
        assert_eq!(alarms([50, 50, 50], false)[0], (Overdue, 50));
    }

    #[test]
    fn p2_a_slow_master_does_not_delay_the_report_of_fast_ones() {
        let expected = [(Overdue, 50), (ShortTimeout, 400), (Limit, 1000)];
        assert_eq!(alarms([50, 400, 1000], false), expected);
    }
}
