//! Raises the key's TTL for a minimum hold that is longer than the lock's TTL. The key that stays
//! after the release protects no work, so validity, `max_ttl` and quarantine depend only on the
//! lock's TTL.

use std::time::Duration;

use super::LeaseState;
use crate::core::{AcquireRound, Refusal, Terms, Vote};
use crate::error::LockError;
use crate::round::claim::Claim;
use crate::round::extend::Sets;
use crate::round::replies::Replies;
use crate::round::{self, VoteCounter};

/// Counts the votes of the round that raises the key's TTL to the minimum hold.
struct MinHoldCounter<'a> {
    claim: &'a Claim,
    sets: &'a mut Sets,
}

impl VoteCounter for MinHoldCounter<'_> {
    /// Every master that has raised the TTL votes yes, even if it would be in quarantine for a
    /// lease as long as the minimum hold.
    fn count(&mut self, replies: &Replies, master: usize) -> Vote {
        if replies.agreed().contains(master) {
            Vote::Yes
        } else {
            replies.vote(master)
        }
    }

    fn ask_skipped(&mut self, replies: &mut Replies) {
        self.claim.extend_on_skipped(self.sets, replies);
    }
}

impl LeaseState {
    /// Lengthens the key of a lock that was just won to the minimum hold, on a quorum. Until
    /// `Claim::keep_taken_for` is called, a release still deletes the key: a failed or cancelled
    /// request leaves no long key. The wait for a quorum is limited to `wait` or the short timeout,
    /// whichever is longer.
    pub(crate) async fn lengthen(
        &self,
        min_hold: Duration,
        terms: Terms,
        wait: Duration,
    ) -> Result<(), LockError> {
        let Some((mut sets, mut replies)) = self.claim.lengthen(min_hold) else {
            return Ok(());
        };
        let masters = self.masters();
        let is_connecting = masters.select(|master| masters.all[master].is_connecting());
        let mut round = AcquireRound::new(masters.settings.quorum, terms, replies.started());
        let mut counter = MinHoldCounter {
            claim: &self.claim,
            sets: &mut sets,
        };
        let verdict = round::run(
            &mut round,
            &mut replies,
            self.background_timeout(masters)
                .min(wait.max(masters.short_timeout())),
            &mut counter,
        )
        .await;
        replies.log_verdict("set the minimum hold", &self.claim.key, verdict);
        if verdict.outcome().is_ok() {
            // Nobody repairs the key after the release, so wait for more than a bare quorum.
            // Masters that are still connecting get extra time, because connecting takes several
            // round trips.
            let connecting = masters.long_timeout(terms.ttl().as_duration()) / 2;
            let connecting = connecting.min(self.remaining() / 20);
            replies
                .await_replies(connecting, |master| is_connecting.contains(master))
                .await;
            replies
                .await_replies(masters.short_timeout().min(self.remaining() / 10), |_| true)
                .await;
        }
        let refusal = match verdict.outcome() {
            Err(refusal) => refusal,
            Ok(_) if self.remaining() <= masters.settings.min_validity => Refusal::TooLate,
            Ok(_) => {
                // Await the remaining replies in the background, because dropping them would cancel
                // the commands that are still queued.
                self.spawn(async move {
                    replies.settle().await;
                    drop(sets);
                });
                return Ok(());
            }
        };
        Err(self
            .claim
            .refused(refusal, replies.report(), self.resource(), terms))
    }
}
