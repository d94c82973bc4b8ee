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
    /// When the first grant arrived. All servers that granted the lock had taken over by then, so any
    /// later takeover needs a reclaim (S20).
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
            arrived: arrivals.min()?,
        };
        let is_plain = lease == self.first_lease && self.longest_key_ttl == self.ttl;
        let is_settled = self.repairable(view, now).is_empty()
            && self.reclaimable(view, now).is_empty()
            && self.rows.iter().all(|row| !row.is_request_unanswered);
        let mut takeovers = granted.iter().filter_map(|master| view.takeover(master));
        let is_exact = !self.has_margin && takeovers.all(|each| each.at < summary.arrived);
        (self.is_active() && is_plain && is_exact && is_settled).then_some(summary)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::{Age, Drift, Quarantine, Quorum, Takeover};

    /// Two masters, of which the first has restarted at this second, if at all.
    struct Restarted(Option<u64>);

    impl MastersView for Restarted {
        fn quorum(&self) -> Quorum {
            Quorum::majority(2).unwrap()
        }
        fn drift(&self) -> Drift {
            Drift::default()
        }
        fn quarantine(&self) -> Quarantine {
            Quarantine::of(Duration::from_secs(10))
        }
        fn takeover(&self, master: usize) -> Option<Takeover> {
            let second = self.0.filter(|_| master == 0)?;
            Some(Takeover::new(
                Age::since(at(second)),
                Duration::ZERO,
                at(20),
            ))
        }
        fn is_reachable(&self, _: usize) -> bool {
            true
        }
        fn refuses_writes(&self, _: usize) -> bool {
            false
        }
        fn can_vote(&self, _: usize) -> bool {
            true
        }
    }

    fn at(second: u64) -> Moment {
        Moment::from_origin(Duration::from_secs(second))
    }

    fn summary(grants: [u64; 2], view: &Restarted) -> Option<Summary> {
        let ttl = Ttl::new(Duration::from_secs(90)).unwrap();
        let (mut record, lease) = (
            LockRecord::new(2, at(0), ttl, ttl, false),
            Lease::until(at(89)),
        );
        for (master, arrived) in grants.map(at).into_iter().enumerate() {
            let margin = Duration::ZERO;
            record.record_take(master, TakeStatus::Granted { arrived, margin });
        }
        record.record_win(lease);
        record.summary(view, lease, at(20))
    }

    #[test]
    fn s20_a_restart_between_two_grants_belongs_to_the_right_one() {
        let restarted = Restarted(Some(2));
        let unaware = summary([1, 3], &Restarted(None)).unwrap().record(2);
        assert_eq!(unaware.reclaimable(&restarted, at(20)), MasterSet::first(1));
        assert!(summary([3, 1], &restarted).is_none());
        assert!(summary([3, 4], &restarted).is_some());
    }
}
