use std::time::Duration;

use super::{Backoff, Moment, Terms};

/// The shortest interval between successful extensions: at most nine a second.
const MIN_EXTENSION_INTERVAL: Duration = Duration::from_millis(112);

/// The shortest delay after an extension that was undecided.
const MIN_RETRY_PAUSE: Duration = Duration::from_millis(10);

/// The schedule of an auto-extended lease.
///
/// The schedule depends only on the remaining validity, and so accounts for renewals, manual
/// extensions and time spent suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Renewal {
    /// What is left of a lease when it is due to be extended.
    due: Duration,
    period: Duration,
}

impl Renewal {
    /// The schedule for leases on these terms: an extension after a third of the TTL, at most nine
    /// times a second, but at the latest after four sevenths of the lease.
    pub(crate) fn new(terms: Terms) -> Self {
        let start = Moment::default();
        let length = terms.lease(start).validity(start);
        let third = terms.ttl().as_duration() / 3;
        let period = third.max(MIN_EXTENSION_INTERVAL).min(length / 7 * 4);
        Self {
            due: length - period,
            period,
        }
    }

    /// The time from the start of a successful round to the next extension.
    pub(crate) const fn period(self) -> Duration {
        self.period
    }

    /// How long to wait after a successful extension, when this much validity is left.
    pub(crate) const fn pause(self, left: Duration) -> Duration {
        left.saturating_sub(self.due)
    }

    /// How long to wait after an undecided extension, when `left` remains of the lease. `random`
    /// picks a delay from an eighth to a quarter of `left`, but never less than 10 ms. Returns
    /// `None` if the delay would use up the lease.
    ///
    /// The delays get shorter as the deadline comes nearer, so the lock survives a stall that ends
    /// before the deadline. The minimum delay keeps repeated failures from becoming a tight loop.
    pub(crate) fn retry(left: Duration, random: u64) -> Option<Duration> {
        let eighth = left / 8;
        let jitter = match Backoff::new(eighth, eighth) {
            Ok(share) => share.delay(0, random),
            Err(_) => Duration::ZERO,
        };
        let pause = (eighth + jitter).max(MIN_RETRY_PAUSE);
        (pause < left).then_some(pause)
    }
}
