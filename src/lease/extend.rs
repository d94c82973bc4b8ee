//! Extends a lock in one *round*: sends the command to all masters, and counts their votes (S9,
//! S10). The round also *repairs* the lock: it puts the key back on masters that lack it.

use std::sync::Arc;
use std::time::Duration;

use super::stale::remove_stale_keys;
use super::{LeaseState, LossReason, monitor};
use crate::coordinator::Masters;
use crate::core::record::{Extension, ExtensionReply};
use crate::core::{ExtendReply, ExtendVerdict, LeaseLoss, MasterSet, Terms, Ttl, Vote};
use crate::error::ExtendError;
use crate::master::Answer;
use crate::round::extend::Sets;
use crate::round::replies::Replies;
use crate::round::{self, VoteCounter};
use crate::settings::timing::LOSS_MARGIN;

/// Why an extension round is run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Extend,
    /// A second extension, sent while the first still waits for unresponsive masters.
    ExtendInParallel,
    /// The round only puts missing keys back, and leaves the deadline as it is.
    Repair,
}

impl Purpose {
    fn name(self) -> &'static str {
        match self {
            Self::Extend | Self::ExtendInParallel => "extend",
            Self::Repair => "repair",
        }
    }
}

/// Turns the replies to one extension into votes, and stores them in the lock's record.
struct ExtensionVotes {
    lease: Arc<LeaseState>,
    extension: Extension,
    /// The replies to the `SET NX` that precedes the extension on masters that may lack the key.
    sets: Sets,
    /// The masters whose reply has been turned into a vote.
    counted: MasterSet,
    purpose: Purpose,
}

impl VoteCounter for ExtensionVotes {
    /// Adds the replies so far to the lease's log of failed extensions. This can't wait for the end
    /// of the round: another thread may end the lease at any time, and reads that log to explain
    /// the loss.
    fn review(&mut self, replies: &mut Replies) {
        // Replies no longer matter once another extension has renewed the lease.
        if self.purpose != Purpose::Repair && self.lease.lease() == self.extension.old {
            self.sets.iter_mut().for_each(Replies::read);
            self.lease.record_extension_replies(
                replies,
                self.sets.as_ref(),
                self.extension.terms.window(),
            );
        }
    }

    /// Turns one master's reply into its vote, and stores the reply in the lock's record. If the key
    /// may just have been put back on that master, also calls the repair hook, which restores
    /// related keys there, such as a job's marker.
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
        if let Some(hook) = self.lease.repair_hook()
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

    /// Sends the commands to the masters that were left out at first, because they were silent or
    /// disconnected.
    fn ask_skipped(&mut self, replies: &mut Replies) {
        self.lease.claim.extend_on_skipped(&mut self.sets, replies);
    }
}

impl ExtensionVotes {
    /// Whether this master may have had the key put back, so that the repair hook must run for it.
    /// There are two cases:
    ///
    /// - This round has sent the master a `SET` to put the key back.
    /// - The lock's record shows no yes from the master that is still valid. An earlier round may
    ///   have put the key back, and then been cancelled before it recorded the master's reply.
    fn is_repaired(&self, masters: &Masters, master: usize) -> bool {
        let lease = &self.lease;
        let lacking = lease.with_record(|record, now| record.without_grant(masters, now));
        self.extension.set_first.union(lacking).contains(master)
    }

    /// Whether this master has refused the `SET`, because the key has another holder's token.
    fn refused_to_set(&mut self, master: usize) -> bool {
        self.sets.as_mut().is_some_and(|sets| {
            sets.read();
            sets.refused().contains(master)
        })
    }

    /// Counts the replies that come after the round was decided, until `limit` after the round's
    /// start. `is_confirmed` says that a quorum has confirmed the lock. In that case, also asks the
    /// monitor to put the key back on the masters that lack it.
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
                let claim = &self.lease.claim;
                let lacking = claim
                    .with_record(|record| record.drop_denied_grants(masters, &mut self.extension));
                monitor::request_repair(&self.lease, lacking);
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

/// Extends the lease to the TTL of `terms`, if a quorum of `masters` answers within `limit`.
/// Returns the remaining lease.
///
/// Several extensions may safely run at a time. An extension with a short TTL may shorten the
/// lease, but never shortens the key's TTL on a master, so it can't undo another extension there.
pub(crate) async fn extend(
    lease: &Arc<LeaseState>,
    masters: &Arc<Masters>,
    terms: Terms,
    limit: Duration,
) -> Result<Duration, ExtendError> {
    run_extension(lease, masters, terms, limit, Purpose::Extend).await
}

/// Like [`extend`], for use while another extension waits for a hung master. Waits only for the
/// short timeout (normally 50 ms), and never asks masters that are known to be unresponsive or
/// disconnected. Returns whether the lease was renewed.
pub(super) async fn extend_in_parallel(
    lease: &Arc<LeaseState>,
    masters: &Arc<Masters>,
    terms: Terms,
) -> bool {
    let limit = masters.short_timeout();
    let extending = run_extension(lease, masters, terms, limit, Purpose::ExtendInParallel);
    extending.await.is_ok()
}

/// Puts the key back on masters that lack it, for the rest of the lease and without moving the
/// deadline. Returns whether a quorum has confirmed the lock. Like an extension, ends the lease if
/// the key is gone from too many masters.
pub(crate) async fn repair(lease: &Arc<LeaseState>, masters: &Arc<Masters>) -> bool {
    let left = lease.remaining();
    let drift = masters.settings.drift;
    // Give the key the rest of the lease as its TTL, plus the allowance for clock drift, so that
    // the key outlives the lease even on a master whose clock runs fast.
    let ttl = Ttl::new(left).and_then(|ttl| Ttl::new(left.saturating_add(drift.of(ttl))));
    let Ok(Ok(terms)) = ttl.map(|ttl| Terms::new(ttl, drift, Duration::ZERO)) else {
        // The lease ends within about a millisecond, which is too short for a TTL.
        return false;
    };
    let limit = background_timeout(lease, masters);
    let repairing = run_extension(lease, masters, terms, limit, Purpose::Repair);
    repairing.await.is_ok()
}

/// Runs one extension round, and renews or ends the lease as the votes say. The round can fail
/// because a restarted or failed-over master still has a former holder's key. This function then
/// deletes such *stale* keys, at most once on each master, and repeats the round (S24).
async fn run_extension(
    lease: &Arc<LeaseState>,
    masters: &Arc<Masters>,
    terms: Terms,
    limit: Duration,
    purpose: Purpose,
) -> Result<Duration, ExtendError> {
    let key = &lease.claim.key;
    let mut cleared = MasterSet::EMPTY;
    loop {
        let sent = lease.claim.extend(masters, terms, lease.lease());
        let Some((extension, sets, mut replies)) = sent else {
            return Err(expire_and_release(lease, None));
        };
        if purpose == Purpose::ExtendInParallel {
            replies.leave_skipped();
        }
        let mut round = extension.round(masters.settings.quorum);
        // A reply that comes after the old deadline can't renew the lease any more.
        let limit = limit.min(extension.old.validity(extension.asked));
        let mut counter = ExtensionVotes {
            lease: lease.clone(),
            extension,
            sets,
            counted: MasterSet::EMPTY,
            purpose,
        };
        let counting = round::run(&mut round, &mut replies, limit, &mut counter);
        let Some(mut verdict) = lease.unless_ended(counting).await else {
            replies.log_verdict(purpose.name(), key, "cancelled, as the lease has ended");
            return Err(expire_and_release(lease, Some(&replies)));
        };
        replies.log_verdict(purpose.name(), key, verdict);
        if matches!(verdict, ExtendVerdict::Renewed(_)) {
            return apply_verdict(verdict, counter, replies, limit);
        }
        counter.review(&mut replies);
        let refusers = counter.extension.voted_no;
        if !refusers.without(cleared).is_empty() {
            // A no may be due to a former holder's key. Look for such stale keys on every master
            // that has not said yes, even if it has not answered yet, because the next round may
            // need its vote.
            let among = masters.every().without(replies.agreed()).without(cleared);
            let removal = remove_stale_keys(lease, masters, &counter.extension, among);
            let stale = Box::pin(removal).await;
            let may_repeat = purpose == Purpose::Repair || lease.may_extend();
            if !stale.cleared.is_empty() && may_repeat {
                cleared = cleared.union(stale.cleared);
                continue;
            }
            // If a stale key may have caused a no, that vote does not prove that the lock is lost.
            let proven = refusers.without(stale.cleared).without(stale.pending);
            let is_gone = verdict == ExtendVerdict::Lost(LeaseLoss::Gone);
            if is_gone && !masters.settings.quorum.is_blocked_by(proven.len()) {
                verdict = ExtendVerdict::Unknown;
            }
        }
        return apply_verdict(verdict, counter, replies, limit);
    }
}

/// Renews or ends the lease as the verdict says. A task then counts the late replies, for at most
/// `limit` from the start of the round.
fn apply_verdict(
    verdict: ExtendVerdict,
    counter: ExtensionVotes,
    replies: Replies,
    limit: Duration,
) -> Result<Duration, ExtendError> {
    let lease = &counter.lease.clone();
    let elapsed = replies.elapsed();
    let result = match verdict {
        ExtendVerdict::Renewed(renewed) => {
            if counter.purpose != Purpose::Repair && !lease.renew(&counter.extension, renewed) {
                return Err(expire_and_release(lease, Some(&replies)));
            }
            Ok(lease.validity())
        }
        ExtendVerdict::Lost(LeaseLoss::Gone) => {
            let report = replies.report();
            lease.end_and_release(LossReason::Gone {
                report: report.clone(),
            });
            return Err(ExtendError::Lost { elapsed, report });
        }
        ExtendVerdict::Lost(LeaseLoss::Expired) if !lease.lease().is_valid(lease.now()) => {
            return Err(expire_and_release(lease, Some(&replies)));
        }
        // The lease goes on unchanged. Either the round has decided nothing, or it has passed the
        // old deadline while another extension renewed the lease.
        _ => Err(ExtendError::Unknown {
            remaining: lease.remaining(),
            elapsed,
            report: replies.explain_quarantine(replies.report(), counter.extension.voting_on),
        }),
    };
    if !replies.is_complete() || !counter.extension.voted_no.is_empty() {
        let is_confirmed = result.is_ok();
        lease.spawn(async move {
            let lease = counter.lease.clone();
            let finishing = counter.count_late_replies(replies, limit, is_confirmed);
            lease.unless_ended(finishing).await;
        });
    }
    result
}

/// How long a background extension or repair waits for the masters. That is the long timeout (by
/// default a tenth of the TTL, from 50 ms to 1 s) or a quarter of the remaining lease, whichever is
/// longer. A quarter leaves time for retries. The wait ends at least [`LOSS_MARGIN`] before the
/// deadline.
pub(super) fn background_timeout(lease: &LeaseState, masters: &Masters) -> Duration {
    let left = lease.validity();
    masters
        .long_timeout(lease.claim.ttl().as_duration())
        .max(left / 4)
        .min(left.saturating_sub(LOSS_MARGIN))
}

/// Ends a lease that has come to its deadline, unless the lease is over already, and releases its
/// keys on all masters (S6). Returns the error for the extension.
fn expire_and_release(lease: &LeaseState, replies: Option<&Replies>) -> ExtendError {
    let elapsed = replies.map_or(Duration::ZERO, Replies::elapsed);
    let report = replies.map(Replies::report).unwrap_or_default();
    lease.end_and_release(lease.reason_for_expiry());
    let report = lease.explain_loss(report);
    ExtendError::Lost { elapsed, report }
}
