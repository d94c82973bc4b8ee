//! The resource and terms of a lock request.

use std::sync::Arc;

use futures::future::join_all;

use super::{LeaseState, extend};
use crate::coordinator::local_queue::Access;
use crate::coordinator::{Coordinator, Masters};
use crate::core::{Lease, Terms};
use crate::master::Demands;
use crate::round::claim::Claim;
use crate::round::place::Place;
use crate::round::streak::StreakTerms;

/// How many locks of one request are acquired or extended at a time. More would delay other locks
/// on the same connections.
pub(crate) const MAX_CONCURRENT_ROUNDS: usize = 256;

/// What a request locks: the resource with its key, the masters to ask, and the TTL to ask for.
pub(crate) struct Target<'a> {
    /// The state that all locks of the `Redlock` share, such as its settings and connections.
    pub(crate) coordinator: &'a Arc<Coordinator>,
    pub(crate) masters: Arc<Masters>,
    pub(crate) resource: Arc<[u8]>,
    /// The Redis key: the key prefix followed by the resource.
    pub(crate) key: Arc<[u8]>,
    pub(crate) terms: Terms,
    /// Whether the key gets extra TTL beyond the lease on masters that can fail over (S22).
    pub(crate) has_margin: bool,
    /// Whether the lock is that of a leader election. The token then marks its holder as a leader.
    pub(crate) is_leader: bool,
    /// The request's own label, which replaces the client's.
    pub(crate) owner: Option<Arc<str>>,
    pub(crate) demands: Demands,
    /// Set if the request may pass its lease on to another task, or take one over (S30).
    pub(crate) streak: Option<StreakTerms>,
}

impl Target<'_> {
    /// Another resource on the same masters and terms.
    pub(crate) fn with_resource(&self, resource: Arc<[u8]>) -> Self {
        Self {
            coordinator: self.coordinator,
            masters: self.masters.clone(),
            key: self.coordinator.key(&resource),
            resource,
            terms: self.terms,
            has_margin: self.has_margin,
            is_leader: self.is_leader,
            owner: self.owner.clone(),
            demands: self.demands,
            streak: None,
        }
    }

    /// Whether the request or its client has set a label.
    pub(crate) fn has_chosen_label(&self) -> bool {
        self.owner.is_some() || self.masters.settings.owner.is_some()
    }

    /// Creates the `LeaseState` of an exclusive lock that was just acquired. `claim` has the lock's
    /// key and token.
    ///
    /// The tasks of this process that want the same lock wait in a local queue, and `place` is the
    /// holder's entry in it. If there is none, one is created. The holder stays at the head of the
    /// queue until the release, so that the other tasks wait without asking the masters.
    pub(crate) fn hold(
        &self,
        claim: Box<Claim>,
        lease: Lease,
        place: Option<Place>,
    ) -> Arc<LeaseState> {
        let enter = || Place::enter(&self.masters, &self.key, Access::Exclusive, None).0;
        claim.keep_place(place.unwrap_or_else(enter), lease);
        LeaseState::new(claim, self.resource.clone(), lease)
    }

    /// Extends the leases to this target's TTL. Errors need no handling here: an extension that
    /// finds its lock lost ends the lease, and any other failure leaves the deadline as it is.
    pub(crate) async fn extend_all(&self, leases: &[Arc<LeaseState>]) {
        let limit = self.masters.long_timeout(self.terms.ttl().as_duration());
        for batch in leases.chunks(MAX_CONCURRENT_ROUNDS) {
            let batch = batch.iter();
            join_all(batch.map(|lease| extend(lease, &self.masters, self.terms, limit))).await;
        }
    }
}
