//! Sends one command to every master and counts the replies until there is a verdict.
//! [`core`](crate::core) makes the decisions.

pub(crate) mod claim;
pub(crate) mod cleanup;
pub(crate) mod explain;
pub(crate) mod extend;
mod log;
pub(crate) mod marker;
pub(crate) mod place;
mod reachable;
pub(crate) mod read;
pub(crate) mod release;
pub(crate) mod replies;
mod slot;
pub(crate) mod streak;

use std::mem;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use self::replies::Replies;
use crate::core::{MasterSet, Operation, Round, Tally, Vote};
use crate::master::Need;
use crate::runtime::timeout::within;
use crate::settings::timing::{SHORT_TIMEOUT, SHORTEST_SPLIT_GRACE};

/// How a round treats the masters' replies.
pub(crate) trait VoteCounter {
    /// Whether a quorum of replies, yes or no, is enough for a verdict. A split vote then need not
    /// wait for slow masters.
    const ACCEPTS_SPLIT_VOTE: bool = false;

    /// Called before new replies are counted.
    fn review(&mut self, _: &mut Replies) {}

    /// Whether to give up before the round's limit. Asked while all missing replies are overdue.
    fn gives_up(&self, _: &Replies) -> bool {
        false
    }

    /// Whether this split vote of a quorum is not worth the replies of slow masters.
    fn is_impatient(&self, _: &Tally) -> bool {
        false
    }

    /// Turns one master's reply into its vote.
    fn count(&mut self, replies: &Replies, master: usize) -> Vote {
        replies.vote(master)
    }

    /// Sends the command to the masters that were skipped.
    fn ask_skipped(&mut self, replies: &mut Replies) {
        replies.ask_skipped(replies.skipped());
    }
}

/// Accepts a split vote. Used by attempts to acquire.
#[derive(Default)]
pub(crate) struct AcceptSplitVote {
    /// The masters that should grant the lock. If one of them refuses, a rival has come between, and
    /// both would keep the lock idle while they wait for a slow master.
    pub(crate) expected: MasterSet,
}

impl VoteCounter for AcceptSplitVote {
    const ACCEPTS_SPLIT_VOTE: bool = true;

    fn is_impatient(&self, tally: &Tally) -> bool {
        !tally.no().intersection(self.expected).is_empty()
    }

    /// Gives up on overdue masters once those whose connections broke are back, and would complete
    /// the quorum. The request's next attempt asks them over their new connections (P2).
    fn gives_up(&self, replies: &Replies) -> bool {
        let masters = replies.masters();
        let is_back =
            |master: usize| masters.all[master].can_vote() && !masters.all[master].is_connecting();
        let back = masters.select(is_back).intersection(replies.broken());
        masters
            .settings
            .quorum
            .is_met_by(replies.agreed().union(back).len())
    }
}

/// A round that needs a quorum of yeses, counted by this function.
impl<F: FnMut(&Replies, usize) -> Vote> VoteCounter for F {
    fn count(&mut self, replies: &Replies, master: usize) -> Vote {
        self(replies, master)
    }
}

/// Counts replies until there is a verdict, for `limit` at most. A master is waited for only while
/// the verdict needs it:
///
/// - One that is known to be silent or unreachable was skipped. It is asked as soon as the others
///   can't decide, or are late.
/// - After the short timeout, a split vote of a quorum is final if the counter accepts it. An
///   impatient counter waits only as long again as that quorum took.
pub(crate) async fn run<O: Operation + Copy, B: VoteCounter>(
    round: &mut Round<O>,
    replies: &mut Replies,
    limit: Duration,
    counter: &mut B,
) -> O::Verdict {
    let short = replies.short_timeout();
    let mut is_hurried = false;
    // Whole milliseconds, because timers round up.
    let halfway = Duration::from_millis((limit / 2).as_millis() as u64);
    let mut waited = Duration::ZERO;
    loop {
        // The round looks at the masters every `SHORT_TIMEOUT`, even if `short` is longer.
        let marks = [waited + SHORT_TIMEOUT, short, halfway].into_iter();
        let until = marks
            .filter(|mark| *mark > waited)
            .fold(limit, Duration::min);
        let time = until - mem::replace(&mut waited, until);
        let count = |context: &mut Context<'_>| {
            let polled = poll(round, replies, counter, until > short, context);
            let tally = round.tally();
            is_hurried =
                polled.is_pending() && has_enough::<B>(tally, 0) && counter.is_impatient(tally);
            if is_hurried { Poll::Ready(()) } else { polled }
        };
        if within(time, count).await.is_some() {
            break;
        }
        if !has_enough::<B>(round.tally(), 0) {
            // Acquisitions, reads and releases are sent again on a new connection. Any other command
            // would break off with the old one (S5), so it gets half of a long `master_timeout`.
            let is_patient = !B::ACCEPTS_SPLIT_VOTE && waited < halfway.min(short / 2);
            let need = if is_patient {
                Need::Optional
            } else {
                Need::Needed
            };
            let overdue = replies.report_overdue(waited, need);
            if replies.skipped().is_empty()
                && overdue == replies.awaited()
                && counter.gives_up(replies)
            {
                break;
            }
            if waited < limit && (waited >= halfway || !overdue.is_empty()) {
                counter.ask_skipped(replies);
            }
        } else if waited >= short {
            break;
        }
        if waited >= limit {
            break;
        }
    }
    if is_hurried {
        let took = replies.elapsed();
        let grace = took
            .max(SHORTEST_SPLIT_GRACE)
            .min(limit.saturating_sub(took));
        within(grace, |context| {
            poll(round, replies, counter, false, context)
        })
        .await;
    }
    if !round.is_decided() {
        replies.time_out();
        round.close(replies.now());
    }
    replies.leave_skipped();
    round.verdict()
}

/// Ready when the round is decided, or may be closed.
fn poll<O: Operation + Copy, B: VoteCounter>(
    round: &mut Round<O>,
    replies: &mut Replies,
    counter: &mut B,
    is_late: bool,
    context: &Context<'_>,
) -> Poll<()> {
    loop {
        replies.read();
        counter.review(replies);
        // After the deciding reply was processed (S2).
        let now = replies.now();
        let skipped = replies.skipped();
        for master in replies.replied().without(skipped).iter() {
            if !round.tally().has_voted(master) {
                round.vote(master, counter.count(replies, master), now);
            }
        }
        if round.is_decided() {
            return Poll::Ready(());
        }
        let mut without_skipped = *round;
        for master in skipped.iter() {
            without_skipped.vote(master, Vote::Absent, now);
        }
        let tally = without_skipped.tally();
        // Fewer replies might be enough to refuse the lock, but not to distinguish a holder from a
        // tie or an outage.
        if has_enough::<B>(tally, 0) && (is_late || without_skipped.is_decided()) {
            *round = without_skipped;
            return Poll::Ready(());
        }
        // If refusals count towards the quorum, the skipped masters are needed only after a fault,
        // which always wakes this task.
        let missing = if B::ACCEPTS_SPLIT_VOTE {
            round.tally().missing()
        } else {
            tally.missing()
        };
        if !skipped.is_empty() && (is_late || !has_enough::<B>(tally, tally.open())) {
            counter.ask_skipped(replies)
        } else {
            ready!(replies.wait_for(missing, context))
        }
    }
}

/// Whether the votes so far, plus `more`, are enough for a verdict.
fn has_enough<B: VoteCounter>(tally: &Tally, more: usize) -> bool {
    let refusals = if B::ACCEPTS_SPLIT_VOTE {
        tally.no().len()
    } else {
        0
    };
    tally
        .quorum()
        .is_met_by(tally.yes().len() + refusals + more)
}
