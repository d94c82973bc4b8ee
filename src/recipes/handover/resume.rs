//! Turns a ticket into a guard.

use std::slice;
use std::sync::Arc;

use super::{Cleanup, Ticket, decide};
use crate::api::kind::sealed;
use crate::api::request::explain_refusal;
use crate::core::{Terms, Vote};
use crate::error::as_text;
use crate::format::key;
use crate::format::swap::Swap;
use crate::format::token::Token;
use crate::kinds::exclusive::Exclusive;
use crate::lease::LeaseState;
use crate::master::{Action, Command};
use crate::round::claim::Claim;
use crate::round::replies::Replies;
use crate::{Guard, Kind, LockError, Redlock, Request, waiting};

impl Redlock {
    /// Takes over a lock that was [detached](Guard::detach) on the same masters, with the same key prefix.
    ///
    /// The request has the usual options, and the lease starts anew. The fencing token and the permit number stay
    /// the same; read them from [`Guard::lease`].
    ///
    /// At most one request for a ticket ever succeeds. The others fail with [`LockError::TicketGone`]. The
    /// [wait](Request::wait) is for a quorum of masters, and for other resumers to finish; if it runs out, the
    /// ticket stays usable. Dropping the request may release the lock, as dropping its guard would.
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

    fn into_guards(held: Guard) -> Vec<Guard> {
        vec![held]
    }

    fn guards(held: &Guard) -> &[Guard] {
        slice::from_ref(held)
    }

    async fn acquire(request: &Request<Self>) -> Result<Guard, LockError> {
        let (ticket, coordinator) = (&request.kind.0, &request.coordinator);
        let (key, terms) = request.check(&request.resource)?;
        // Safety does not depend on this lock. Without it, resumers A and B could each swap two of four masters,
        // and nobody would run the job.
        let turn = key::resume_turn(ticket.id);
        let turn = Exclusive::new(request.target(&turn.into())?);
        let mut limits = request.limits()?;
        let turn = loop {
            let turn = match waiting::acquire(&turn, &mut limits).await {
                Ok(lease) => Guard::new(lease),
                Err(error) => return Err(explain_refusal(&turn, error).await),
            };
            match confirm(turn.state().claim(), &key, ticket, terms).await {
                Ok(()) => break turn,
                Err(gone @ LockError::TicketGone { .. }) => return Err(gone),
                Err(undecided) => limits.count(undecided)?,
            }
            drop(turn);
            limits.pause().await;
        };
        let masters = turn.state().masters();

        let swap = Action::Swap(terms.ttl(), Swap::Resume(ticket.id));
        let mut claim = Claim::send(
            coordinator,
            masters,
            key.clone(),
            swap,
            request.has_margin(),
        );
        let Ok(lease) = decide(claim.takes(), terms, Replies::vote).await else {
            let (resource, report) = (as_text(&request.resource), claim.report());
            return Err(LockError::TicketGone { resource, report });
        };
        // A master that missed the swap would otherwise refuse this lock until the ticket expires.
        drop(Cleanup {
            coordinator: coordinator.clone(),
            masters: masters.clone(),
            key,
            ttl: terms.ttl(),
            ticket: Some(ticket.id),
        });
        if let Some(fence) = ticket.fence {
            claim.set_fencing_token(fence);
        }
        let lease = LeaseState::new(claim, request.resource.clone(), lease);
        if let Some(number) = ticket.permit {
            lease.set_permit(number);
        }
        let guard = Guard::new(lease);
        request.keep(slice::from_ref(&guard)).await?;
        Ok(guard)
    }
}

/// Checks that a quorum has the ticket, because a swap that fails spends it. A master in quarantine would refuse the swap,
/// so only those count that granted the turn.
async fn confirm(
    turn: &Claim,
    key: &Arc<[u8]>,
    ticket: &Ticket,
    terms: Terms,
) -> Result<(), LockError> {
    let masters = turn.masters();
    let value = Token::stored(&ticket.id.value(), false);
    let mut replies = Replies::send(masters, &Command::new(Action::Check, key.clone(), value));
    let count = |replies: &Replies, master| match turn.granted_at(master) {
        Some(_) => replies.vote(master),
        None => Vote::Absent,
    };
    if decide(&mut replies, terms, count).await.is_ok() {
        return Ok(());
    }
    replies.settle().await;
    let (quorum, resource, report) = (
        masters.settings.quorum,
        as_text(ticket.resource()),
        replies.report().with_faults_of(&turn.report()),
    );
    Err(match quorum.is_blocked_by(replies.refused().len()) {
        true => LockError::TicketGone { resource, report },
        false => LockError::NoQuorum {
            resource,
            needed: quorum.needed(),
            elapsed: replies.elapsed(),
            report,
        },
    })
}
