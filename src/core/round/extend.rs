use super::{Operation, Round};
use crate::core::{Lease, Moment, Quorum, Tally, Terms};

/// One attempt to extend a lock that is held.
pub(crate) type ExtendRound = Round<Extend>;

/// The operation that extends a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extend {
    pub(in crate::core) terms: Terms,
    pub(in crate::core) started: Moment,
    pub(in crate::core) old: Lease,
}

/// The result of an extension, given the votes so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExtendVerdict {
    /// Nothing is certain yet.
    Pending,
    /// A quorum still had the token: the lock is held for the new lease.
    Renewed(Lease),
    /// The lock is not held any more.
    Lost(LeaseLoss),
    /// The votes show neither a renewal nor a loss. The lock is held until its old deadline, and
    /// another attempt may be made until then.
    Unknown,
}

/// Why a lease was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseLoss {
    /// So many masters no longer have the token that no quorum is left.
    Gone,
    /// The lease's deadline passed before the extension was decided.
    Expired,
}

impl ExtendRound {
    /// A round that extends the lease `old`. Read the time `started` before sending the round's
    /// first command. A vote is yes if the master's key still had the token.
    pub(crate) const fn new(quorum: Quorum, terms: Terms, started: Moment, old: Lease) -> Self {
        let extend = Extend {
            terms,
            started,
            old,
        };
        Self::begin(quorum, extend)
    }
}

impl Operation for Extend {
    type Verdict = ExtendVerdict;

    const PENDING: ExtendVerdict = ExtendVerdict::Pending;

    fn judge(&self, tally: &Tally, now: Moment) -> ExtendVerdict {
        let quorum = tally.quorum();
        let gone = tally.no().len();
        let not_matched = gone + tally.absent().len();
        if !self.old.is_valid(now) {
            return ExtendVerdict::Lost(LeaseLoss::Expired);
        }
        if quorum.is_blocked_by(gone) {
            return ExtendVerdict::Lost(LeaseLoss::Gone);
        }
        // The masters that have not answered could still prove the loss.
        let can_be_gone = quorum.is_blocked_by(gone + tally.open());
        match self.terms.lease_if_valid(self.started, now) {
            Some(lease) if quorum.is_met_by(tally.yes().len()) => ExtendVerdict::Renewed(lease),
            Some(_) if !quorum.is_blocked_by(not_matched) => ExtendVerdict::Pending,
            _ if can_be_gone => ExtendVerdict::Pending,
            _ => ExtendVerdict::Unknown,
        }
    }
}
