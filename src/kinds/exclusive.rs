//! The plain lock: one holder at a time.

use std::sync::Arc;

use crate::error::LockError;
use crate::lease::LeaseState;
use crate::lease::target::Target;
use crate::master::Action;
use crate::round::acquire::decide;
use crate::round::claim::Claim;
use crate::waiting::limits::WaitLimits;
use crate::waiting::{Access, Contender, Cue, Place};

pub(crate) struct Exclusive<'a> {
    pub(super) target: Target<'a>,
    pub(super) take: Action,
}

impl<'a> Exclusive<'a> {
    pub(crate) fn new(target: Target<'a>) -> Self {
        let take = Action::Take(target.terms.ttl());
        Self { target, take }
    }

    pub(super) fn send(&self) -> Box<Claim> {
        self.target.claim(self.take)
    }

    /// Waits for the verdict. The winner heads the lock's line until it releases the lock.
    pub(super) async fn finish(
        &self,
        mut claim: Box<Claim>,
        place: &mut Option<Place>,
        limits: &WaitLimits,
    ) -> Result<Arc<LeaseState>, LockError> {
        let target = &self.target;
        let lease = decide(
            &mut claim,
            &target.resource,
            &target.terms,
            limits.for_masters(),
        )
        .await?;
        Ok(target.hold(claim, lease, place.take()))
    }
}

impl Contender for Exclusive<'_> {
    fn target(&self) -> &Target<'_> {
        &self.target
    }

    fn access(&self) -> Access {
        Access::Exclusive
    }

    fn attempt(
        &self,
        _: Cue,
        place: &mut Option<Place>,
        limits: &WaitLimits,
    ) -> impl Future<Output = Result<Arc<LeaseState>, LockError>> + Send {
        self.finish(self.send(), place, limits)
    }
}
