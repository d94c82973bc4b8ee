//! Maintains a lock until its lease is over: extends it, repairs it, and detects its loss. Runs on
//! the library's thread, over the background connections, whenever its
//! [schedule](super::monitor_schedule) wakes it.

use std::sync::Arc;
use std::time::Duration;

use super::auto_extend::AutoExtend;
use super::check::{check_for_loss, while_watching};
use super::{LeaseState, upkeep};
use crate::coordinator::Masters;
use crate::core::record::LockRecord;
use crate::settings::timing::POLL_INTERVAL;

/// From this many monitored locks on, extensions are batched.
const MIN_LOCKS_FOR_BATCHING: usize = 64;

/// The monitor's state between runs.
pub(super) struct Monitor {
    masters: Arc<Masters>,
    auto_extend: Option<AutoExtend>,
    batches_extensions: bool,
    /// The last run found a restarted or failed-over master on which the key must be put back. If
    /// that fails, no notification may follow, so the monitor polls.
    is_reclaiming: bool,
}

/// Runs until nothing is due. `idle_monitor` is the state of the previous run, if there was one.
pub(super) async fn run(lease: Arc<LeaseState>, idle_monitor: Option<Box<Monitor>>) {
    let mut next = idle_monitor.or_else(|| Monitor::begin(&lease));
    while let Some(mut monitor) = next {
        monitor.extend_if_due(&lease).await;
        monitor.repair_and_check(&lease).await;
        next = monitor
            .next_run_in(&lease)
            .and_then(|pause| lease.sleep_or_rerun(monitor, pause));
    }
}

impl Monitor {
    fn begin(lease: &Arc<LeaseState>) -> Option<Box<Self>> {
        lease.expire_if_due().ok()?;
        let masters = lease.claim.background_masters();
        Some(Box::new(Self {
            batches_extensions: lease.begin_watching(&masters)? >= MIN_LOCKS_FOR_BATCHING,
            masters,
            auto_extend: None,
            is_reclaiming: false,
        }))
    }

    async fn extend_if_due(&mut self, lease: &Arc<LeaseState>) {
        if let Some(terms) = lease.state().auto_extend.take() {
            self.auto_extend = Some(AutoExtend::new(*terms, self.batches_extensions));
        }
        if self.auto_extend.is_none() && lease.state().wants_extension {
            self.auto_extend = Some(AutoExtend::for_reserve_only(lease.terms()));
        }
        // `is_due` is checked twice, because `max_hold` or the heartbeat may run out during the
        // wait for a slot.
        if let Some(auto_extend) = self.auto_extend.as_mut().filter(|auto| auto.is_due(lease))
            && let Some(_slot) = upkeep::acquire_slot(lease, &self.masters).await
            && auto_extend.is_due(lease)
        {
            let masters = &self.masters;
            while_watching(lease, masters, auto_extend.extend(lease, masters)).await;
        }
    }

    /// Repairs or checks the lock on the suspects: the masters that have reported a change, or have
    /// reconnected.
    async fn repair_and_check(&mut self, lease: &Arc<LeaseState>) {
        let masters = &self.masters;
        let suspects = lease.take_suspects();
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
            && let Some(_slot) = upkeep::acquire_slot(lease, masters).await
        {
            let auto_extend = self.auto_extend.as_mut();
            let repair = async {
                match auto_extend.filter(|auto| auto.may_extend_early(lease)) {
                    Some(auto_extend) => auto_extend.extend(lease, masters).await,
                    None => _ = lease.repair(masters).await,
                }
            };
            while_watching(lease, masters, repair).await;
            lease.with_record(LockRecord::record_repair);
        }
        // A read lock's key changes whenever a reader comes or goes, so a change is no sign of a
        // loss.
        if suspects.is_empty() || lease.claim.token().is_shared() {
            return;
        }
        // Don't check masters that have no grant. The repair above handles them, with a backoff.
        let suspects = suspects
            .without(lease.with_record(|record, now| record.without_grant(&**masters, now)));
        if !suspects.is_empty()
            && let Some(_slot) = upkeep::acquire_slot(lease, masters).await
        {
            while_watching(lease, masters, check_for_loss(lease, masters, suspects)).await;
        }
    }

    /// The time until the next run is due. `None` if the lease is over.
    fn next_run_in(&self, lease: &LeaseState) -> Option<Duration> {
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
