//! Turns a ticket into a guard.

use std::sync::Arc;

use tokio::sync::watch;

use super::check::TicketCheck;
use super::{Ticket, await_verdict};
use crate::api::kind::sealed;
use crate::attempt;
use crate::core::Ttl;
use crate::error::as_text;
use crate::format::key;
use crate::format::swap::Swap;
use crate::kinds::exclusive::Exclusive;
use crate::lease::LeaseState;
use crate::lease::target::Target;
use crate::master::Action;
use crate::round::cleanup::Cleanup;
use crate::round::replies::Replies;
use crate::settings::timing::SWAP_TIMEOUT;
use crate::waiting::progress::WaitProgress;
use crate::waiting::{Access, Contender, Place, Trigger};
use crate::{Guard, Kind, LockError, Redlock, Request};

impl Redlock {
    /// Takes over a lock that was [detached](Guard::detach) on the same masters, with the same key
    /// prefix.
    ///
    /// The request has the usual options, and the lease starts anew. The fencing token and the
    /// permit number stay the same; read them from [`Guard::lease`].
    ///
    /// At most one request for a ticket succeeds, and only if nobody has held the lock since the
    /// detach; see [`Guard::detach`] for the one exception. The [wait](Request::wait) is for
    /// masters, and for other resumers to finish.
    ///
    /// A ticket resumes only while a quorum has it. If a crash leaves copies that block the lock,
    /// [`list`](Self::list) shows them, and you can [`unlock`](Self::unlock) them.
    ///
    /// # Errors
    ///
    /// [`LockError::TicketGone`] if the ticket has expired or is spent, or the quorum failed during
    /// the swap itself. After any other error of a [request](Request) the ticket stays usable,
    /// except that a shutdown acts like dropping the request. A [drain](Self::drain) grants a
    /// request whose swap has begun.
    ///
    /// # Cancel safety
    ///
    /// Dropping the request leaves the ticket as it was, or else releases the lock on all masters,
    /// as dropping its guard would.
    pub fn resume(&self, ticket: &Ticket) -> Request<Resume> {
        self.lock(ticket.resource()).of_kind(Resume(ticket.clone()))
    }
}

/// The lock of a ticket; see [`Redlock::resume`].
#[derive(Clone, Debug)]
pub struct Resume(Ticket);

impl sealed::Sealed for Resume {}

impl Kind for Resume {
    type Guard = Guard;

    const HANDLES_DRAIN: bool = true;

    async fn acquire(request: &Request<Self>, progress: &WaitProgress) -> Result<Guard, LockError> {
        let ticket = &request.kind.0;
        let target = request.target(&request.resource)?;
        let resume_lock = request.target(&key::resume_lock(ticket.id).into())?;
        let resumer = Resumer {
            ticket,
            target,
            resume_lock: Exclusive::new(resume_lock),
            min_hold: Ttl::new(request.options.min_hold).ok(),
            drain_must_wait: watch::Sender::new(false),
        };
        // A swap spends the ticket, so a drain lets it finish.
        let drained = async {
            request.coordinator.activity().closing.cancelled().await;
            let _ = resumer
                .drain_must_wait
                .subscribe()
                .wait_for(|must_wait| !must_wait)
                .await;
        };
        tokio::select! {
            biased;
            () = drained => Err(LockError::Shutdown),
            resumed = request.acquire(&resumer, progress) => {
                resumed.map_err(|error| error.for_resource(&request.resource))
            }
        }
    }
}

/// A request to resume a ticket. It queues for `resume_lock`, not behind the waiters for the lock
/// itself.
struct Resumer<'a> {
    ticket: &'a Ticket,
    target: Target<'a>,
    /// A lock among the resumers of this ticket. Without it, two of them could each swap two of
    /// four masters, and nobody would run the job.
    resume_lock: Exclusive<'a>,
    min_hold: Option<Ttl>,
    drain_must_wait: watch::Sender<bool>,
}

impl Resumer<'_> {
    /// Replaces the ticket by a fresh token. Once any master may have done that, the ticket is
    /// spent.
    async fn swap(&self, check: &TicketCheck<'_>) -> Result<Arc<LeaseState>, LockError> {
        let ticket = self.ticket;
        let target = &self.target;
        let Target {
            masters,
            key,
            resource,
            terms,
            ..
        } = target;
        let swap = Swap::Resume(ticket.id, self.min_hold);
        let mut claim = attempt::send_to_all(target, Action::Swap(terms.ttl(), swap));
        // Deletes the ticket from masters that miss the swap, which would otherwise refuse this
        // lock until the ticket expires. It is dropped before the claim, whose release wakes the
        // next waiter.
        let cleanup = Cleanup::new(&claim, key, ticket.id.token(), terms.ttl());
        let swaps = claim.takes();
        let vote_of = |swaps: &Replies, master| check.vote_on_swap(swaps, master);
        let lease = match await_verdict(
            "resume",
            key,
            swaps,
            masters.every(),
            *terms,
            SWAP_TIMEOUT,
            vote_of,
        )
        .await
        {
            Ok(lease) => lease,
            Err(refusal) if swaps.may_have_agreed().union(swaps.refused()).is_empty() => {
                cleanup.cancel();
                return Err(claim.refused(refusal, claim.report(), resource, *terms));
            }
            Err(_) => {
                let resource = as_text(resource);
                let report = claim.report();
                return Err(LockError::TicketGone { resource, report });
            }
        };
        claim.fence = ticket.fence;
        let lease = target.hold(claim, lease, None);
        if let Some(number) = ticket.permit {
            lease.set_permit(number);
        }
        Ok(lease)
    }
}

impl Contender for Resumer<'_> {
    fn target(&self) -> &Target<'_> {
        self.resume_lock.target()
    }

    fn access(&self) -> Access {
        self.resume_lock.access()
    }

    async fn attempt(
        &self,
        trigger: Trigger,
        place: &mut Option<Place>,
        progress: &WaitProgress,
    ) -> Result<Arc<LeaseState>, LockError> {
        let resume_lock = Guard::new(self.resume_lock.attempt(trigger, place, progress).await?);
        let check = TicketCheck {
            target: &self.target,
            ticket: self.ticket.id,
            resume_lock: resume_lock.state().claim(),
            progress,
        };
        check.run().await?;
        self.drain_must_wait.send_replace(true);
        let swapped = self.swap(&check).await;
        self.drain_must_wait.send_replace(swapped.is_ok());
        swapped
    }
}
