//! Limits how often one `Redlock` dials one server, because a handshake costs the server far more
//! than a command. Wasted dials cause a backoff, which a [`Priority`] may bypass. There is no I/O.

use std::time::Duration;

use tokio::time::Instant;

use crate::settings::timing::FIRST_RECONNECT_DELAY;

/// How long a trial waits for an earlier dial, which may never be answered although the address
/// already leads to a healthy server. A holder waits half as long.
const WAIT_FOR_EARLIER_DIAL: Duration = Duration::from_secs(5);

const LONGEST_DIAL_BACKOFF: Duration = Duration::from_secs(5);

/// The backoff starts from zero after this long without a wasted dial.
const BACKOFF_FORGOTTEN_AFTER: Duration = Duration::from_secs(15);

/// How urgently a dial is needed, which decides what the dial must wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    /// The caller has a connection or another dial, or is idle. This dial waits for the backoff,
    /// and waits several seconds for any dial that is under way.
    Trial,
    /// The primary may have been replaced, and the overlap is running out. This dial waits like a
    /// trial for any dial that is under way, but not for the backoff.
    AddressCheck,
    /// The caller has no connection. This dial waits for the backoff.
    Reconnect,
    /// A held lock is at stake. This dial waits only while the server works on an earlier dial.
    Holder,
    /// The first dial, or the first after the loss of a connection. This dial never waits.
    Urgent,
}

/// Whether a dial has cost the server a handshake, and whether that handshake was wasted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// No handshake took place, for example because TCP was refused.
    Free,
    /// The login or a certificate was refused, or the server is full.
    Rejected,
    /// The connection was not needed, led to the wrong server, or did not last.
    Unused,
    Useful,
}

#[derive(Default)]
pub(super) struct Budget {
    /// The start times of the dials that the server has not answered, oldest first.
    under_way: Vec<Instant>,
    /// When the server last answered a dial that was late. Such a server is alive but busy.
    pub(super) answered_late_at: Option<Instant>,
    backoff: Duration,
    /// When the last wasted dial ended.
    backoff_began: Option<Instant>,
    /// A random number from 0 to 1, which lengthens all pauses.
    jitter: f64,
}

impl Budget {
    pub(super) fn new(jitter: f64) -> Self {
        Self {
            jitter,
            ..Self::default()
        }
    }

    /// Returns whether a dial may begin now, and if so, counts the dial as under way.
    pub(super) fn begin(&mut self, now: Instant, priority: Priority) -> bool {
        let is_over = |began: Option<Instant>, pause: Duration| {
            began.is_none_or(|began| now - began >= pause.mul_f64(1.0 + self.jitter))
        };
        let patience = WAIT_FOR_EARLIER_DIAL * u32::from(!self.under_way.is_empty());
        let last_progress = self.under_way.last().copied().max(self.answered_late_at);
        let has_backed_off = is_over(self.backoff_began, self.backoff);
        let may_begin = match priority {
            Priority::Trial => has_backed_off && is_over(last_progress, patience),
            Priority::AddressCheck => is_over(last_progress, patience),
            Priority::Reconnect => has_backed_off,
            Priority::Holder => is_over(self.answered_late_at, patience / 2),
            Priority::Urgent => true,
        };
        self.under_way.extend(may_begin.then_some(now));
        may_begin
    }

    /// Stops counting the dial that began at `began` as under way. If the server has answered that
    /// dial, all earlier dials are probably lost, and stop counting too.
    pub(super) fn end(&mut self, began: Instant, is_answered: bool) {
        self.under_way
            .retain(|other| *other >= began || !is_answered);
        if let Some(position) = self.under_way.iter().position(|other| *other == began) {
            self.under_way.remove(position);
        }
    }

    /// Adjusts the backoff to the outcome of the dial that began at `began`.
    pub(super) fn charge(&mut self, now: Instant, began: Instant, outcome: Outcome) {
        if self
            .backoff_began
            .is_some_and(|last| began - last > BACKOFF_FORGOTTEN_AFTER)
        {
            self.backoff = Duration::ZERO;
        }
        let backoff = match outcome {
            Outcome::Free => return,
            Outcome::Useful => Duration::ZERO,
            // Back off slowly, because the cause is usually a failover, which ends in seconds.
            Outcome::Unused => FIRST_RECONNECT_DELAY.max(self.backoff * 5 / 4),
            // Back off for at least as long as the server took to refuse the dial.
            Outcome::Rejected => FIRST_RECONNECT_DELAY.max(self.backoff * 2).max(now - began),
        };
        self.backoff = backoff.min(LONGEST_DIAL_BACKOFF);
        self.backoff_began = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::*;
    use super::Priority::*;
    use super::*;

    /// Begins a dial as early as possible, and returns how many milliseconds it has waited.
    fn wait(budget: &mut Budget, now: &mut Instant, priority: Priority) -> u128 {
        let began = *now;
        while !budget.begin(*now, priority) {
            *now += Duration::from_millis(1);
        }
        (*now - began).as_millis()
    }

    #[test]
    fn only_wasted_handshakes_lengthen_the_pause() {
        for (outcomes, expected) in [
            (&[Free; 9][..], 0),
            (&[Unused, Unused], 25),
            (&[Rejected; 4], 160),
            (&[Rejected; 12], 5_000),
            (&[Rejected, Rejected, Useful], 0),
        ] {
            let (mut budget, mut now) = (Budget::new(0.0), Instant::now());
            for outcome in outcomes {
                wait(&mut budget, &mut now, Reconnect);
                budget.end(now, false);
                budget.charge(now, now, *outcome);
            }
            assert!(budget.begin(now, AddressCheck));
            assert!(budget.begin(now, Holder) && budget.begin(now, Urgent));
            assert_eq!(
                wait(&mut budget, &mut now, Reconnect),
                expected,
                "{outcomes:?}"
            );
        }
    }

    #[test]
    fn an_unanswered_dial_delays_trials_until_a_later_one_is_answered() {
        let (mut budget, mut now) = (Budget::new(0.0), Instant::now());
        let waits = [Trial, Trial, Trial, Reconnect, Holder]
            .map(|priority| wait(&mut budget, &mut now, priority));
        assert_eq!(waits, [0, 5_000, 5_000, 0, 0]);
        (0..3).for_each(|_| budget.end(now, true));
        assert!(budget.begin(now, Trial));
    }

    #[test]
    fn even_a_holder_waits_for_a_dial_that_the_server_is_working_on() {
        let (mut budget, mut now) = (Budget::new(0.0), Instant::now());
        wait(&mut budget, &mut now, Urgent);
        budget.answered_late_at = Some(now);
        assert_eq!(wait(&mut budget, &mut now, Holder), 2_500);
    }
}
