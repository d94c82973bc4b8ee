use super::acquire::Acquire;
use super::{AcquireVerdict, Operation, Round};
use crate::core::{Moment, Quorum, Tally, Terms, Vote};

/// The second phase of a fenced acquisition: a quorum must store the fencing token before the lock
/// is held.
///
/// Each master that granted the lock has incremented its own counter, and the fencing token is the
/// highest count. The quorum of any later acquisition shares a master with the quorum that stores
/// this token, so the later token is higher. If the counters differ, the counters are first raised
/// to the token on every master that has the lock.
///
/// A master whose counter is already above the token granted the lock to another client first, and
/// so votes no. Even two simultaneous holders, as after a clock jump, therefore never share a
/// token: on a master in both quorums, one holder was granted the lock after the other holder's
/// token was stored.
pub(crate) type FenceRound = Round<Fence>;

/// The operation that stores a fencing token on a quorum. A master votes yes if it still has the
/// lock, and its counter equals the token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fence {
    token: u64,
    acquire: Acquire,
}

impl FenceRound {
    /// Starts the round for a lock that was requested at `started`, and granted by a quorum.
    /// `counts` has the index and the counter of each master that granted the lock. Returns `None`
    /// if `counts` is empty.
    ///
    /// Masters whose counter already equals the token vote yes at once. These masters are not asked
    /// again, and their later votes are ignored.
    ///
    /// # Panics
    ///
    /// If there is no such master.
    pub(crate) fn new(
        quorum: Quorum,
        terms: Terms,
        started: Moment,
        counts: &[(usize, u64)],
        now: Moment,
    ) -> Option<Self> {
        let token = counts.iter().map(|(_, count)| *count).max()?;
        let acquire = Acquire { terms, started };
        let mut round = Self::begin(quorum, Fence { token, acquire });
        for (master, count) in counts {
            if *count == token {
                round.vote(*master, Vote::Yes, now);
            }
        }
        Some(round)
    }

    /// The fencing token, which is not to be used before the round is won.
    pub(crate) const fn token(&self) -> u64 {
        self.operation.token
    }
}

impl Operation for Fence {
    type Verdict = AcquireVerdict;

    const PENDING: AcquireVerdict = AcquireVerdict::Pending;

    fn judge(&self, tally: &Tally, now: Moment) -> AcquireVerdict {
        self.acquire.judge(tally, now)
    }
}
