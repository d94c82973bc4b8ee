//! The kinds of locks, one file each. A kind says how one attempt is made; [`waiting`](crate::waiting) says when.

pub(crate) mod exclusive;
pub(crate) mod fenced;
pub(crate) mod permit;
pub(crate) mod several;
pub(crate) mod shared;

use std::sync::Arc;

use crate::coordinator::{Coordinator, Masters};
use crate::core::{Lease, Terms};
use crate::lease::LeaseState;
use crate::master::Action;
use crate::round::claim::Claim;
use crate::waiting::{Access, Place};

/// A resource to lock, and on which masters and terms.
pub(crate) struct Target<'a> {
    pub(crate) coordinator: &'a Arc<Coordinator>,
    pub(crate) masters: Arc<Masters>,
    pub(crate) resource: Arc<[u8]>,
    /// The resource after the key prefix.
    pub(crate) key: Arc<[u8]>,
    pub(crate) terms: Terms,
    /// Its keys outlive their lease on masters that can fail over (S22).
    pub(crate) has_margin: bool,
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
        }
    }

    /// Makes the lease of an exclusive claim that has won. Its holder heads the lock's line until it releases the lock.
    pub(crate) fn hold(
        &self,
        claim: Box<Claim>,
        lease: Lease,
        place: Option<Place>,
    ) -> Arc<LeaseState> {
        let enter = || Place::enter(&self.masters, &self.key, Access::Exclusive).0;
        claim.keep_place(place.unwrap_or_else(enter), lease);
        LeaseState::new(claim, self.resource.clone(), lease)
    }

    /// Starts a round. Dropping the claim releases the key on all masters.
    pub(crate) fn claim(&self, take: Action) -> Box<Claim> {
        Claim::send(
            self.coordinator,
            &self.masters,
            self.key.clone(),
            take,
            self.has_margin,
        )
    }
}
