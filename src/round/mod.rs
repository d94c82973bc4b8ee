//! Sends one command to every master and counts the replies until there is a verdict.
//! [`core`](crate::core) makes the decisions.

mod alarms;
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

use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Sleep, sleep};

use self::alarms::{Alarm, Alarms};
use self::replies::Replies;
use crate::core::{MasterSet, Operation, Round, Tally, Vote};
use crate::runtime::timeout::within;
use crate::settings::timing::{RECONNECT_POLL, SHORT_TIMEOUT};

/// How a round treats the masters' replies.
pub(crate) trait VoteCounter {
    /// Whether a quorum of replies, yes or no, is enough for a verdict. A split vote then need not
    /// wait for slow masters.
    const ACCEPTS_SPLIT_VOTE: bool = false;

    /// Called before new replies are counted.
    fn review(&mut self, _: &mut Replies) {}

    /// May time the missing replies out before the round's limit. Arranges for `context` to be woken
    /// when that may be due.
    fn poll_early_end(&mut self, _: &mut Replies, _context: &Context<'_>) {}

    /// Turns one master's reply into its vote.
    fn count(&mut self, replies: &Replies, master: usize) -> Vote {
        replies.vote(master)
    }

    /// Sends the command to the masters that were skipped.
    fn ask_skipped(&mut self, replies: &mut Replies) {
        replies.ask_skipped(replies.skipped());
    }

    /// Called when replies are overdue, and the verdict lacks votes. A command that breaks off with
    /// its connection has no result (S5), so a slow connection gets half of the round's `limit`
    /// before a new one may replace it.
    fn on_overdue(&mut self, replies: &mut Replies, _overdue: MasterSet, limit: Duration) {
        replies.report_silence(limit / 2);
    }
}

/// Accepts a split vote. Used by attempts to acquire.
#[derive(Default)]
pub(crate) struct AcceptSplitVote {
    /// When to look again whether a broken connection was replaced.
    recheck: Option<Pin<Box<Sleep>>>,
}

impl VoteCounter for AcceptSplitVote {
    const ACCEPTS_SPLIT_VOTE: bool = true;

    /// Gives up on overdue masters once those whose connections broke are back, and would complete
    /// the quorum. The request's next attempt asks them over their new connections (P2).
    fn poll_early_end(&mut self, replies: &mut Replies, context: &Context<'_>) {
        let broken = replies.broken();
        if broken.is_empty() || !replies.skipped().is_empty() {
            return;
        }
        let masters = replies.masters().clone();
        let completes_quorum = |some: MasterSet| {
            let votes = replies.agreed().union(some);
            masters.settings.quorum.is_met_by(votes.len())
        };
        let waited = replies.elapsed();
        let are_overdue = waited >= SHORT_TIMEOUT && replies.overdue(waited).0 == replies.awaited();
        if !are_overdue || completes_quorum(MasterSet::EMPTY) || !completes_quorum(broken) {
            return;
        }
        // Right after a break, a link may not know of it yet.
        let has_slept = self
            .recheck
            .as_ref()
            .is_some_and(|sleep| sleep.is_elapsed());
        let is_back =
            |master: usize| masters.all[master].can_vote() && !masters.all[master].is_connecting();
        if has_slept && completes_quorum(masters.select(is_back).intersection(broken)) {
            return replies.time_out();
        }
        if has_slept || self.recheck.is_none() {
            let recheck = self.recheck.insert(Box::pin(sleep(RECONNECT_POLL)));
            let _ = recheck
                .as_mut()
                .poll(&mut Context::from_waker(context.waker()));
        }
    }

    /// A request repeats an attempt that broke off, but only has time for that if dead connections
    /// are replaced at once (P2).
    fn on_overdue(&mut self, replies: &mut Replies, overdue: MasterSet, _limit: Duration) {
        let skipped = replies.skipped();
        replies.ask_skipped(skipped);
        for master in overdue.union(skipped).iter() {
            replies.masters().all[master].report_silence(Duration::ZERO);
        }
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
/// - After the short timeout, a split vote of a quorum is final if the counter accepts it.
pub(crate) async fn run<O: Operation + Copy, B: VoteCounter>(
    round: &mut Round<O>,
    replies: &mut Replies,
    limit: Duration,
    counter: &mut B,
) -> O::Verdict {
    let short = replies.short_timeout();
    let has_skipped = !replies.skipped().is_empty();
    let mut alarms = Alarms::new(SHORT_TIMEOUT, short, limit, has_skipped);
    let mut waited = Duration::ZERO;
    while let Some((at, alarm)) = alarms.next() {
        let time = at - mem::replace(&mut waited, at);
        let is_late = at > short;
        // Even a timer of zero would take up to a millisecond.
        let has_just_counted = time.is_zero() && !at.is_zero();
        let count = |context: &mut Context<'_>| poll(round, replies, counter, is_late, context);
        if !has_just_counted && within(time, count).await.is_some() {
            break;
        }
        match (alarm, has_enough::<B>(round.tally(), 0)) {
            (Alarm::Limit, _) | (Alarm::ShortTimeout, true) => break,
            (_, true) => {}
            (Alarm::Halfway, false) => counter.ask_skipped(replies),
            (Alarm::ShortTimeout, false) => replies.report_silence(limit / 2),
            (Alarm::Overdue, false) => {
                let (overdue, next_overdue_at) = replies.overdue(at);
                alarms.set_overdue(next_overdue_at);
                if !overdue.is_empty() {
                    counter.on_overdue(replies, overdue, limit);
                }
            }
        }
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
        counter.poll_early_end(replies, context);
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
