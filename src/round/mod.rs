//! One command to every master, until a quorum has decided. The decisions are those of [`core`](crate::core).

pub(crate) mod acquire;
pub(crate) mod claim;
pub(crate) mod explain;
pub(crate) mod read;
pub(crate) mod release;
pub(crate) mod replies;

use std::mem;
use std::task::{Poll, ready};
use std::time::Duration;

use self::replies::Replies;
use crate::core::{MasterSet, Operation, Round, Vote};
use crate::runtime::timeout::within;

/// Hears the masters until they have decided, for this long at most.
pub(crate) fn run<O: Operation>(
    round: &mut Round<O>,
    replies: &mut Replies,
    limit: Duration,
) -> impl Future<Output = O::Verdict> {
    run_counting(round, replies, limit, Replies::vote)
}

/// The same, where `count` turns each master's reply into its vote.
pub(crate) async fn run_counting<O: Operation>(
    round: &mut Round<O>,
    replies: &mut Replies,
    limit: Duration,
    mut count: impl FnMut(&Replies, usize) -> Vote,
) -> O::Verdict {
    let mut unread = replies.replied();
    let decided = within(limit, |context| {
        loop {
            unread = unread.union(replies.read());
            if !unread.is_empty() {
                // After the deciding reply was processed (S2).
                let now = replies.now();
                for master in mem::replace(&mut unread, MasterSet::EMPTY).iter() {
                    round.vote(master, count(replies, master), now);
                }
            }
            if round.is_decided() {
                return Poll::Ready(());
            }
            ready!(replies.wait_for(round.tally().missing(), context));
        }
    });
    if decided.await.is_none() {
        replies.time_out();
        round.close(replies.now());
    }
    round.verdict()
}
