//! Each master's grant of a held lock, and where the holder may put its key back (S20). [`Grant`] decides.

use std::sync::Arc;
use std::time::Duration;

use super::LeaseState;
use super::extend::Deadline;
use crate::coordinator::Masters;
use crate::core::{Grant, Lease, MasterSet, Moment, Takeover, Terms, Ttl};
use crate::round::replies::Replies;

/// The grants of one lock.
pub(super) struct Grants {
    /// What a grant of the acquisition is worth. The claim knows which masters made one.
    acquired: Lease,
    /// By master. Empty until the first extension, so that a short lock allocates nothing.
    extended: Box<[Grant]>,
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
    /// A master's grant, and the takeover that these connections have seen. `None` without a quarantine.
    fn grant(&self, masters: &Masters, master: usize) -> Option<(Grant, Takeover)> {
        let takeover = masters.all[master].takeover()?;
        let (acquired, mut grant) = {
            let grants = &self.state().grants;
            (
                grants.acquired,
                grants.extended.get(master).copied().unwrap_or_default(),
            )
        };
        if grant == Grant::default()
            && let Some(arrived) = self.claim.granted_at(master)
        {
            grant = Grant::acquired(acquired, arrived, takeover);
        }
        Some((grant, takeover))
    }

    pub(super) fn record_grant(&self, master: usize, lease: Lease, arrived: Moment) {
        let grants = &mut self.state().grants.extended;
        if grants.is_empty() {
            *grants = vec![Grant::default(); self.masters().all.len()].into();
        }
        grants[master].record(lease, arrived);
    }

    pub(super) fn counts_in_quarantine(
        &self,
        masters: &Masters,
        master: usize,
        arrived: Moment,
    ) -> bool {
        self.grant(masters, master)
            .is_some_and(|(grant, takeover)| grant.counts_in_quarantine(takeover, arrived))
    }

    fn may_reclaim(&self, masters: &Masters, master: usize, now: Moment) -> bool {
        self.grant(masters, master)
            .is_some_and(|(grant, takeover)| grant.allows_reclaim(takeover, now))
    }

    /// The masters that restarted or failed over since their grant, as these connections see them.
    pub(crate) fn reclaimable(&self, masters: &Masters) -> MasterSet {
        let (mut set, now) = (MasterSet::EMPTY, self.now());
        for master in
            (0..masters.all.len()).filter(|master| self.may_reclaim(masters, *master, now))
        {
            set.insert(master);
        }
        set
    }

    /// Whether this master's no only shows that it restarted.
    pub(super) fn is_excused(&self, replies: &Replies, master: usize) -> bool {
        self.grant(replies.masters(), master)
            .is_some_and(|(grant, takeover)| {
                grant.excuses_missing_key(takeover, replies.started(), self.now())
            })
    }

    /// Whether so many masters lack the key that the lock is lost.
    pub(crate) fn is_gone(&self, replies: &Replies) -> bool {
        let gone = replies
            .refused()
            .iter()
            .filter(|master| !self.is_excused(replies, *master));
        replies
            .masters()
            .settings
            .quorum
            .is_blocked_by(gone.count())
    }

    /// Reclaims a lock that is not extended, for the rest of its lease. The lease ends if another owner is there already.
    pub(crate) async fn put_back(self: &Arc<Self>, masters: &Arc<Masters>) {
        let (left, drift) = (self.remaining(), masters.settings.drift);
        let ttl = Ttl::new(left).and_then(|ttl| Ttl::new(left.saturating_add(drift.of(ttl))));
        let Ok(Ok(terms)) = ttl.map(|ttl| Terms::new(ttl, drift, Duration::ZERO)) else {
            // The lease ends within a millisecond or so.
            return;
        };
        let limit = self.patience(masters);
        if let Err(error) = self
            .extend_keys(masters, terms, limit, Deadline::Keep)
            .await
        {
            tracing::debug!(%error, "no quorum has confirmed a reclaim");
        }
    }
}
