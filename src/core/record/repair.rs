//! The repair rule (S9): an extension also sets the key, if it is free, on each master where the
//! holder has no standing grant.
//!
//! Say A holds a lock on M1 and M2, because M3 was down. M3 returns, and M2 fails. A's next
//! extension sets the key on M3. That is a grant like any other, so M1 and M3 renew the lease. But
//! if the key is missing from M1, whose grant stands, somebody deleted it. That is a no, and the
//! key returns there only after a quorum has confirmed the lock without M1.

use super::{Grant, Takeover};
use crate::core::{Lease, Moment, Vote};

/// What an extension sends to one master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ExtendStep {
    /// Extend the key if it has the token.
    Extend,
    /// Set the key if it is free, and then extend it.
    SetAndExtend,
}

/// What one master answered to an [`ExtendStep`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ExtendReply {
    /// The key has the token, and the new TTL.
    Extended,
    /// The key was extended by a master that was in quarantine when it was asked.
    ExtendedInQuarantine,
    /// The key does not have the token.
    Missing,
    /// The key has another value, so it could be neither set nor extended.
    Occupied,
}

/// In these methods, `takeover` is `None` if there is no quarantine, or the server is not known
/// yet.
impl Grant {
    /// What to send to the master of this grant. The grant stands until it ends, or another server
    /// takes over.
    pub(crate) fn step(self, takeover: Option<Takeover>, now: Moment) -> ExtendStep {
        if now < self.ends && !self.is_of_previous_server(takeover) {
            ExtendStep::Extend
        } else {
            ExtendStep::SetAndExtend
        }
    }

    /// Turns the reply to an extension into a vote, and updates this grant if that is a yes. The
    /// round began at `asked`, and wins `lease` if a quorum says yes.
    pub(crate) fn count(
        &mut self,
        reply: ExtendReply,
        takeover: Option<Takeover>,
        lease: Lease,
        asked: Moment,
        arrived: Moment,
    ) -> Vote {
        let keeps_vote =
            takeover.is_some_and(|takeover| self.counts_in_quarantine(takeover, arrived));
        match reply {
            ExtendReply::ExtendedInQuarantine if !keeps_vote => Vote::Absent,
            ExtendReply::Extended | ExtendReply::ExtendedInQuarantine => {
                if self.is_of_previous_server(takeover) {
                    // Start afresh: the previous server's grant may end later than the key on the
                    // new server.
                    *self = Self::default();
                }
                self.outlasted_takeover =
                    takeover.filter(|_| keeps_vote).map(|takeover| takeover.at);
                self.record(lease, arrived);
                self.record_server(takeover.unwrap_or_default(), asked);
                Vote::Yes
            }
            ExtendReply::Missing if self.is_excused(takeover, asked, arrived) => Vote::Absent,
            ExtendReply::Missing | ExtendReply::Occupied => Vote::No,
        }
    }

    /// Whether it is harmless that a command sent at `asked` found no key. It is if the server was
    /// replaced and the holder may put the key back, or if the key was set after `asked`.
    pub(crate) fn is_excused(self, takeover: Option<Takeover>, asked: Moment, now: Moment) -> bool {
        takeover.map_or(asked < self.arrived, |takeover| {
            self.excuses_missing_key(takeover, asked, now)
        })
    }

    /// Drops this grant, so that the next extension sets the key again. Call it when the master
    /// voted no in a round that a quorum confirmed. A grant that arrived after that round began, at
    /// `asked`, is kept.
    pub(crate) fn forget(&mut self, asked: Moment) {
        if self.arrived <= asked {
            *self = Self::default();
        }
    }

    fn is_of_previous_server(self, takeover: Option<Takeover>) -> bool {
        takeover.is_some_and(|takeover| self.arrived <= takeover.at)
    }
}
