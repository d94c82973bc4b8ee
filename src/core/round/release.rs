use super::{Operation, Round};
use crate::core::{Moment, Quorum, Tally};

/// The release of a lock on all masters.
pub(crate) type ReleaseRound = Round<Release>;

/// The operation that releases a lock. A vote is yes if the token was removed, and no if the token
/// was not there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Release;

/// The result of a release, given the votes so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReleaseVerdict {
    /// Nothing is certain yet.
    Pending,
    /// So many masters don't have the token any more that other clients can acquire the lock, and
    /// no reply shows that the lock was lost earlier.
    Released,
    /// The lock was not held any more: so many masters had lost the token before the release that
    /// no quorum had the token.
    NotHeld,
    /// Too few masters answered to tell whether the lock was released.
    Unconfirmed,
}

impl ReleaseRound {
    /// A round without votes.
    pub(crate) const fn new(quorum: Quorum) -> Self {
        Self::begin(quorum, Release)
    }
}

impl Operation for Release {
    type Verdict = ReleaseVerdict;

    const PENDING: ReleaseVerdict = ReleaseVerdict::Pending;

    /// The time does not affect a release.
    fn judge(&self, tally: &Tally, _: Moment) -> ReleaseVerdict {
        let quorum = tally.quorum();
        let open = tally.open();
        let gone = tally.no().len();
        let without_token = gone + tally.yes().len();
        if quorum.is_blocked_by(gone) {
            return ReleaseVerdict::NotHeld;
        }
        if quorum.is_blocked_by(gone + open) {
            return ReleaseVerdict::Pending;
        }
        if quorum.is_met_by(without_token) {
            return ReleaseVerdict::Released;
        }
        if quorum.is_met_by(without_token + open) {
            return ReleaseVerdict::Pending;
        }
        ReleaseVerdict::Unconfirmed
    }
}
