//! The *monitor* looks after one held lock: it extends the lock, puts missing keys back, and
//! detects a loss. The monitor runs on the library's thread and uses that thread's connections,
//! whenever its [schedule] says so. Most locks are released before their monitor has started.

mod auto_extend;
mod check;
mod schedule;
mod slot;

use std::sync::Arc;
use std::time::Duration;

use self::auto_extend::ExtensionTiming;
use self::check::{check_for_loss, run_unless_lost};
pub(super) use self::schedule::MonitorSchedule;
use self::slot::acquire_slot;
use super::{LeaseState, repair};
use crate::coordinator::Masters;
use crate::core::MasterSet;
use crate::core::record::LockRecord;
use crate::settings::timing::{DEFAULT_TTL, LONG_LEASE_DELAY, MONITOR_DELAY, POLL_INTERVAL};

/// With at least this many monitored locks, extensions are timed so that they can be sent in
/// batches.
const MIN_LOCKS_FOR_BATCHING: usize = 64;

/// Starts the monitor after a short delay, because most leases end within a few milliseconds and
/// need no monitor. Does nothing if the monitor has run before.
pub(super) fn start(lease: &Arc<LeaseState>) {
    if !lease.schedule.is_watching() {
        run_within(lease, MONITOR_DELAY);
    }
}

/// Starts the monitor of a new lease if the key may have to be set on further masters, or put back.
/// Such a lease needs a monitor even if it is not auto-extended, and nobody watches for its loss.
pub(super) fn start_if_at_risk(lease: &Arc<LeaseState>) {
    // Some masters have refused the lock, for example because several clients asked at once. So the
    // key may be on just enough masters for a quorum. If one of those forgot the key, a second
    // holder could win. The monitor sets the key on the other masters.
    if !lease.claim.refused_by().is_empty() {
        start(lease);
    }
    // The setting `max_pause` lets a restarted master grant locks again after that pause, even if
    // this lease is still valid. The key must be back on the master by then. So the monitor starts
    // within a tenth of `max_pause`, which leaves the rest of the time for putting the key back.
    if let Some(pause) = lease.masters().settings.quarantine().max_pause() {
        run_within(lease, LONG_LEASE_DELAY.min(pause / 10));
    }
}

/// Starts the monitor if `ttl` exceeds the default TTL, unless the restart quarantine is off.
///
/// A restarted master may have forgotten the key, so clients ignore its vote for a while: the
/// *quarantine*. Other clients may wait only for the default TTL, and could then get that master's
/// vote while this lock is still held. The monitor prevents that by putting the key back (S20).
pub(crate) fn start_if_long(lease: &Arc<LeaseState>, ttl: Duration) {
    if ttl > DEFAULT_TTL && lease.masters().settings.restart_quarantine {
        run_within(lease, LONG_LEASE_DELAY);
    }
}

/// Makes the monitor run at once if it has run before, and otherwise after the same short delay as
/// [`start`]. Call this after the owner has changed the lease or its limits.
pub(super) fn run_soon(lease: &Arc<LeaseState>) {
    if lease.schedule.is_watching() {
        run_within(lease, Duration::ZERO);
    } else {
        run_within(lease, MONITOR_DELAY);
    }
}

/// Makes the monitor set the key soon on the `lacking` masters. To do so, acts as if each of them
/// had reported a change of the key.
pub(super) fn request_repair(lease: &Arc<LeaseState>, lacking: MasterSet) {
    for master in lacking.iter() {
        start(lease);
        let masters = lease.claim.background_masters();
        masters.watches.on_changed(master, &lease.claim.key);
    }
}

/// Makes the monitor run after `delay` at the latest, unless the lease is over.
fn run_within(lease: &Arc<LeaseState>, delay: Duration) {
    if let Ok(left) = lease.expire_if_due() {
        // Wait for at most a third of the lease, so that even a short one is extended in time.
        let at = lease.now().after(delay.min(left / 3));
        lease.schedule.run_no_later_than(lease, at);
    }
}

/// The monitor's state between runs.
struct Monitor {
    /// The connections of the library's thread.
    masters: Arc<Masters>,
    auto_extend: ExtensionTiming,
    /// The last run has found a restarted or failed-over master that must get the key back. Putting
    /// it back is called a *reclaim*, because it also wins back the master's vote (S20). While this
    /// is set, the monitor runs at least once a second, because after a failed reclaim there may be
    /// no notification that wakes the monitor.
    must_poll_for_reclaim: bool,
}

/// The monitor's task, which ends when nothing is due. `idle_monitor` is the state from the
/// previous run, if there was one.
async fn run(lease: Arc<LeaseState>, idle_monitor: Option<Box<Monitor>>) {
    let mut next = idle_monitor.or_else(|| Monitor::begin(&lease));
    while let Some(mut monitor) = next {
        monitor.extend_if_due(&lease).await;
        monitor.repair_and_check(&lease).await;
        next = monitor
            .next_run_in(&lease)
            .and_then(|pause| lease.schedule.finish_run(&lease, monitor, pause));
    }
}

impl Monitor {
    /// Subscribes to changes of the key, and creates the state for the first run. `None` if the
    /// lease is over.
    fn begin(lease: &Arc<LeaseState>) -> Option<Box<Self>> {
        lease.expire_if_due().ok()?;
        let masters = lease.claim.background_masters();
        let watched_locks = lease.schedule.watch(lease, &masters)?;
        Some(Box::new(Self {
            masters,
            auto_extend: ExtensionTiming::new(
                lease.terms(),
                watched_locks >= MIN_LOCKS_FOR_BATCHING,
            ),
            must_poll_for_reclaim: false,
        }))
    }

    async fn extend_if_due(&mut self, lease: &Arc<LeaseState>) {
        // `acquire_slot` waits while too many background rounds are in flight. `max_hold` or the
        // heartbeat may run out during that wait, so `is_due` is checked again after it.
        if self.auto_extend.is_due(lease)
            && let Some(_slot) = acquire_slot(lease, &self.masters).await
            && self.auto_extend.is_due(lease)
        {
            let masters = &self.masters;
            run_unless_lost(lease, masters, self.auto_extend.extend(lease, masters)).await;
        }
    }

    /// Puts the key back where a repair is due, and checks whether the key is still on the
    /// *suspects*: the masters that have reported a change of the key, or have reconnected.
    async fn repair_and_check(&mut self, lease: &Arc<LeaseState>) {
        let masters = &self.masters;
        let suspects = lease.schedule.take_suspects();
        if !suspects.is_empty() {
            self.auto_extend.retry_soon(lease.now());
        }
        let repair_due_in = lease.with_record(|record, now| {
            let reclaimable = record.reclaimable(&**masters, now);
            self.must_poll_for_reclaim = !reclaimable.is_empty();
            record.schedule_repairs(&**masters, now, suspects.union(reclaimable));
            record.repair_due_in(&**masters, now)
        });
        if repair_due_in == Some(Duration::ZERO)
            && let Some(_slot) = acquire_slot(lease, masters).await
        {
            // Prefer an extension to a plain repair, if one is allowed now. An extension puts the
            // key back too, and also renews the lease.
            let repairing = async {
                if self.auto_extend.may_extend_early(lease) {
                    self.auto_extend.extend(lease, masters).await;
                } else {
                    repair(lease, masters).await;
                }
            };
            run_unless_lost(lease, masters, repairing).await;
            lease.with_record(LockRecord::record_repair);
        }
        // Skip the check for a read lock. Its key changes whenever a reader comes or goes, so a
        // change is no sign of a loss.
        if suspects.is_empty() || lease.claim.token().is_shared() {
            return;
        }
        // Don't check masters that are known to lack the key. The repair above handles those
        // masters, with a backoff.
        let suspects = suspects
            .without(lease.with_record(|record, now| record.without_grant(&**masters, now)));
        if !suspects.is_empty()
            && let Some(_slot) = acquire_slot(lease, masters).await
        {
            run_unless_lost(lease, masters, check_for_loss(lease, masters, suspects)).await;
        }
    }

    /// The time until the next run is due. `None` if the lease is over.
    fn next_run_in(&self, lease: &LeaseState) -> Option<Duration> {
        let extension = self.auto_extend.due_in(lease);
        let reclaim = self.must_poll_for_reclaim.then_some(POLL_INTERVAL);
        let repair = lease.with_record(|record, now| record.repair_due_in(&*self.masters, now));
        let pauses = [extension, reclaim, repair].into_iter().flatten();
        Some(pauses.fold(lease.expire_if_due().ok()?, Duration::min))
    }
}
