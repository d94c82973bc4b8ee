//! Hands a lock to another process, by three compare-and-swap rounds:
//!
//! ```text
//! the holder's token ──detach──► a pending value ──detach──► the ticket's value ──resume──► a fresh token
//! ```
//!
//! Nobody extends or restores the two values in the middle, so each master has the ticket at most
//! once, and at most one resumer gets a quorum. Late commands of the old holder carry the old
//! token, and can't touch any later value.
//!
//! A late `SET` can put the holder's token on a master after another client has had that master's
//! vote, and the first swap can follow it. So the ticket goes only to masters that confirmed the
//! pending value while the lock was still held. A master that has the ticket has been occupied ever
//! since, and nobody can have held the lock in between.

mod check;
mod detach;
mod resume;
mod ticket;

use std::time::Duration;

pub use self::detach::DetachError;
pub use self::resume::Resume;
pub use self::ticket::{InvalidTicket, Ticket};
use crate::core::{AcquireRound, Lease, MasterSet, Refusal, Terms, Vote};
use crate::round::replies::Replies;

/// Waits for the verdict on a command that was sent to the `asked` masters. The timeout is `limit`,
/// but at least the short master timeout and at most the validity. `count` turns each master's
/// reply into its vote.
async fn await_verdict(
    purpose: &str,
    key: &[u8],
    replies: &mut Replies,
    asked: MasterSet,
    terms: Terms,
    limit: Duration,
    mut vote_of: impl FnMut(&Replies, usize) -> Vote,
) -> Result<Lease, Refusal> {
    let masters = replies.masters();
    let mut round = AcquireRound::new(masters.settings.quorum, terms, replies.started());
    for master in masters.every().without(asked).iter() {
        round.vote(master, Vote::Absent, replies.started());
    }
    let limit = masters.short_timeout().max(limit).min(terms.window());
    let verdict = crate::round::run(&mut round, replies, limit, &mut vote_of).await;
    replies.log_verdict(purpose, key, verdict);
    verdict.outcome()
}
