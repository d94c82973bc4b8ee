//! The read lock: any number of holders. Readers wait behind writers that came first.
//!
//! A master refuses a reader that it has not called if another process is first in the lock's queue. A
//! reader that acquires the lock after queueing leaves the queue at once.

use std::sync::Arc;

use crate::attempt;
use crate::error::LockError;
use crate::format::token::ClientName;
use crate::lease::LeaseState;
use crate::lease::target::Target;
use crate::master::Action;
use crate::waiting::progress::WaitProgress;
use crate::waiting::{Access, Contender, Place, Trigger};

/// A request for a read lock.
pub(crate) struct Reader<'a>(pub(crate) Target<'a>);

impl Contender for Reader<'_> {
    fn target(&self) -> &Target<'_> {
        &self.0
    }

    fn access(&self) -> Access {
        Access::Shared
    }

    async fn attempt(
        &self,
        trigger: Trigger,
        place: &mut Option<Place>,
        progress: &WaitProgress,
    ) -> Result<Arc<LeaseState>, LockError> {
        let Self(target) = self;
        let arrival = place.as_ref().map(Place::arrival);
        // A master refuses the reader if the first process in its queue has another name than
        // `queued_as`. With `None`, the master ignores the queue.
        let queued_as = match trigger {
            Trigger::Called { .. } => None,
            // This process's entry in the master's queue belongs to a writer of this process, so
            // the reader must not use the entry to get ahead.
            _ if target
                .masters
                .local_queues
                .has_writer_ahead(&target.key, arrival) =>
            {
                Some(ClientName::NOBODY)
            }
            _ => Some(target.masters.name),
        };
        let take = Action::TakeShared(target.terms.ttl(), queued_as);
        let expected = trigger.expected(&target.masters);
        let (claim, lease) = attempt::run(target, take, expected, progress, || {}).await?;
        if let Some(place) = place.take() {
            place.admit_next();
        }
        Ok(LeaseState::new(claim, target.resource.clone(), lease))
    }
}
