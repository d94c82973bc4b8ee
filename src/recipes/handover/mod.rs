//! Hands a lock to another process, by three compare-and-swap rounds:
//!
//! ```text
//! the holder's token ──detach──► a pending value ──detach──► the ticket's value ──resume──► a fresh token
//! ```
//!
//! Nobody extends or restores the two values in the middle, so each master has the ticket at most once, and at most one resumer
//! gets a quorum. Late commands of the old holder carry the old token, and can't touch any later value.
//!
//! A late `SET` can put the holder's token on a master after another client has had that master's vote, and the first swap can follow
//! it. So the ticket goes only to masters that confirmed the pending value while the lock was still held. A master that has the
//! ticket has been occupied ever since, and nobody can have held the lock in between.

mod check;
mod detach;
mod resume;
mod ticket;

use std::sync::Arc;
use std::time::Duration;

pub use self::detach::DetachError;
pub use self::resume::Resume;
pub use self::ticket::{InvalidTicket, Ticket};
use crate::coordinator::{Coordinator, Masters};
use crate::core::{AcquireRound, Lease, MasterSet, Refusal, Terms, Ttl, Vote};
use crate::format::swap::TicketId;
use crate::master::{Action, Command};
use crate::round::claim::Claim;
use crate::round::release::Release;
use crate::round::replies::Replies;

/// Waits for the verdict on a command that was sent to these masters, for `limit` or the master timeout. `count` turns each master's
/// reply into its vote.
async fn decide(
    replies: &mut Replies,
    asked: MasterSet,
    terms: Terms,
    limit: Duration,
    mut count: impl FnMut(&Replies, usize) -> Vote,
) -> Result<Lease, Refusal> {
    let masters = replies.masters();
    let mut round = AcquireRound::new(masters.settings.quorum, terms, replies.started());
    for master in masters.every().without(asked).iter() {
        round.vote(master, Vote::Absent, replies.started());
    }
    let limit = masters.time_limit().max(limit).min(terms.window());
    crate::round::run(&mut round, replies, limit, &mut count)
        .await
        .outcome()
}

/// When dropped, removes a ticket's value from all masters in the background.
struct Cleanup {
    coordinator: Arc<Coordinator>,
    masters: Arc<Masters>,
    key: Arc<[u8]>,
    ttl: Ttl,
    /// `None` once the value is to stay.
    ticket: Option<TicketId>,
}

impl Cleanup {
    /// Its release follows the commands of this claim, on their connections.
    fn new(claim: &Claim, key: &Arc<[u8]>, ticket: TicketId, ttl: Ttl) -> Self {
        Self {
            coordinator: claim.coordinator.clone(),
            masters: claim.live_masters(),
            key: key.clone(),
            ttl,
            ticket: Some(ticket),
        }
    }

    fn cancel(mut self) {
        self.ticket = None;
    }
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        let Some(ticket) = self.ticket.filter(|_| !self.masters.are_foreign()) else {
            return;
        };
        let command = Command::new(Action::Release, self.key.clone(), ticket.token());
        let takes = (self.masters.clone(), MasterSet::EMPTY);
        drop(Release::send(
            &self.coordinator,
            &self.masters,
            command,
            self.ttl,
            self.masters.every(),
            takes,
        ));
    }
}
