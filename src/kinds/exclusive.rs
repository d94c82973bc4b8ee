//! The plain lock and the fenced lock: one holder at a time.

use std::sync::Arc;

use crate::attempt;
use crate::error::{InvalidRequest, LockError};
use crate::lease::LeaseState;
use crate::lease::target::Target;
use crate::master::{Action, FencedParams};
use crate::waiting::progress::WaitProgress;
use crate::waiting::{Access, Contender, Place, Trigger};

/// A request for one plain or fenced lock.
pub(crate) struct Exclusive<'a> {
    pub(super) target: Target<'a>,
    /// The command that asks each master for the lock.
    take: Action,
}

impl<'a> Exclusive<'a> {
    pub(crate) fn new(target: Target<'a>) -> Self {
        let take = Action::Take(target.terms.ttl());
        Self { target, take }
    }

    /// A request for a lock with a fencing token. The masters count the lock's acquisitions (S16).
    pub(crate) fn fenced(target: Target<'a>) -> Result<Self, InvalidRequest> {
        let ttl = target.terms.ttl();
        let life = target.masters.settings.counter_life(ttl)?;
        let take = Action::TakeFenced(FencedParams { ttl, life });
        Ok(Self { target, take })
    }

    /// Makes [one attempt](attempt::run), and calls `on_sent` once the command is queued for the
    /// masters. A winner takes `place` along, and stays at the head of this process's queue for the
    /// lock until the release.
    pub(super) async fn try_acquire(
        &self,
        trigger: Trigger,
        place: &mut Option<Place>,
        progress: &WaitProgress,
        on_sent: impl FnOnce(),
    ) -> Result<Arc<LeaseState>, LockError> {
        if let Some(lease) = self.target.take_over(place) {
            return Ok(lease);
        }
        let expected = trigger.expected(&self.target.masters);
        let (mut claim, lease) =
            attempt::run(&self.target, self.take, expected, progress, on_sent).await?;
        self.target.begin_streak(&mut claim, progress.began);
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
        trigger: Trigger,
        place: &mut Option<Place>,
        progress: &WaitProgress,
    ) -> impl Future<Output = Result<Arc<LeaseState>, LockError>> + Send {
        self.try_acquire(trigger, place, progress, || {})
    }
}
