//! Maintains a lock until its lease is over: extends it, repairs it, and detects its loss. Runs on the library's thread, over the
//! background connections, whenever the lease's [alarm](super::alarm) fires.

use std::sync::Arc;
use std::time::Duration;

use super::auto_extend::AutoExtend;
use super::{LeaseState, LossReason, upkeep};
use crate::coordinator::Masters;
use crate::coordinator::watches::Watcher;
use crate::core::MasterSet;
use crate::core::record::LockRecord;
use crate::round::replies::Replies;
use crate::timing::POLL_INTERVAL;

/// From this many monitored locks on, extensions are batched.
const MANY: usize = 64;

/// The monitor's state between runs.
pub(super) struct Monitor {
    masters: Arc<Masters>,
    auto_extend: Option<AutoExtend>,
    is_among_many: bool,
    /// The last run found a master to reclaim. A failed reclaim may cause no notification, so the monitor polls.
    is_reclaiming: bool,
}

/// Runs until nothing is due. `resting` is the state of the previous run, if there was one.
pub(super) async fn run(lease: Arc<LeaseState>, resting: Option<Box<Monitor>>) {
    let mut next = resting.or_else(|| Monitor::begin(&lease));
    while let Some(mut monitor) = next {
        monitor.extend_if_due(&lease).await;
        monitor.follow_up(&lease).await;
        next = monitor
            .pause(&lease)
            .and_then(|pause| lease.rest(monitor, pause));
    }
}

impl Monitor {
    fn begin(lease: &Arc<LeaseState>) -> Option<Box<Self>> {
        lease.expire_if_due().ok()?;
        let masters = lease.claim.background_masters();
        Some(Box::new(Self {
            is_among_many: lease.begin_watching(&masters)? >= MANY,
            masters,
            auto_extend: None,
            is_reclaiming: false,
        }))
    }

    async fn extend_if_due(&mut self, lease: &Arc<LeaseState>) {
        if let Some(terms) = lease.state().auto_extend.take() {
            self.auto_extend = Some(AutoExtend::new(*terms, self.is_among_many));
        }
        if self.auto_extend.is_none() && lease.state().wants_extension {
            self.auto_extend = Some(AutoExtend::on_request(lease.terms()));
        }
        // The limit may be reached during the wait for a turn.
        if let Some(auto_extend) = self.auto_extend.as_mut().filter(|auto| auto.is_due(lease))
            && let Some(_turn) = upkeep::turn(lease, &self.masters).await
            && auto_extend.is_due(lease)
        {
            // Boxed, because thousands of monitors may wait for a turn.
            Box::pin(auto_extend.extend(lease, &self.masters)).await;
        }
    }

    /// Repairs or checks the lock on the suspects: the masters that have reported a change, or have reconnected.
    async fn follow_up(&mut self, lease: &Arc<LeaseState>) {
        let (masters, suspects) = (&self.masters, lease.take_suspects());
        if let Some(auto_extend) = self.auto_extend.as_mut().filter(|_| !suspects.is_empty()) {
            auto_extend.retry_soon(lease.now());
        }
        let repair_due_in = lease.with_record(|record, now| {
            let reclaimable = record.reclaimable(&**masters, now);
            self.is_reclaiming = !reclaimable.is_empty();
            record.schedule_repairs(&**masters, now, suspects.union(reclaimable));
            record.repair_due_in(now)
        });
        if repair_due_in == Some(Duration::ZERO)
            && let Some(_turn) = upkeep::turn(lease, masters).await
        {
            match self
                .auto_extend
                .as_mut()
                .filter(|auto| auto.may_extend_early(lease))
            {
                Some(auto_extend) => Box::pin(auto_extend.extend(lease, masters)).await,
                None => _ = Box::pin(lease.repair(masters)).await,
            }
            lease.with_record(LockRecord::record_repair);
        }
        // A read lock's key changes whenever a reader comes or goes, so a change is no sign of a loss.
        if suspects.is_empty() || lease.claim.token().is_shared() {
            return;
        }
        // Masters without a grant are left to the repair, which backs off.
        let suspects = suspects
            .without(lease.with_record(|record, now| record.without_grant(&**masters, now)));
        if !suspects.is_empty()
            && let Some(_turn) = upkeep::turn(lease, masters).await
        {
            Box::pin(check(lease, masters, suspects)).await;
        }
    }

    /// The time until the next run is due. `None` if the lease is over.
    fn pause(&self, lease: &LeaseState) -> Option<Duration> {
        let extension = self
            .auto_extend
            .as_ref()
            .and_then(|auto| auto.due_in(lease));
        let reclaim = self.is_reclaiming.then_some(POLL_INTERVAL);
        let repair = lease.with_record(|record, now| record.repair_due_in(now));
        let pauses = [extension, reclaim, repair].into_iter();
        Some(
            pauses
                .flatten()
                .fold(lease.expire_if_due().ok()?, Duration::min),
        )
    }
}

/// Checks the key on the suspects, and then on all masters if a suspect may lack it. Ends the lease
/// if too few still have the key for a quorum (S11).
async fn check(lease: &Arc<LeaseState>, masters: &Arc<Masters>, suspects: MasterSet) {
    let replies = ask(
        lease,
        masters,
        suspects.intersection(masters.with_tracking()),
    )
    .await;
    let late = replies.timed_out();
    if replies.refused().is_empty() && late.is_empty() {
        return;
    }
    let replies = ask(lease, masters, masters.every().without(late)).await;
    let late = late.union(replies.timed_out());
    let is_gone = |missing: MasterSet| {
        lease.with_record(|record, now| record.is_gone(&**masters, now, replies.started(), missing))
    };
    let log = |verdict| replies.log_verdict("check", &lease.claim.key, verdict);
    if is_gone(replies.refused()) {
        log("lost, as too many masters lack the lock");
        let report = replies.report();
        lease.lose_and_release(LossReason::Gone { report });
    } else if is_gone(replies.refused().union(late)) {
        log("undecided, as masters are late");
        // A master reports a change only once. If it hangs, it is skipped until it answers again.
        lease.clone().suspect(late);
    } else {
        log("kept, as a quorum may still have the lock");
    }
}

async fn ask(lease: &LeaseState, masters: &Arc<Masters>, some: MasterSet) -> Replies {
    let mut replies = lease.claim.check(masters, some);
    let limit = masters
        .short_timeout()
        .min(lease.expire_if_due().unwrap_or_default() / 4);
    replies.settle_within(limit).await;
    replies
}
