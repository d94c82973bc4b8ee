//! One extension round (S9, S10), which also repairs the lock where a master lacks it.

use std::sync::Arc;
use std::time::Duration;

use super::stale::StaleKeyRemoval;
use super::{LeaseState, LossReason};
use crate::coordinator::Masters;
use crate::core::record::{Extension, ExtensionReply};
use crate::core::{ExtendReply, ExtendVerdict, LeaseLoss, MasterSet, Terms, Ttl, Vote};
use crate::error::ExtendError;
use crate::error::report::RoundReport;
use crate::master::Answer;
use crate::round::extend::Sets;
use crate::round::replies::Replies;
use crate::round::{self, VoteCounter};

#[derive(Clone, Copy, PartialEq, Eq)]
enum ExtensionPurpose {
    Extend,
    /// A second extension, while the first still waits for unresponsive masters.
    ExtendInParallel,
    /// The round only puts the key back, for the rest of the lease.
    Repair,
}

impl ExtensionPurpose {
    fn name(self) -> &'static str {
        match self {
            Self::Extend | Self::ExtendInParallel => "extend",
            Self::Repair => "repair",
        }
    }
}

/// Turns the replies to one extension into votes, and stores them in the lock's record.
struct ExtensionCounter {
    lease: Arc<LeaseState>,
    extension: Extension,
    sets: Sets,
    counted: MasterSet,
    purpose: ExtensionPurpose,
}

impl VoteCounter for ExtensionCounter {
    /// Stores the masters' faults as they arrive, because another thread may need them at any time
    /// to explain a loss.
    fn review(&mut self, replies: &mut Replies) {
        // Replies no longer matter once another extension has renewed the lease.
        if self.purpose != ExtensionPurpose::Repair && self.lease.lease() == self.extension.old {
            self.sets.iter_mut().for_each(Replies::read);
            self.lease
                .record_extension_replies(replies, self.sets.as_ref());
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
        if let Some(hook) = self.lease.repair_hook.get()
            && !answer.is_no()
            && self.is_repaired(replies.masters(), master)
        {
            hook(replies.masters(), master);
        }
        let reply = ExtensionReply {
            reply,
            arrived,
            margin: replies.margin(master),
        };
        let masters = &**replies.masters();
        let claim = &self.lease.claim;
        claim.with_record(|record| record.count(masters, &mut self.extension, master, reply))
    }

    fn ask_skipped(&mut self, replies: &mut Replies) {
        self.lease.claim.extend_on_skipped(&mut self.sets, replies);
    }
}

impl ExtensionCounter {
    /// Whether this master's yes shows that it has the lock anew. The round that set the key there
    /// may have been dropped before it counted that reply.
    fn is_repaired(&self, masters: &Masters, master: usize) -> bool {
        let lease = &self.lease;
        let lacking = lease.with_record(|record, now| record.without_grant(masters, now));
        self.extension.set_first.union(lacking).contains(master)
    }

    fn refused_to_set(&mut self, master: usize) -> bool {
        self.sets.as_mut().is_some_and(|sets| {
            sets.read();
            sets.refused().contains(master)
        })
    }

    /// Counts the replies that come after the verdict. If a quorum has confirmed the lock, masters
    /// that lack it are due for repair.
    async fn count_late_replies(
        mut self,
        mut replies: Replies,
        limit: Duration,
        is_confirmed: bool,
    ) {
        loop {
            for master in replies.replied().without(self.counted).iter() {
                self.count(&replies, master);
            }
            if is_confirmed {
                let masters = &**replies.masters();
                let lease = &self.lease;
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
    /// Extends the lease over these connections, if the masters answer within the limit. Several
    /// extensions may run at a time, because none shortens a key.
    pub(crate) async fn extend(
        self: &Arc<Self>,
        masters: &Arc<Masters>,
        terms: Terms,
        limit: Duration,
    ) -> Result<Duration, ExtendError> {
        self.run_extension(masters, terms, limit, ExtensionPurpose::Extend)
            .await
    }

    /// Like `extend`, but waits only for the short timeout, and never asks masters that are silent
    /// or disconnected. Returns whether the lease was renewed.
    pub(super) async fn extend_quickly(
        self: &Arc<Self>,
        masters: &Arc<Masters>,
        terms: Terms,
    ) -> bool {
        self.run_extension(
            masters,
            terms,
            masters.short_timeout(),
            ExtensionPurpose::ExtendInParallel,
        )
        .await
        .is_ok()
    }

    /// Restores the key for the rest of the lease, without moving the deadline. Returns whether a
    /// quorum has confirmed the lock.
    pub(crate) async fn repair(self: &Arc<Self>, masters: &Arc<Masters>) -> bool {
        let left = self.remaining();
        let drift = masters.settings.drift;
        let ttl = Ttl::new(left).and_then(|ttl| Ttl::new(left.saturating_add(drift.of(ttl))));
        let Ok(Ok(terms)) = ttl.map(|ttl| Terms::new(ttl, drift, Duration::ZERO)) else {
            // The lease ends within a millisecond or so.
            return false;
        };
        let limit = self.background_timeout(masters);
        self.run_extension(masters, terms, limit, ExtensionPurpose::Repair)
            .await
            .is_ok()
    }

    /// Runs one extension round, and applies its verdict to the lease. If a former holder's keys
    /// made it fail, removes them and tries once more (S24).
    async fn run_extension(
        self: &Arc<Self>,
        masters: &Arc<Masters>,
        terms: Terms,
        limit: Duration,
        purpose: ExtensionPurpose,
    ) -> Result<Duration, ExtendError> {
        let mut has_removed_stale_keys = false;
        let (verdict, replies, counter, limit) = loop {
            let Some((extension, sets, mut replies)) =
                self.claim.extend(masters, terms, self.lease())
            else {
                return Err(self.expire_and_release(Duration::ZERO, RoundReport::default()));
            };
            if purpose == ExtensionPurpose::ExtendInParallel {
                replies.leave_skipped();
            }
            let mut round = extension.round(masters.settings.quorum);
            let limit = limit.min(extension.old.validity(extension.asked));
            let mut counter = ExtensionCounter {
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
                return Err(self.expire_and_release(replies.elapsed(), replies.report()));
            };
            replies.log_verdict(purpose.name(), &self.claim.key, verdict);
            if !matches!(verdict, ExtendVerdict::Renewed(_)) {
                counter.review(&mut replies);
            }
            // Look for stale keys also on masters that have not answered yet, because the next
            // round may need their votes.
            let not_extended = masters.every().without(replies.agreed());
            let refusers = counter.extension.voted_no;
            let may_remove = !refusers.is_empty()
                && !has_removed_stale_keys
                && !matches!(verdict, ExtendVerdict::Renewed(_));
            let removal = if may_remove {
                has_removed_stale_keys = true;
                Box::pin(self.remove_stale_keys(masters, not_extended, refusers)).await
            } else {
                StaleKeyRemoval::NothingStale
            };
            let verdict = match (removal, verdict) {
                (StaleKeyRemoval::Done, _)
                    if purpose == ExtensionPurpose::Repair || self.may_extend() =>
                {
                    continue;
                }
                (
                    StaleKeyRemoval::Done | StaleKeyRemoval::RetryLater,
                    ExtendVerdict::Lost(LeaseLoss::Gone),
                ) => ExtendVerdict::Unknown,
                (_, verdict) => verdict,
            };
            break (verdict, replies, counter, limit);
        };
        let elapsed = replies.elapsed();
        let result = match verdict {
            ExtendVerdict::Renewed(lease) => {
                if purpose != ExtensionPurpose::Repair && !self.renew(&counter.extension, lease) {
                    return Err(self.expire_and_release(elapsed, replies.report()));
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
                return Err(self.expire_and_release(elapsed, replies.report()));
            }
            // Another extension has moved the deadline meanwhile, or nothing is certain.
            _ => Err(ExtendError::Unknown {
                remaining: self.remaining(),
                elapsed,
                report: replies.explain_quarantine(replies.report(), counter.extension.voting_on),
            }),
        };
        if !replies.is_complete() || !counter.extension.voted_no.is_empty() {
            let lease = self.clone();
            let is_confirmed = result.is_ok();
            self.spawn(async move {
                let finishing = counter.count_late_replies(replies, limit, is_confirmed);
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
    fn expire_and_release(&self, elapsed: Duration, report: RoundReport) -> ExtendError {
        let reason = self.expire();
        if reason != LossReason::Released {
            self.claim.release_lost();
        }
        let report = self.explain_loss(report);
        ExtendError::Lost { elapsed, report }
    }
}
