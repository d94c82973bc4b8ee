//! A minimum hold that is longer than the TTL. Nobody works under the leftover key, so it is no lease: validity, `max_ttl` and
//! quarantine go by the TTL alone.

use std::time::Duration;

use super::LeaseState;
use crate::core::{AcquireRound, Refusal, Terms, Vote};
use crate::error::LockError;
use crate::round::claim::Claim;
use crate::round::extend::Sets;
use crate::round::replies::Replies;
use crate::round::{self, VoteCounter};

struct Lengthening<'a> {
    claim: &'a Claim,
    sets: &'a mut Sets,
}

impl VoteCounter for Lengthening<'_> {
    /// A master that is in quarantine for a TTL as long as the hold still counts: it has lengthened the key.
    fn count(&mut self, replies: &Replies, master: usize) -> Vote {
        match replies.agreed().contains(master) {
            true => Vote::Yes,
            false => replies.vote(master),
        }
    }

    fn ask_skipped(&mut self, replies: &mut Replies) {
        self.claim.extend_on_skipped(self.sets, replies);
    }
}

impl LeaseState {
    /// Lengthens the key of a lock that was just won to the minimum hold, on a quorum. Until
    /// `Claim::keep_taken_for` is called, a release still deletes the key: a failed or cancelled request leaves no long key.
    /// Slow masters get no more than the short timeout beyond `wait`.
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
        let mut counter = Lengthening {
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
            // Nobody repairs a hold after the release, so it should reach more than a bare quorum. A connection takes several round trips.
            let connecting = masters.verdict_timeout(terms.ttl().as_duration()) / 2;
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
                // A queued command is sent only while its reply is awaited.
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
