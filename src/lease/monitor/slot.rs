//! Limits how many background rounds (extensions, repairs and checks) are in flight at once.
//!
//! Without the limit, an overloaded process would queue so many extensions that they time out,
//! retry them all, and lose every lock. With the limit, each round is fast, and an extension at
//! worst starts late. There is time for that, because an extension is normally due when two thirds
//! of the TTL are still left.

use tokio::time::timeout;

use crate::coordinator::Masters;
use crate::lease::LeaseState;

/// Waits for a *slot*, the permission to run one background round. Slots are given out in order of
/// arrival, and are held until the result is dropped. After waiting for half of the remaining
/// lease, returns without a slot and lets the round run anyway, so that a short lease does not
/// expire in the queue behind long ones. Returns `None` if the lease is over.
pub(super) async fn acquire_slot<'a>(
    lease: &LeaseState,
    masters: &'a Masters,
) -> Option<impl Send + use<'a>> {
    // Count this round while it waits or runs. `waiting/admission.rs` delays new lock requests
    // while that count is high.
    let backlog_entry = masters.background.monitor_rounds.token();
    let slot = masters.watches.slots.acquire();
    let slot = timeout(lease.expire_if_due().ok()? / 2, slot).await;
    lease.expire_if_due().ok().map(|_| (backlog_entry, slot))
}
