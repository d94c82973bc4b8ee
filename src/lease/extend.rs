//! One extension round (S9, S10), which also reclaims the lock on masters that restarted (S20).

use std::sync::Arc;
use std::time::Duration;

use super::{LeaseState, LossReason};
use crate::coordinator::Masters;
use crate::core::{ExtendRound, ExtendVerdict, Lease, LeaseLoss, Terms, Vote};
use crate::error::ExtendError;
use crate::report::RoundReport;
use crate::round;
use crate::round::replies::Replies;

/// What a confirmed extension does to the holder's deadline.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Deadline {
    Move,
    /// The round only puts the key back, for the rest of the lease.
    Keep,
}

/// Turns the replies to one extension into votes.
struct Ballot {
    terms: Terms,
    /// The replies of the masters on which the key was set just before the extension, if there are any.
    reclaims: Option<Replies>,
}

impl Ballot {
    /// Counts one master's reply, and records the grant if it is a yes.
    fn count(&mut self, lease: &LeaseState, replies: &Replies, master: usize) -> Vote {
        let masters = replies.masters();
        let Some(arrived) = replies.arrived(master) else {
            return Vote::Absent;
        };
        let vote = match replies.vote(master) {
            Vote::Absent
                if replies.is_quarantined(master)
                    && lease.counts_in_quarantine(masters, master, arrived) =>
            {
                Vote::Yes
            }
            // The extension reached the new server before a reclaim did.
            Vote::No if lease.is_excused(replies, master) && !self.met_another_owner(master) => {
                Vote::Absent
            }
            vote => vote,
        };
        if vote == Vote::Yes {
            lease.record_grant(master, self.terms.lease(replies.started()), arrived);
        }
        vote
    }

    /// For a master that lacks the token: whether it refused the reclaim.
    fn met_another_owner(&mut self, master: usize) -> bool {
        self.reclaims.as_mut().is_some_and(|reclaims| {
            reclaims.read();
            reclaims.refused().contains(master)
        })
    }
}

impl LeaseState {
    /// Extends the lease over these connections, if the masters answer within the limit. Several extensions may run at a
    /// time, because none shortens a key.
    pub(crate) async fn extend(
        self: &Arc<Self>,
        masters: &Arc<Masters>,
        terms: Terms,
        limit: Duration,
    ) -> Result<Duration, ExtendError> {
        self.extend_keys(masters, terms, limit, Deadline::Move)
            .await
    }

    pub(super) async fn extend_keys(
        self: &Arc<Self>,
        masters: &Arc<Masters>,
        terms: Terms,
        limit: Duration,
        deadline: Deadline,
    ) -> Result<Duration, ExtendError> {
        let old = self.lease();
        let Some((mut ballot, mut replies)) = self.send_extension(masters, terms, old) else {
            return Err(self.found_expired(Duration::ZERO, RoundReport::default()));
        };
        let started = replies.started();
        let mut round = ExtendRound::new(masters.settings.quorum, terms, started, old);
        let limit = limit.min(old.validity(started));
        let count = |replies: &Replies, master| ballot.count(self, replies, master);
        let verdict = round::run_counting(&mut round, &mut replies, limit, count).await;
        let elapsed = self.now().since(started);
        let result = match verdict {
            ExtendVerdict::Renewed(lease) => {
                if deadline == Deadline::Move && !self.renew(old, lease) {
                    return Err(self.found_expired(elapsed, replies.report()));
                }
                Ok(self.lease().validity(self.now()))
            }
            ExtendVerdict::Lost(LeaseLoss::Gone) => {
                let report = replies.report();
                self.lose_and_release(LossReason::Gone {
                    report: report.clone(),
                });
                return Err(ExtendError::Lost { elapsed, report });
            }
            ExtendVerdict::Lost(LeaseLoss::Expired) if !self.lease().is_valid(self.now()) => {
                return Err(self.found_expired(elapsed, replies.report()));
            }
            // Another extension has moved the deadline meanwhile, or nothing is certain.
            _ => Err(ExtendError::Unknown {
                remaining: self.remaining(),
                elapsed,
                report: replies.report(),
            }),
        };
        self.follow_up(ballot, replies, limit, result.is_ok());
        result
    }

    /// `None` if the lease has expired or was released.
    fn send_extension(
        &self,
        masters: &Arc<Masters>,
        terms: Terms,
        old: Lease,
    ) -> Option<(Ballot, Replies)> {
        if !old.is_valid(self.now()) {
            return None;
        }
        let reclaims = self
            .claim
            .restore(masters, self.reclaimable(masters), terms.ttl());
        let replies = self.claim.extend(masters, terms.ttl())?;
        Some((Ballot { terms, reclaims }, replies))
    }

    /// Counts the replies that come after the verdict, in the background: each moves its master's grant. If a quorum has
    /// confirmed the lock, masters that lost the key are then given it back (S9).
    fn follow_up(
        self: &Arc<Self>,
        mut ballot: Ballot,
        mut replies: Replies,
        limit: Duration,
        is_confirmed: bool,
    ) {
        if replies.is_complete() && replies.refused().is_empty() {
            return;
        }
        let lease = self.clone();
        self.spawn(async move {
            let counted = replies.replied();
            replies.settle_within(limit).await;
            for master in replies.replied().without(counted).iter() {
                ballot.count(&lease, &replies, master);
            }
            if is_confirmed {
                lease.restore(replies.refused(), ballot.terms.ttl()).await;
            }
        });
    }

    /// Ends the lease, and releases what may be left of it on all masters (S6).
    fn found_expired(&self, elapsed: Duration, report: RoundReport) -> ExtendError {
        if self.expire() != LossReason::Released {
            self.claim.release_the_lost();
        }
        ExtendError::Lost { elapsed, report }
    }
}
