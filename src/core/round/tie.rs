//! The decisions of a tie-break. When to make one, and who does, is only a matter of progress
//! (S19), and is left to `attempt/tie.rs`.

use super::{AcquireRound, AcquireVerdict, Refusal};
use crate::core::{MasterSet, Vote};

/// What an attempt knows of one master when the attempt breaks a tie.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TieReply {
    /// The master's reply may still arrive.
    Awaited,
    /// The master was not sent the command, because of an outage.
    Skipped,
    /// The master has replied, before or after the verdict, or has timed out.
    Voted(Vote),
}

impl TieReply {
    /// Only a master that can't have set the key is asked again. Any other master could refuse
    /// because of the attempt's own key, and the refusal would hide the grant (S7).
    const fn is_asked_again(self) -> bool {
        match self {
            TieReply::Skipped | TieReply::Voted(Vote::No) => true,
            TieReply::Awaited | TieReply::Voted(Vote::Yes | Vote::Absent) => false,
        }
    }
}

/// Public only for the model checker.
impl AcquireRound {
    /// Whether the round was refused in a way that asking again may change.
    pub(crate) fn may_be_tied(&self) -> bool {
        self.verdict == AcquireVerdict::Lost(Refusal::Taken)
    }

    /// Takes back the verdict and all votes. Returns the masters to ask again, with the same token.
    ///
    /// The caller then counts each master's latest reply, so earlier grants count again, and so do
    /// replies that arrive late. The round keeps its start, because the oldest of those grants may
    /// expire one TTL after that (S2).
    #[must_use]
    pub(crate) fn reopen(&mut self, reply: impl Fn(usize) -> TieReply) -> MasterSet {
        let quorum = self.tally.quorum();
        *self = Self::begin(quorum, self.operation);
        MasterSet::of(quorum.masters(), |master| reply(master).is_asked_again())
    }
}
