//! Hands a lock to another process. The holder *detaches* the lock and gets a *ticket*, with which
//! the other process *resumes* the lock. On the way, the value of the lock's key changes three
//! times, each time by a compare-and-swap on the masters:
//!
//! ```text
//! the holder's token ──detach──► a pending value ──detach──► the ticket's value ──resume──► a fresh token
//! ```
//!
//! The *pending value* is temporary: `detach` writes it in one swap, and replaces it in the next.
//! The pending value and the ticket's value are never extended, and never put back on a master that
//! lacks them. So each master gets the ticket at most once, and at most one process can resume the
//! ticket on a quorum. Late commands of the old holder carry the old token, and can't touch any
//! later value.
//!
//! `detach` needs two swaps, because the holder's token on a master does not prove that the holder
//! has had the key there all along. A delayed `SET` can put the token on a master after another
//! client has held the lock there, and the first swap then succeeds on that master. So the ticket
//! goes only to masters that confirmed the pending value while the lock was still held. On those
//! masters the key has been occupied ever since, so nobody can have held the lock in between.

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

/// Waits until a quorum has agreed to a command, or until the round has failed. The command must
/// already have been sent to the `asked` masters, and `replies` collects their replies.
///
/// The timeout is `limit`, but at least the masters' `short_timeout`. The timeout is then capped at
/// `terms.window()`, because a later quorum would leave too little of the lease. `vote_of` turns
/// each master's reply into a vote. `purpose` and `key` are for the log.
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
    // Masters that were not asked will never reply, so the round must not wait for them.
    for master in masters.every().without(asked).iter() {
        round.vote(master, Vote::Absent, replies.started());
    }
    let limit = masters.short_timeout().max(limit).min(terms.window());
    let verdict = crate::round::run(&mut round, replies, limit, &mut vote_of).await;
    replies.log_verdict(purpose, key, verdict);
    verdict.outcome()
}
