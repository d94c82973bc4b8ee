//! Between extensions: which masters are repaired and when (S9, S20), whether missing keys are a
//! loss (S11), and where stale keys may be removed (S24).

use std::mem;
use std::time::Duration;

use super::{LockRecord, MastersView};
use crate::core::{Lease, MasterSet, Moment};

/// The first delay between two repairs of one lock. It doubles while the same masters lack the key.
pub(crate) const REPAIR_PAUSE: Duration = Duration::from_millis(10);

/// The upper limit of the delay between two repairs: a quarter of the default TTL.
const LONGEST_REPAIR_PAUSE: Duration = Duration::from_millis(2_500);

/// The least delay before a repair that its master would refuse. Most locks are released sooner.
const REFUSED_REPAIR_PAUSE: Duration = Duration::from_secs(1);

/// With `max_pause`, a restarted master soon votes again, so putting the key back is urgent. The
/// delay between repairs then doubles only this often, to 160 ms.
const MAX_DOUBLINGS_IF_URGENT: u32 = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct RepairBackoff {
    doublings: u32,
    last_repair_at: Moment,
}

impl LockRecord {
    /// The masters that a repair can help: they are reachable, and have no valid grant.
    pub(crate) fn repairable(&self, view: &impl MastersView, now: Moment) -> MasterSet {
        let lacking = self.without_grant(view, now);
        self.masters_where(|master, _| lacking.contains(master) && view.is_reachable(master))
    }

    /// The masters that restarted or failed over, and whose vote the holder can still keep.
    pub(crate) fn reclaimable(&self, view: &impl MastersView, now: Moment) -> MasterSet {
        self.masters_where(|master, _| {
            let (grant, takeover) = self.grant(view, master);
            takeover.is_some_and(|takeover| grant.allows_reclaim(takeover, now))
        })
    }

    /// Schedules a repair for those of the `changed` masters that are repairable. Cancels it for
    /// masters that no longer are.
    pub(crate) fn schedule_repairs(
        &mut self,
        view: &impl MastersView,
        now: Moment,
        changed: MasterSet,
    ) {
        let scheduled = self.masters_where(|_, row| row.wants_repair || row.was_repair_tried);
        if changed.union(scheduled).is_empty() {
            return;
        }
        if view.quarantine().max_pause().is_some() && !self.reclaimable(view, now).is_empty() {
            self.repair_backoff.doublings =
                self.repair_backoff.doublings.min(MAX_DOUBLINGS_IF_URGENT);
        }
        let repairable = self.repairable(view, now);
        for (master, row) in self.rows.iter_mut().enumerate() {
            row.wants_repair |= changed.contains(master);
            row.wants_repair &= repairable.contains(master);
            row.was_repair_tried &= repairable.contains(master);
        }
    }

    /// The time until the next repair, or `None` if none is scheduled. A master's first repair is
    /// due at once. Further ones back off, because another client's value may occupy the key for
    /// long. A master that refuses all writes is not hurried, unless it has granted the lock before.
    pub(crate) fn repair_due_in(&self, view: &impl MastersView, now: Moment) -> Option<Duration> {
        let wanted = self.masters_where(|_, row| row.wants_repair);
        if wanted.is_empty() {
            return None;
        }
        let pause = if self.is_repeated_repair() {
            REPAIR_PAUSE * 2_u32.saturating_pow(self.repair_backoff.doublings)
        } else {
            Duration::ZERO
        };
        let last = self.repair_backoff.last_repair_at;
        let mut due = last.after(pause.min(LONGEST_REPAIR_PAUSE));
        let would_refuse =
            |master: usize| !self.rows[master].has_grant() && view.refuses_writes(master);
        if wanted.iter().all(would_refuse) {
            due = due.max(last.max(self.requested_at).after(REFUSED_REPAIR_PAUSE));
        }
        Some(due.since(now))
    }

    /// Records that the scheduled repair has run, successfully or not, and advances the backoff.
    pub(crate) fn record_repair(&mut self, now: Moment) {
        let doublings = if self.is_repeated_repair() {
            self.repair_backoff.doublings + 1
        } else {
            0
        };
        self.repair_backoff = RepairBackoff {
            doublings,
            last_repair_at: now,
        };
        for row in &mut self.rows {
            row.was_repair_tried |= mem::take(&mut row.wants_repair);
        }
    }

    /// Whether every master that is scheduled for a repair has had one before.
    fn is_repeated_repair(&self) -> bool {
        self.rows
            .iter()
            .all(|row| row.was_repair_tried || !row.wants_repair)
    }

    /// Whether the lock is lost, given the masters on which a command sent at `asked` found no key.
    pub(crate) fn is_gone(
        &self,
        view: &impl MastersView,
        now: Moment,
        asked: Moment,
        missing: MasterSet,
    ) -> bool {
        let denied = self.masters_where(|master, _| {
            let (grant, takeover) = self.grant(view, master);
            missing.contains(master) && !grant.is_excused(takeover, asked, now)
        });
        view.quorum().is_blocked_by(denied.len())
    }

    /// The masters on which any other holder's token is stale: they are in quarantine, and their
    /// previous server has granted this lease.
    pub(crate) fn with_stale_keys(
        &self,
        view: &impl MastersView,
        now: Moment,
        lease: Lease,
    ) -> MasterSet {
        if !lease.is_valid(now) || !view.quarantine().allows_removal(self.requested_at, now) {
            return MasterSet::EMPTY;
        }
        let reclaimable = self.reclaimable(view, now);
        self.masters_where(|master, _| {
            reclaimable.contains(master) && view.is_reachable(master) && !view.can_vote(master)
        })
    }
}
