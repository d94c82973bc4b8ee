//! State machines for rounds. Each is fed timestamped votes, and returns a verdict as soon as that
//! is certain. A verdict never changes, unless a tie-break reopens the round.

mod acquire;
mod extend;
mod fence;
mod release;
mod tie;

pub(crate) use acquire::{AcquireRound, AcquireVerdict, Refusal};
pub(crate) use extend::{ExtendRound, ExtendVerdict, LeaseLoss};
pub(crate) use fence::FenceRound;
pub(crate) use release::{ReleaseRound, ReleaseVerdict};
pub(crate) use tie::TieReply;

use super::{Moment, Quorum, Tally, Vote};

/// What a round asks of the masters, and how their votes are judged.
pub(crate) trait Operation {
    /// The result of the round, given the votes so far.
    type Verdict: Copy + PartialEq;

    /// The verdict of a round that is not decided yet.
    const PENDING: Self::Verdict;

    /// The verdict for these votes at this time.
    fn judge(&self, tally: &Tally, now: Moment) -> Self::Verdict;
}

/// One operation that is sent to all masters, from the first vote to the verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Round<O: Operation> {
    pub(super) operation: O,
    tally: Tally,
    verdict: O::Verdict,
}

impl<O: Operation> Round<O> {
    const fn begin(quorum: Quorum, operation: O) -> Self {
        Self::undecided(operation, Tally::new(quorum))
    }

    pub(super) const fn undecided(operation: O, tally: Tally) -> Self {
        Self {
            operation,
            tally,
            verdict: O::PENDING,
        }
    }

    /// Counts a vote that was processed at `now`. A vote that comes after the verdict is counted,
    /// but changes nothing.
    ///
    /// # Panics
    ///
    /// If there is no such master.
    pub(crate) fn vote(&mut self, master: usize, vote: Vote, now: Moment) -> O::Verdict {
        self.tally.count(master, vote);
        self.decide(now)
    }

    /// Ends the round: masters that have not answered have no vote.
    pub(crate) fn close(&mut self, now: Moment) -> O::Verdict {
        self.tally.close();
        self.decide(now)
    }

    /// The verdict so far.
    pub(crate) const fn verdict(&self) -> O::Verdict {
        self.verdict
    }

    /// Whether there is a verdict.
    pub(crate) fn is_decided(&self) -> bool {
        self.verdict != O::PENDING
    }

    /// The votes so far, including those that arrived after the verdict.
    pub(crate) const fn tally(&self) -> &Tally {
        &self.tally
    }

    fn decide(&mut self, now: Moment) -> O::Verdict {
        if !self.is_decided() {
            self.verdict = self.operation.judge(&self.tally, now);
        }
        self.verdict
    }
}
