//! Breaks a tie: several clients have asked at once, and none has a quorum.
//!
//! The client that got the key on one master, the *tie-breaker*, keeps its grants and asks the other
//! masters again. All other clients release theirs. A request that is about to queue always releases
//! its grants, because the queue then decides who is next.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::timeouts::tie_breaker_timeout;
use crate::coordinator::Masters;
use crate::core::{AcquireRound, MasterSet, Terms, lead};
use crate::round::claim::Claim;
use crate::settings::timing::{LONG_TIE_PAUSE, SHORT_TIMEOUT, TIE_PAUSE};
use crate::waiting::progress::WaitProgress;

/// The progress of one attempt's tie-break. The default is for a request that does not wait.
#[derive(Default)]
pub(crate) struct TieBreak {
    /// See [`AcceptSplitVote::expected`](crate::round::AcceptSplitVote::expected).
    pub(super) expected: MasterSet,
    may_queue: bool,
    /// The round has ended at a split vote, without the slowest masters.
    pub(super) is_cut_short: bool,
    /// The request has been refused more than once, so the other keys are probably a holder's. If
    /// that holder lacks the tie-breaker, each attempt runs a whole tie-break, which must not add
    /// up to more commands than P3 allows.
    expects_holder: bool,
    started: Option<Instant>,
    has_asked_again: bool,
}

impl TieBreak {
    /// The `expected` masters should grant the lock. With none, the attempt is patient.
    pub(super) fn of(expected: MasterSet, progress: &WaitProgress) -> Self {
        // A request that is nearly out of time has no better chance than this attempt.
        let is_hurried = progress.attempt_timeout() > SHORT_TIMEOUT;
        let expected = if is_hurried {
            expected
        } else {
            MasterSet::EMPTY
        };
        Self {
            expected,
            may_queue: !expected.is_empty() && progress.may_queue_untried(),
            expects_holder: progress.attempts() > 1,
            ..Self::default()
        }
    }

    /// Whether the request joins the masters' queues if this attempt fails, so the lock won't stay free.
    pub(super) fn will_queue(&self, masters: &Masters) -> bool {
        self.may_queue && masters.have_queues()
    }

    /// Returns whether this refused attempt may ask again: the tie-breaker has granted it the key,
    /// and the other clients may still be releasing theirs.
    pub(super) async fn is_winner(
        &mut self,
        claim: &mut Claim,
        terms: &Terms,
        wait: Duration,
    ) -> bool {
        let masters = claim.masters().clone();
        let key = claim.key.clone();
        let replies = claim.takes();
        if replies.may_have_agreed().is_empty() || self.will_queue(&masters) {
            return false;
        }
        // Rivals may disagree on the tie-breaker while masters are missing. The repeated attempt waits.
        self.is_cut_short = !replies.refused().intersection(self.expected).is_empty()
            && !replies.agreed().is_empty()
            && !replies.timed_out().is_empty();
        if self.is_cut_short {
            return false;
        }

        // A master that is still connecting may turn out to be the tie-breaker.
        let is_connecting = |master: usize| masters.all[master].is_connecting();
        let limit = replies
            .short_timeout()
            .min(terms.window())
            .saturating_sub(replies.elapsed());
        replies.await_replies(limit, is_connecting).await;
        let Some(breaker) = tie_breaker(&masters, &key, replies.may_answer()) else {
            return false;
        };

        // The losers of a tie release their keys within this time. Keys that stay longer belong to
        // a client that has a quorum without the tie-breaker.
        let longest_tie = 2 * masters.all[breaker].reply_timeout();
        let started = self.started.get_or_insert_with(Instant::now);
        let tie_left = longest_tie.saturating_sub(started.elapsed());
        let validity_left = terms.window().saturating_sub(replies.elapsed());
        let left = tie_left.min(validity_left);
        if left.is_zero() {
            return false;
        }
        let limit = left.min(tie_breaker_timeout(replies, terms, wait));
        let has_replied = replies
            .await_replies(limit, |master| master == breaker)
            .await;
        has_replied && replies.agreed().contains(breaker)
    }

    /// Reopens the round, and sends the `SET` again to the masters that refused or were skipped. The
    /// first time it does so at once, because the losers release as soon as they have counted their
    /// votes.
    pub(super) async fn ask_again(&mut self, claim: &mut Claim, round: &mut AcquireRound) {
        if self.has_asked_again {
            // The longer the tie lasts, the likelier it is that the other key belongs to a holder.
            let tied_for = self
                .started
                .map_or(Duration::ZERO, |started| started.elapsed());
            let shortest = if self.expects_holder {
                LONG_TIE_PAUSE
            } else {
                TIE_PAUSE
            };
            sleep(shortest.max(tied_for / 3)).await;
        }
        self.has_asked_again = true;
        self.expected = MasterSet::EMPTY;
        let replies = claim.takes();
        let masters = round.reopen(|master| replies.as_tie_reply(master));
        claim.ask_again(masters);
    }
}

/// The one of `candidates` that all clients rank first for this key. Masters that are much slower than a
/// quorum are left out, because every refusal would wait for their reply.
fn tie_breaker(masters: &Masters, key: &[u8], candidates: MasterSet) -> Option<usize> {
    let timeouts = Vec::from_iter(masters.all.iter().map(|master| master.reply_timeout()));
    let is_slow = |master: &usize| {
        let is_much_faster =
            |other: &&Duration| !other.is_zero() && 2 * **other < timeouts[*master];
        let faster = timeouts.iter().filter(is_much_faster);
        masters.settings.quorum.is_met_by(faster.count())
    };
    let with_id = |master: usize| Some((master, masters.all[master].server_id()?));
    let usable = candidates.iter().filter(|master| !is_slow(master));
    lead(usable.filter_map(with_id), key)
}
