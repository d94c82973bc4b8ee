//! A record in a few bytes, for a lock that needs no work until one of its masters changes.

use std::time::Duration;

use super::{LockRecord, MastersView, TakeStatus, Via};
use crate::core::{Lease, MasterSet, Moment, Ttl};

/// What is left of the record of a lock that was never extended, and has no margin.
#[derive(Clone, Copy)]
pub(crate) struct Summary {
    pub(crate) lease: Lease,
    pub(crate) ttl: Ttl,
    granted: MasterSet,
    /// When the last grant arrived. For the others, this time is too late, which can only forbid a
    /// reclaim (S20).
    arrived: Moment,
}

impl LockRecord {
    /// `None` if the lock needs a repair, or if the summary would lose something that its extension
    /// or release depends on. `lease` is the lock's present lease.
    pub(crate) fn summary(
        &self,
        view: &impl MastersView,
        lease: Lease,
        now: Moment,
    ) -> Option<Summary> {
        let granted = MasterSet::first(self.rows.len()).without(self.without_grant(view, now));
        let arrivals = granted
            .iter()
            .map(|master| self.grant(view, master).0.arrived);
        let summary = Summary {
            lease,
            ttl: self.ttl,
            granted,
            arrived: arrivals.max()?,
        };
        let is_plain = lease == self.first_lease && self.longest_key_ttl == self.ttl;
        let is_settled = self.repairable(view, now).is_empty()
            && self.reclaimable(view, now).is_empty()
            && self.rows.iter().all(|row| !row.is_request_unanswered);
        (self.is_active() && is_plain && !self.has_margin && is_settled).then_some(summary)
    }
}

impl Summary {
    /// The record again. A master without a grant may still have the key from a repair.
    pub(crate) fn record(self, masters: usize) -> LockRecord {
        let mut record = LockRecord::new(masters, self.arrived, self.ttl, self.ttl, false);
        let granted = TakeStatus::Granted {
            arrived: self.arrived,
            margin: Duration::ZERO,
        };
        for master in 0..masters {
            if self.granted.contains(master) {
                record.record_take(master, granted);
            } else {
                record.rows[master].record_repair(Via::Own);
            }
        }
        record.record_win(self.lease);
        record
    }
}
