//! Raises the key's TTL if `min_hold` is longer than the lock's TTL. `min_hold` is the least time
//! for which the lock stays taken, even if the holder releases it earlier.
//!
//! After the release, the key only delays the next holder, and protects no work. So `min_hold` has
//! no effect on the lease, on `max_ttl`, or on how long a restarted master may not vote (its
//! *quarantine*).

use std::time::Duration;

use super::LeaseState;
use super::extend::background_timeout;
use crate::core::{AcquireRound, Refusal, Vote};
use crate::error::LockError;
use crate::round::claim::Claim;
use crate::round::extend::Sets;
use crate::round::replies::Replies;
use crate::round::{self, VoteCounter};

/// Counts the votes of the round that raises the key's TTL to the minimum hold.
struct MinHoldVotes<'a> {
    claim: &'a Claim,
    /// The `SET NX` commands that go first to the masters that may lack the key.
    sets: &'a mut Sets,
}

impl VoteCounter for MinHoldVotes<'_> {
    /// Counts a yes for every master that has raised the TTL, even if that master has just
    /// restarted and is in quarantine. The quarantine keeps a master from voting on who holds the
    /// lock. This round only makes the key last longer, and neither grants nor extends a lease.
    fn count(&mut self, replies: &Replies, master: usize) -> Vote {
        if replies.agreed().contains(master) {
            Vote::Yes
        } else {
            replies.vote(master)
        }
    }

    /// Sends the commands to the masters that were left out at first, because they were silent or
    /// disconnected.
    fn ask_skipped(&mut self, replies: &mut Replies) {
        self.claim.extend_on_skipped(self.sets, replies);
    }
}

/// Raises the TTL of a newly acquired lock's key to `min_hold`, on a quorum. The wait for the
/// quorum is limited to `wait` or the short timeout (normally 50 ms), whichever is longer.
///
/// A release still deletes the key, until the caller puts the minimum hold into effect with
/// `Claim::keep_taken_for`. So a failed or cancelled request leaves no long-lived key.
pub(crate) async fn lengthen_to_min_hold(
    lease: &LeaseState,
    min_hold: Duration,
    wait: Duration,
) -> Result<(), LockError> {
    let (claim, resource) = (lease.claim(), lease.resource());
    let Some((mut sets, mut replies)) = claim.lengthen(min_hold) else {
        return Ok(());
    };
    let (masters, terms) = (lease.masters(), lease.terms());
    let is_connecting = masters.select(|master| masters.all[master].is_connecting());
    let mut round = AcquireRound::new(masters.settings.quorum, terms, replies.started());
    let mut counter = MinHoldVotes {
        claim,
        sets: &mut sets,
    };
    let limit = background_timeout(lease, masters).min(wait.max(masters.short_timeout()));
    let verdict = round::run(&mut round, &mut replies, limit, &mut counter).await;
    replies.log_verdict("set the minimum hold", &claim.key, verdict);
    if let Err(refusal) = verdict.outcome() {
        return Err(claim.refused(refusal, replies.report(), resource, terms));
    }

    // A quorum has agreed, but give the other masters a moment too: after the release, nobody puts
    // the key back on a master that lacks it. First wait for the masters that were still
    // connecting, because connecting takes several round trips. Then wait briefly for all masters.
    let longest = masters.long_timeout(terms.ttl().as_duration()) / 2;
    let limit = longest.min(lease.spare_validity() / 20);
    replies
        .await_replies(limit, |master| is_connecting.contains(master))
        .await;
    let limit = masters.short_timeout().min(lease.spare_validity() / 10);
    replies.await_replies(limit, |_| true).await;
    if lease.spare_validity().is_zero() {
        return Err(claim.refused(Refusal::TooLate, replies.report(), resource, terms));
    }

    // Await the remaining replies in the background, because dropping `replies` or `sets` would
    // cancel the commands that are still queued.
    lease.spawn(async move {
        replies.settle().await;
        drop(sets);
    });
    Ok(())
}
