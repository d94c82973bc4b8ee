//! The read lock: any number of holders. Readers wait behind writers that came first.
//!
//! A reader gives up its grants if another process is first in the lock's queue on the *queue
//! master*, the master that all clients rank first for this lock. Only the queue master counts,
//! because otherwise waiters on two masters would give way to each other. A reader that acquires
//! the lock after queueing wakes the next waiter, which may be a reader too.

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
            Trigger::IgnoringQueue => None,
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
        let (claim, lease) = attempt::run(target, take, progress, || {}).await?;
        if let Some(place) = place.take() {
            place.admit_next();
        }
        Ok(LeaseState::new(claim, target.resource.clone(), lease))
    }
}
