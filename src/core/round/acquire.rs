use super::{Operation, Round};
use crate::core::{Lease, Moment, Quorum, Tally, Terms};

/// One attempt to take a lock.
pub(crate) type AcquireRound = Round<Acquire>;

/// The operation that acquires a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Acquire {
    pub(super) terms: Terms,
    pub(super) started: Moment,
}

/// The result of an attempt, given the votes so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AcquireVerdict {
    /// Nothing is certain yet.
    Pending,
    /// A quorum granted the lock in time. The lock is held until this lease ends.
    Won(Lease),
    /// The attempt can't be won any more. The key must be released on all masters, including
    /// masters that grant the lock later.
    Lost(Refusal),
}

impl AcquireVerdict {
    /// The result of a finished round.
    ///
    /// # Errors
    ///
    /// Why the attempt was lost. An undecided round counts as [`Refusal::NoQuorum`].
    pub(crate) const fn outcome(self) -> Result<Lease, Refusal> {
        match self {
            AcquireVerdict::Won(lease) => Ok(lease),
            AcquireVerdict::Lost(refusal) => Err(refusal),
            AcquireVerdict::Pending => Err(Refusal::NoQuorum),
        }
    }
}

/// Why an attempt was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Refusal {
    /// Enough masters could be reached, but other clients hold the lock on too many masters.
    Taken,
    /// So many masters have no vote that no quorum is left.
    NoQuorum,
    /// The validity was used up before a quorum had granted the lock.
    TooLate,
}

impl AcquireRound {
    /// A round that began at `started`: a time that was read *before* the round's first command was
    /// sent.
    pub(crate) const fn new(quorum: Quorum, terms: Terms, started: Moment) -> Self {
        Self::begin(quorum, Acquire { terms, started })
    }
}

impl Operation for Acquire {
    type Verdict = AcquireVerdict;

    const PENDING: AcquireVerdict = AcquireVerdict::Pending;

    fn judge(&self, tally: &Tally, now: Moment) -> AcquireVerdict {
        let quorum = tally.quorum();
        let absent = tally.absent().len();
        let not_granted = tally.no().len() + absent;
        let Some(lease) = self.terms.lease_if_valid(self.started, now) else {
            return AcquireVerdict::Lost(Refusal::TooLate);
        };
        if quorum.is_blocked_by(absent) {
            return AcquireVerdict::Lost(Refusal::NoQuorum);
        }
        if quorum.is_blocked_by(not_granted) {
            return AcquireVerdict::Lost(Refusal::Taken);
        }
        if quorum.is_met_by(tally.yes().len()) {
            AcquireVerdict::Won(lease)
        } else {
            AcquireVerdict::Pending
        }
    }
}
