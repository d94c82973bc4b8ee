//! One extension round (S9, S10), which also repairs the lock where a master lacks it.

use std::sync::Arc;
use std::time::Duration;

use super::stale::Removal;
use super::{LeaseState, LossReason};
use crate::coordinator::Masters;
use crate::core::record::{Extension, ExtensionReply};
use crate::core::{ExtendReply, ExtendVerdict, LeaseLoss, MasterSet, Terms, Ttl, Vote};
use crate::error::ExtendError;
use crate::master::Answer;
use crate::report::RoundReport;
use crate::round::extend::Sets;
use crate::round::replies::Replies;
use crate::round::{self, VoteCounter};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Extend,
    /// A second extension, while the first still waits for unresponsive masters.
    Overtake,
    /// The round only puts the key back, for the rest of the lease.
    Repair,
}

impl Purpose {
    fn name(self) -> &'static str {
        match self {
            Self::Extend | Self::Overtake => "extend",
            Self::Repair => "repair",
        }
    }
}

/// Passes the replies to one extension to the lock's record.
struct Counter {
    lease: Arc<LeaseState>,
    extension: Extension,
    sets: Sets,
    counted: MasterSet,
    purpose: Purpose,
}

impl VoteCounter for Counter {
    /// Records the replies as they come, because another thread may report the loss at any time.
    fn review(&mut self, replies: &mut Replies) {
        // Replies no longer matter once another extension has renewed the lease.
        if self.purpose != Purpose::Repair && self.lease.lease() == self.extension.old {
            self.sets.iter_mut().for_each(Replies::read);
            self.lease.record_replies(replies, self.sets.as_ref());
        }
    }

    fn count(&mut self, replies: &Replies, master: usize) -> Vote {
        self.counted.insert(master);
        let Some((answer, arrived)) = replies.answer(master).zip(replies.arrived(master)) else {
            return Vote::Absent;
        };
        let reply = match answer {
            Answer::Yes => ExtendReply::Extended,
            Answer::InQuarantine(_) => ExtendReply::ExtendedInQuarantine,
            _ if self.refused_to_set(master) => ExtendReply::Occupied,
            _ => ExtendReply::Missing,
        };
        if let Some(hook) = self.lease.on_repair.get()
            && self.extension.set_first.contains(master)
            && !answer.is_no()
        {
            hook(replies.masters(), master);
        }
        let reply = ExtensionReply {
            reply,
            arrived,
            margin: replies.margin(master),
        };
        let (masters, claim) = (&**replies.masters(), &self.lease.claim);
        claim.with_record(|record| record.count(masters, &mut self.extension, master, reply))
    }

    fn ask_skipped(&mut self, replies: &mut Replies) {
        self.lease.claim.extend_on_skipped(&mut self.sets, replies);
    }
}

impl Counter {
    fn refused_to_set(&mut self, master: usize) -> bool {
        self.sets.as_mut().is_some_and(|sets| {
            sets.read();
            sets.refused().contains(master)
        })
    }

    /// Counts the replies that come after the verdict. If a quorum has confirmed the lock, masters that lack it are due for repair.
    async fn finish(mut self, mut replies: Replies, limit: Duration, is_confirmed: bool) {
        loop {
            for master in replies.replied().without(self.counted).iter() {
                self.count(&replies, master);
            }
            if is_confirmed {
                let (masters, lease) = (&**replies.masters(), &self.lease);
                lease.request_repair(
                    lease.claim.with_record(|record| {
                        record.drop_denied_grants(masters, &mut self.extension)
                    }),
                );
            } else {
                self.review(&mut replies);
            }
            if replies.is_complete() {
                return;
            }
            replies.next_or_time_out(limit).await;
        }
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
        self.extend_keys(masters, terms, limit, Purpose::Extend)
            .await
    }

    /// Like `extend`, but within the short timeout and without skipped masters. Returns whether the lease was renewed.
    pub(super) async fn extend_quickly(
        self: &Arc<Self>,
        masters: &Arc<Masters>,
        terms: Terms,
    ) -> bool {
        self.extend_keys(masters, terms, masters.short_timeout(), Purpose::Overtake)
            .await
            .is_ok()
    }

    /// Restores the key for the rest of the lease, without moving the deadline. Returns whether a quorum has confirmed the lock.
    pub(crate) async fn repair(self: &Arc<Self>, masters: &Arc<Masters>) -> bool {
        let (left, drift) = (self.remaining(), masters.settings.drift);
        let ttl = Ttl::new(left).and_then(|ttl| Ttl::new(left.saturating_add(drift.of(ttl))));
        let Ok(Ok(terms)) = ttl.map(|ttl| Terms::new(ttl, drift, Duration::ZERO)) else {
            // The lease ends within a millisecond or so.
            return false;
        };
        let limit = self.background_timeout(masters);
        self.extend_keys(masters, terms, limit, Purpose::Repair)
            .await
            .is_ok()
    }

    async fn extend_keys(
        self: &Arc<Self>,
        masters: &Arc<Masters>,
        terms: Terms,
        limit: Duration,
        purpose: Purpose,
    ) -> Result<Duration, ExtendError> {
        let mut has_removed_stale_keys = false;
        let (verdict, replies, counter, limit) = loop {
            let Some((extension, sets, mut replies)) =
                self.claim.extend(masters, terms, self.lease())
            else {
                return Err(self.found_expired(Duration::ZERO, RoundReport::default()));
            };
            if purpose == Purpose::Overtake {
                replies.leave_skipped();
            }
            let mut round = extension.round(masters.settings.quorum);
            let limit = limit.min(extension.old.validity(extension.asked));
            let mut counter = Counter {
                lease: self.clone(),
                extension,
                sets,
                counted: MasterSet::EMPTY,
                purpose,
            };
            let counting = round::run(&mut round, &mut replies, limit, &mut counter);
            let Some(verdict) = self.unless_ended(counting).await else {
                replies.log_verdict(
                    purpose.name(),
                    &self.claim.key,
                    "cancelled, as the lease has ended",
                );
                return Err(self.found_expired(replies.elapsed(), replies.report()));
            };
            replies.log_verdict(purpose.name(), &self.claim.key, verdict);
            if !matches!(verdict, ExtendVerdict::Renewed(_)) {
                counter.review(&mut replies);
            }
            // Masters that have not answered yet may be needed for the next verdict.
            let in_the_way = masters.every().without(replies.agreed());
            let refusers = counter.extension.voted_no;
            let may_remove = !refusers.is_empty()
                && !std::mem::replace(&mut has_removed_stale_keys, true)
                && !matches!(verdict, ExtendVerdict::Renewed(_));
            let removal = match may_remove {
                true => Box::pin(self.remove_stale_keys(masters, in_the_way, refusers)).await,
                false => Removal::NothingStale,
            };
            let verdict = match (removal, verdict) {
                (Removal::Done, _) if purpose == Purpose::Repair || self.may_extend() => continue,
                (Removal::Done | Removal::Pending, ExtendVerdict::Lost(LeaseLoss::Gone)) => {
                    ExtendVerdict::Unknown
                }
                (_, verdict) => verdict,
            };
            break (verdict, replies, counter, limit);
        };
        let elapsed = replies.elapsed();
        let result = match verdict {
            ExtendVerdict::Renewed(lease) => {
                if purpose != Purpose::Repair && !self.renew(&counter.extension, lease) {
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
                report: replies.explain_quarantine(replies.report(), counter.extension.voting_on),
            }),
        };
        if !replies.is_complete() || !counter.extension.voted_no.is_empty() {
            let (lease, is_confirmed) = (self.clone(), result.is_ok());
            self.spawn(async move {
                let finishing = counter.finish(replies, limit, is_confirmed);
                lease.unless_ended(finishing).await;
            });
        }
        result
    }

    /// Whether the limits of automatic extension allow another round (S12).
    pub(super) fn may_extend(&self) -> bool {
        self.state().limit.reached(self.now()).is_none()
    }

    /// Ends the lease, and releases what may be left of it on all masters (S6).
    fn found_expired(&self, elapsed: Duration, report: RoundReport) -> ExtendError {
        if self.expire() != LossReason::Released {
            self.claim.release_lost();
        }
        let report = self.explain_loss(report);
        ExtendError::Lost { elapsed, report }
    }
}
