//! The plain lock and the fenced lock: one holder at a time.

use std::sync::Arc;

use crate::attempt;
use crate::error::{InvalidRequest, LockError};
use crate::lease::LeaseState;
use crate::lease::target::Target;
use crate::master::{Action, FencedParams};
use crate::waiting::progress::WaitProgress;
use crate::waiting::{Access, Contender, Place, Trigger};

pub(crate) struct Exclusive<'a> {
    pub(super) target: Target<'a>,
    take: Action,
}

impl<'a> Exclusive<'a> {
    pub(crate) fn new(target: Target<'a>) -> Self {
        let take = Action::Take(target.terms.ttl());
        Self { target, take }
    }

    /// A lock with a fencing token: the masters count its acquisitions (S16).
    pub(crate) fn fenced(target: Target<'a>) -> Result<Self, InvalidRequest> {
        let ttl = target.terms.ttl();
        let life = target.masters.settings.counter_life(ttl)?;
        let take = Action::TakeFenced(FencedParams { ttl, life });
        Ok(Self { target, take })
    }

    /// Makes [one attempt](attempt::run). The winner is the head of the lock's local queue until it
    /// releases the lock.
    pub(super) async fn try_acquire(
        &self,
        place: &mut Option<Place>,
        progress: &WaitProgress,
        on_sent: impl FnOnce(),
    ) -> Result<Arc<LeaseState>, LockError> {
        let (claim, lease) = attempt::run(&self.target, self.take, progress, on_sent).await?;
        Ok(self.target.hold(claim, lease, place.take()))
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
        _: Trigger,
        place: &mut Option<Place>,
        progress: &WaitProgress,
    ) -> impl Future<Output = Result<Arc<LeaseState>, LockError>> + Send {
        self.try_acquire(place, progress, || {})
    }
}
