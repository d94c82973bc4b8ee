//! Keeps overlapping readers from starving a writer.

use std::time::Duration;

use super::timeouts::queue_master_timeout;
use crate::core::{Lease, Refusal, Terms};
use crate::round::claim::Claim;

/// Gives up a read lock that was just won if other processes wait for the lock.
///
/// Only the queue master's reply counts, because that is where waiters queue. If any master
/// counted, processes queued on different masters would yield to each other, and none would get the
/// lock.
pub(super) async fn yield_to_waiters(
    claim: &mut Claim,
    terms: &Terms,
    wait: Duration,
) -> Result<Lease, Refusal> {
    let masters = claim.masters().clone();
    let key = claim.key.clone();
    let replies = claim.takes();
    let mut candidates = replies.may_answer();
    while let Some(choice) = masters.choose_queue(&key, candidates, false) {
        let queue_master = choice.master;
        let limit = queue_master_timeout(replies, terms, wait).min(choice.timeout);
        let has_replied = replies
            .await_replies(limit, |master| master == queue_master)
            .await;
        if replies.others_wait_at(queue_master) {
            replies.log_verdict("acquire", &key, "given up, as others wait for the lock");
            return Err(Refusal::Taken);
        } else if has_replied {
            break;
        }
        // Waiters leave a master that is late, for the next one.
        candidates = replies.agreed().union(replies.refused());
    }
    let lease = terms.lease_if_valid(replies.started(), replies.now());
    lease.ok_or(Refusal::TooLate)
}
