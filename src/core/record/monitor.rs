//! Between extensions: which masters are repaired and when (S9, S20), whether missing keys are a loss (S11), and where stale keys
//! may be removed (S24).

use std::mem;
use std::time::Duration;

use super::{LockRecord, View};
use crate::core::{Lease, MasterSet, Moment};

/// The first pause between two repairs of one lock. It doubles while the same masters lack the key.
pub const REPAIR_PAUSE: Duration = Duration::from_millis(10);

/// A quarter of the default TTL.
const LONGEST_REPAIR_PAUSE: Duration = Duration::from_millis(2_500);

/// With `max_pause`, a reclaim is urgent, and its pause doubles only this often: to 160 ms.
const URGENT_REPEATS: u32 = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct RepairBackoff {
    repeats: u32,
    last: Moment,
}

impl LockRecord {
    /// The reachable masters without a standing grant.
    pub fn repairable(&self, view: &impl View, now: Moment) -> MasterSet {
        let lacking = self.without_grant(view, now);
        self.select(|master, _| lacking.contains(master) && view.is_reachable(master))
    }

    /// The masters that restarted or failed over, and whose vote the holder can still keep.
    pub fn reclaimable(&self, view: &impl View, now: Moment) -> MasterSet {
        self.select(|master, _| {
            let (grant, takeover) = self.grant(view, master);
            takeover.is_some_and(|takeover| grant.allows_reclaim(takeover, now))
        })
    }

    /// Schedules a repair for those of the `changed` masters that are repairable. Cancels it for masters that no longer are.
    pub fn schedule_repairs(&mut self, view: &impl View, now: Moment, changed: MasterSet) {
        let scheduled = self.select(|_, row| row.wants_repair || row.was_tried);
        if changed.union(scheduled).is_empty() {
            return;
        }
        if view.quarantine().max_pause().is_some() && !self.reclaimable(view, now).is_empty() {
            self.repairs.repeats = self.repairs.repeats.min(URGENT_REPEATS);
        }
        let repairable = self.repairable(view, now);
        for (master, row) in self.rows.iter_mut().enumerate() {
            row.wants_repair |= changed.contains(master);
            row.wants_repair &= repairable.contains(master);
            row.was_tried &= repairable.contains(master);
        }
    }

    /// The first repair of a master is due at once. Further ones back off, because another value may stay at its key.
    pub fn repair_due_in(&self, now: Moment) -> Option<Duration> {
        let pause = match self.is_repeated_repair() {
            true => REPAIR_PAUSE * 2_u32.saturating_pow(self.repairs.repeats),
            false => Duration::ZERO,
        };
        let due = self.repairs.last.after(pause.min(LONGEST_REPAIR_PAUSE));
        let is_wanted = self.rows.iter().any(|row| row.wants_repair);
        is_wanted.then(|| due.since(now))
    }

    /// The repair that was due has ended, whatever it achieved.
    pub fn record_repair(&mut self, now: Moment) {
        let repeats = match self.is_repeated_repair() {
            true => self.repairs.repeats + 1,
            false => 0,
        };
        self.repairs = RepairBackoff { repeats, last: now };
        for row in &mut self.rows {
            row.was_tried |= mem::take(&mut row.wants_repair);
        }
    }

    fn is_repeated_repair(&self) -> bool {
        self.rows
            .iter()
            .all(|row| row.was_tried || !row.wants_repair)
    }

    /// Whether the lock is lost, given the masters on which a command sent at `asked` found no key.
    pub fn is_gone(
        &self,
        view: &impl View,
        now: Moment,
        asked: Moment,
        missing: MasterSet,
    ) -> bool {
        let denied = self.select(|master, _| {
            let (grant, takeover) = self.grant(view, master);
            missing.contains(master) && !grant.is_excused(takeover, asked, now)
        });
        view.quorum().is_blocked_by(denied.len())
    }

    /// The masters on which any other holder's token is stale: they are in quarantine, and their previous server has granted this lease.
    pub fn with_stale_keys(&self, view: &impl View, now: Moment, lease: Lease) -> MasterSet {
        if !lease.is_valid(now) || !view.quarantine().allows_removal(self.asked_at, now) {
            return MasterSet::EMPTY;
        }
        let reclaimable = self.reclaimable(view, now);
        self.select(|master, _| {
            reclaimable.contains(master) && view.is_reachable(master) && !view.can_vote(master)
        })
    }
}
