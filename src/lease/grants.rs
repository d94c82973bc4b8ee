//! Each master's grant of a held lock (S9, S20). [`Grant`] decides what follows from it.

use super::LeaseState;
use crate::coordinator::Masters;
use crate::core::{ExtendStep, Grant, Lease, MasterSet, Takeover};
use crate::round::replies::Replies;

/// The grants of one lock.
pub(super) struct Grants {
    /// What a grant of the acquisition is worth. The claim knows which masters made one.
    acquired: Lease,
    /// By master, where an extension has changed the grant. Empty until the first extension, so that a short lock allocates nothing.
    extended: Box<[Option<Grant>]>,
}

impl Grants {
    pub(super) fn new(acquired: Lease) -> Self {
        Self {
            acquired,
            extended: Box::default(),
        }
    }
}

impl LeaseState {
    /// Reads or changes a master's grant, given the takeover that these connections have seen.
    pub(super) fn with_grant<T>(
        &self,
        masters: &Masters,
        master: usize,
        apply: impl FnOnce(&mut Grant, Option<Takeover>) -> T,
    ) -> T {
        let takeover = masters.all[master].takeover();
        let recorded = |extended: &[Option<Grant>]| extended.get(master).copied().flatten();
        let mut state = self.state();
        let mut first = Grant::default();
        if recorded(&state.grants.extended).is_none() {
            let acquired = state.grants.acquired;
            // The claim is not locked under the state.
            drop(state);
            if let Some((arrived, margin)) = self.claim.granted_at(master) {
                first = Grant::acquired(acquired, arrived, takeover.unwrap_or_default());
                first.record_margin(acquired, margin, masters.settings.drift);
            }
            state = self.state();
        }
        let extended = &mut state.grants.extended;
        let before = recorded(extended).unwrap_or(first);
        let mut grant = before;
        let result = apply(&mut grant, takeover);
        if grant != before {
            if extended.is_empty() {
                *extended = vec![None; masters.all.len()].into();
            }
            extended[master] = Some(grant);
        }
        result
    }

    fn select(
        &self,
        masters: &Masters,
        is_wanted: impl Fn(Grant, Option<Takeover>) -> bool,
    ) -> MasterSet {
        masters.select(|master| {
            self.with_grant(masters, master, |grant, takeover| {
                is_wanted(*grant, takeover)
            })
        })
    }

    /// The masters without a standing grant.
    pub(super) fn missing(&self, masters: &Masters) -> MasterSet {
        let now = self.now();
        self.select(masters, |grant, takeover| {
            grant.step(takeover, now) == ExtendStep::SetAndExtend
        })
    }

    /// Those of them that can be reached.
    pub(super) fn repairable(&self, masters: &Masters) -> MasterSet {
        let missing = self.missing(masters);
        masters.select(|master| missing.contains(master) && masters.all[master].outage().is_none())
    }

    /// Those of them that restarted or failed over, and whose vote the holder can still keep.
    pub(crate) fn reclaimable(&self, masters: &Masters) -> MasterSet {
        let now = self.now();
        self.select(masters, |grant, takeover| {
            takeover.is_some_and(|takeover| grant.allows_reclaim(takeover, now))
        })
    }

    /// Whether so many masters lack the key that the lock is lost.
    pub(crate) fn is_gone(&self, replies: &Replies) -> bool {
        let (masters, now) = (replies.masters(), self.now());
        let excused = self.select(masters, |grant, takeover| {
            grant.is_excused(takeover, replies.started(), now)
        });
        masters
            .settings
            .quorum
            .is_blocked_by(replies.refused().without(excused).len())
    }
}
