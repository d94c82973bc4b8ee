//! When a monitor runs an extension round early, to repair the lock (S9).

use std::time::Duration;

use crate::core::{MasterSet, Moment};
use crate::timing::{LONGEST_REPAIR_PAUSE, REPAIR_PAUSE};

/// The first repair of a master is due at once. Further ones back off, because another value may stay at its key.
#[derive(Default)]
pub(super) struct RepairSchedule {
    /// The masters that lack the key, and of which there is news since the last repair.
    wanted: MasterSet,
    /// Those that still lack it after a repair.
    tried: MasterSet,
    repeats: u32,
    last: Moment,
}

impl RepairSchedule {
    /// `missing`: the reachable masters without a standing grant.
    pub(super) fn update(&mut self, missing: MasterSet, news: MasterSet) {
        self.wanted = self.wanted.union(news).intersection(missing);
        self.tried = self.tried.intersection(missing);
    }

    pub(super) fn due_in(&self, now: Moment) -> Option<Duration> {
        let pause = match self.is_repeat() {
            true => LONGEST_REPAIR_PAUSE.min(REPAIR_PAUSE * 2_u32.saturating_pow(self.repeats)),
            false => Duration::ZERO,
        };
        (!self.wanted.is_empty()).then(|| self.last.after(pause).since(now))
    }

    pub(super) fn record_repair(&mut self, now: Moment) {
        self.repeats = if self.is_repeat() {
            self.repeats + 1
        } else {
            0
        };
        self.tried = self.tried.union(std::mem::take(&mut self.wanted));
        self.last = now;
    }

    /// Whether an update without news changes nothing.
    pub(super) fn is_idle(&self) -> bool {
        self.wanted.union(self.tried).is_empty()
    }

    fn is_repeat(&self) -> bool {
        self.wanted.without(self.tried).is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repairs_of_one_master_back_off_without_delaying_another() {
        let (mut schedule, now) = (RepairSchedule::default(), Moment::default());
        let (one, both) = (MasterSet::first(1), MasterSet::first(2));
        for (missing, pauses) in [(one, 0), (one, 1), (one, 2), (one, 4), (both, 0)] {
            schedule.update(missing, both);
            assert_eq!(schedule.due_in(now), Some(REPAIR_PAUSE * pauses));
            schedule.record_repair(now);
            assert_eq!(schedule.due_in(now), None);
        }
    }
}
