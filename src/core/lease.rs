use std::time::Duration;

use thiserror::Error;

use super::{Drift, Moment, Ttl};

/// A round's TTL, drift and minimum validity, which determine the lease that the round can win.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    ttl: Ttl,
    drift: Duration,
    min_validity: Duration,
}

impl Terms {
    /// The terms of a lock with this TTL.
    ///
    /// # Errors
    ///
    /// [`InvalidTerms`] if even a round that took no time would leave a validity of `min_validity`
    /// or less: such a lock could never be acquired.
    pub(crate) fn new(
        ttl: Ttl,
        drift: Drift,
        min_validity: Duration,
    ) -> Result<Self, InvalidTerms> {
        let drift = drift.of(ttl);
        let terms = Self {
            ttl,
            drift,
            min_validity,
        };
        if terms.ttl.as_duration().saturating_sub(drift) <= min_validity {
            return Err(InvalidTerms {
                ttl: ttl.as_duration(),
                drift,
                min_validity,
            });
        }
        Ok(terms)
    }

    /// The time to live that is sent to every master.
    pub(crate) const fn ttl(self) -> Ttl {
        self.ttl
    }

    /// A new holder must have more than this left of its lease.
    pub(crate) const fn min_validity(self) -> Duration {
        self.min_validity
    }

    /// The time that a round has to win: the TTL minus the drift and the minimum validity. A round
    /// that takes this long or longer fails.
    pub(crate) fn window(self) -> Duration {
        self.ttl
            .as_duration()
            .saturating_sub(self.drift)
            .saturating_sub(self.min_validity)
    }

    /// The lease that a round wins if a quorum agrees. The lease ends at `started` plus the TTL,
    /// minus the drift. Read `started` before sending the round's first command.
    pub(crate) fn lease(self, started: Moment) -> Lease {
        let length = self.ttl.as_duration().saturating_sub(self.drift);
        Lease::until(started.after(length))
    }

    /// Like [`lease`](Self::lease), but `None` unless more than the minimum validity is left at
    /// `now`.
    pub(crate) fn lease_if_valid(self, started: Moment, now: Moment) -> Option<Lease> {
        let lease = self.lease(started);
        (lease.validity(now) > self.min_validity).then_some(lease)
    }

    /// Whether a key that gets this TTL at `now` or later outlives both the lease `old` and its
    /// extension to `ttl`. Only then may a master overwrite the key's TTL without comparing (S10).
    pub(crate) fn covers(self, ttl: Ttl, old: Lease, now: Moment) -> bool {
        ttl <= self.ttl && old.deadline() <= self.lease(now).deadline()
    }
}

/// How long a lock may be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Lease {
    deadline: Moment,
}

impl Lease {
    /// A lease that ends at this moment.
    pub(crate) const fn until(deadline: Moment) -> Self {
        Self { deadline }
    }

    /// The moment at which the lease ends. At that moment the lease is no longer valid.
    pub(crate) const fn deadline(self) -> Moment {
        self.deadline
    }

    /// How much of the lease is left; zero when the lease has ended.
    pub(crate) const fn validity(self, now: Moment) -> Duration {
        self.deadline.since(now)
    }

    /// Whether the lease has not ended yet.
    pub(crate) const fn is_valid(self, now: Moment) -> bool {
        !self.validity(now).is_zero()
    }
}

/// The TTL leaves no validity after the drift and the minimum validity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "a TTL of {ttl:?} leaves no usable validity: the drift is {drift:?} and the validity must be \
     more than {min_validity:?}; ask for a longer TTL"
)]
pub struct InvalidTerms {
    /// The TTL that was asked for, in whole milliseconds.
    pub ttl: Duration,
    /// The drift allowance for the TTL.
    pub drift: Duration,
    /// The validity that must be exceeded.
    pub min_validity: Duration,
}
