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
use crate::settings::timing::SINGLE_TRY_TIMEOUT;
use crate::waiting::progress::WaitProgress;
use crate::waiting::{Access, Contender, Place, Trigger};
use crate::{Guard, Kind, LockError, Redlock, Request};

impl Redlock {
    /// Takes over a lock that was [detached](Guard::detach) on the same masters, with the same key
    /// prefix.
    ///
    /// The request has the usual options, and the lock gets a new lease. The fencing token and the
    /// permit number stay the same; read both from [`Guard::lease`].
    ///
    /// ```no_run
    /// # use redquorum::{Redlock, Ticket};
    /// # async fn export() -> anyhow::Result<()> { Ok(()) }
    /// /// `message` is the text of a ticket, from a queue that only your own services write to.
    /// async fn work(redlock: &Redlock, message: &str) -> anyhow::Result<()> {
    ///     let ticket: Ticket = message.parse()?;
    ///     // If the ticket has expired or was used, this fails and the export does not start.
    ///     redlock.resume(&ticket).run(async |_lease| export().await).await
    /// }
    /// ```
    ///
    /// At most one request for a ticket succeeds, and only if nobody has held the lock since the
    /// detach. The one exception is a rollback of the masters' data; see [`Guard::detach`]. The
    /// request [waits](Request::wait) for a quorum of masters, and for other requests with the same
    /// ticket to finish.
    ///
    /// `detach` stores a copy of the ticket on each master, except one whose connection is being
    /// replaced. If a copy is missing, the ticket may have been used already. `resume` then counts
    /// the copies that are missing or whose master has since restarted or failed over, and fails if
    /// the count reaches a quorum.
    ///
    /// A ticket can be resumed only while a quorum of masters stores it. After a crash, a ticket
    /// that nobody will resume may remain on some masters and block the lock. [`list`](Self::list)
    /// shows such keys, and [`unlock`](Self::unlock) removes them.
    ///
    /// # Errors
    ///
    /// [`LockError::TicketGone`] if the ticket has expired or was used. The error is also
    /// `TicketGone` if no quorum confirms the *swap*, the command that replaces the ticket with the
    /// new holder's token, although some master may have executed it.
    ///
    /// After any other error of a [request](Request), the ticket stays usable. The exception is a
    /// [shutdown](Self::shutdown), which has the same effect as dropping the request. A
    /// [drain](Self::drain) lets a request finish once the swap has begun.
    ///
    /// # Cancel safety
    ///
    /// Dropping the request before the swap leaves the ticket usable. From the swap on, dropping
    /// the request releases the lock on all masters, as dropping the guard would.
    pub fn resume(&self, ticket: &Ticket) -> Request<Resume> {
        self.lock(ticket.resource())
            .with_kind(Resume(ticket.clone()))
    }
}

/// The kind of request that takes over the lock of a ticket; see [`Redlock::resume`].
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
        // Completes when a drain has begun and the request may be cancelled. The request may not be
        // cancelled once it has begun to replace the ticket with its own token, because that uses
        // up the ticket.
        let drained = async {
            request.coordinator.activity().until_refused().await;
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

/// A request to resume a ticket. The request waits in the queue of `resume_lock`, and not behind
/// the ordinary requests that wait for the detached lock.
struct Resumer<'a> {
    ticket: &'a Ticket,
    /// The detached lock.
    target: Target<'a>,
    /// A lock that admits one resumer of this ticket at a time. Without this lock, two resumers
    /// could each replace the ticket with their own token on two of four masters. The ticket would
    /// be used up, and neither resumer would have a quorum.
    resume_lock: Exclusive<'a>,
    /// The request's `min_hold`, if any. The swap gives the key at least this TTL. A separate
    /// command for `min_hold` could fail after the ticket is used up.
    min_hold: Option<Ttl>,
    /// Whether a drain (a graceful shutdown) must let this request finish instead of cancelling it.
    /// True during a swap, and after a swap has succeeded.
    drain_must_wait: watch::Sender<bool>,
}

impl Resumer<'_> {
    /// Replaces the ticket with a fresh token. The ticket counts as used as soon as any master may
    /// have executed the swap.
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
        // When dropped, `cleanup` deletes the ticket from masters that missed the swap. Those
        // masters would otherwise refuse this lock until the ticket expires. After a failure,
        // `cleanup` must be dropped before `claim`, because dropping `claim` releases the lock and
        // wakes the next waiter.
        let cleanup = Cleanup::new(&claim, key, ticket.id.token(), terms.ttl());
        // `takes` returns the masters' replies to the command that acquires the lock, here the
        // swap.
        let swaps = claim.takes();
        let vote_of = |swaps: &Replies, master| check.vote_on_swap(swaps, master);
        let lease = match await_verdict(
            "resume",
            key,
            swaps,
            masters.every(),
            *terms,
            SINGLE_TRY_TIMEOUT,
            vote_of,
        )
        .await
        {
            Ok(lease) => lease,
            // No master can have executed the swap, and none has said that the ticket is gone. So
            // the ticket is still usable.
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
    /// The lock that this request queues for: `resume_lock`, and not the detached lock.
    fn target(&self) -> &Target<'_> {
        self.resume_lock.target()
    }

    fn access(&self) -> Access {
        self.resume_lock.access()
    }

    /// Tries to acquire `resume_lock`. While holding that lock, checks the ticket, and then
    /// replaces the ticket with a fresh token. Returns the new lease of the detached lock.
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
            resume_lock: resume_lock.lease_state().claim(),
            progress,
        };
        check.run().await?;
        self.drain_must_wait.send_replace(true);
        let swapped = self.swap(&check).await;
        // After a successful swap the ticket is used up, so a drain must keep waiting until the
        // request has returned the guard. After a failed swap, a drain may cancel the request
        // again.
        self.drain_must_wait.send_replace(swapped.is_ok());
        swapped
    }
}
