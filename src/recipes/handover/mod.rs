//! Hands a lock to another process, by two compare-and-swap rounds:
//!
//! ```text
//! the holder's token ──detach──► the ticket's value ──resume──► a fresh token
//! ```
//!
//! Nobody extends or restores the ticket's value, so each master has it at most once, and at most one resumer
//! gets a quorum. Late commands of the old holder carry the old token, and can't touch either later value.

mod detach;
mod resume;
mod ticket;

use std::sync::Arc;

pub use self::detach::DetachError;
pub use self::resume::Resume;
pub use self::ticket::{InvalidTicket, Ticket};
use crate::coordinator::{Coordinator, Masters};
use crate::core::{AcquireRound, Lease, MasterSet, Refusal, Terms, Ttl, Vote};
use crate::format::swap::TicketId;
use crate::format::token::Token;
use crate::master::{Action, Command};
use crate::round::release::Release;
use crate::round::replies::Replies;
use crate::timing::SWAP_TIMEOUT;

/// Waits for the verdict on a swap. `count` turns each master's reply into its vote.
async fn decide(
    swaps: &mut Replies,
    terms: Terms,
    mut count: impl FnMut(&Replies, usize) -> Vote,
) -> Result<Lease, Refusal> {
    let masters = swaps.masters();
    let mut round = AcquireRound::new(masters.settings.quorum, terms, swaps.started());
    let limit = masters.time_limit().max(SWAP_TIMEOUT).min(terms.window());
    crate::round::run(&mut round, swaps, limit, &mut count)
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

impl Drop for Cleanup {
    fn drop(&mut self) {
        let Some(ticket) = self.ticket.filter(|_| !self.masters.are_foreign()) else {
            return;
        };
        let value = Token::stored(&ticket.value(), false);
        let command = Command::new(Action::Release, self.key.clone(), value);
        let all = MasterSet::first(self.masters.all.len());
        let takes = (self.masters.clone(), MasterSet::EMPTY);
        drop(Release::send(
            &self.coordinator,
            &self.masters,
            command,
            self.ttl,
            all,
            takes,
        ));
    }
}
