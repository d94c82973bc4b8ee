//! Breaks a tie: several clients have asked at once, and none has a quorum.
//!
//! The client that got the key on the [queue master](crate::coordinator::Masters::queue_master)
//! keeps its grants, and asks the other masters again. All other clients release theirs. A request
//! that can wait for a permit always releases its grants, because the queue then assigns that permit.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::timeouts::queue_master_timeout;
use crate::core::{AcquireRound, Terms};
use crate::format::permits;
use crate::round::claim::Claim;
use crate::settings::timing::{LONG_TIE_PAUSE, SCHEDULING_DELAY, TIE_PAUSE};
use crate::waiting::progress::WaitProgress;

/// The progress of one attempt's tie-break. The default is for a request that does not wait.
#[derive(Default)]
pub(crate) struct TieBreak {
    /// The request joins the lock's queue if this attempt fails, so the lock won't stay free.
    will_queue: bool,
    /// The request has been refused more than once, so the other keys are probably a holder's. If
    /// that holder lacks the queue master, each attempt runs a whole tie-break, which must not add
    /// up to more commands than P3 allows.
    expects_holder: bool,
    started: Option<Instant>,
    has_asked_again: bool,
}

impl TieBreak {
    pub(super) fn of(progress: &WaitProgress) -> Self {
        Self {
            will_queue: progress.may_queue_untried(),
            expects_holder: progress.attempts() > 1,
            ..Self::default()
        }
    }

    /// Returns whether this refused attempt may ask again: the queue master has granted it the key,
    /// and the other clients may still be releasing theirs.
    pub(super) async fn is_winner(
        &mut self,
        claim: &mut Claim,
        terms: &Terms,
        wait: Duration,
    ) -> bool {
        let masters = claim.masters().clone();
        let key = claim.key.clone();
        // During a tie-break, the tasks behind this one would miss a semaphore's other permits.
        if self.will_queue && permits::parse_key(&key).is_some() {
            return false;
        }
        let replies = claim.takes();
        if replies.may_have_agreed().is_empty() {
            return false;
        }

        // A master that is still connecting may turn out to be the queue master.
        let is_connecting = |master: usize| masters.all[master].is_connecting();
        let limit = replies
            .short_timeout()
            .min(terms.window())
            .saturating_sub(replies.elapsed());
        replies.await_replies(limit, is_connecting).await;
        let Some(queue_master) = masters.queue_master(&key, replies.may_answer()) else {
            return false;
        };

        // The losers of a tie release their keys within this time. Keys that stay longer belong to
        // a client that has a quorum without the queue master.
        let longest_tie = 2 * masters.all[queue_master].reply_timeout();
        let started = self.started.get_or_insert_with(Instant::now);
        let tie_left = longest_tie.saturating_sub(started.elapsed());
        let validity_left = terms.window().saturating_sub(replies.elapsed());
        let left = tie_left.min(validity_left);
        if left.is_zero() {
            return false;
        }
        let mut limit = left.min(queue_master_timeout(replies, terms, wait));
        // Without any grant, a tie is unlikely, and not worth a slow master's reply to a waiter.
        if self.will_queue && replies.agreed().is_empty() {
            limit = limit.min(SCHEDULING_DELAY);
        }
        let has_replied = replies
            .await_replies(limit, |master| master == queue_master)
            .await;
        has_replied && replies.agreed().contains(queue_master)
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
        let replies = claim.takes();
        let masters = round.reopen(|master| replies.as_tie_reply(master));
        claim.ask_again(masters);
    }
}
