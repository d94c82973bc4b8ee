//! Limits how many background rounds (extensions, repairs and checks) are in flight at once.
//!
//! Without the limit, an overloaded process would queue so many extensions that they time out,
//! retry them all, and lose every lock. With the limit, each round is fast, and an extension at
//! worst starts late. A lease has two thirds of its TTL to spare for that.

use tokio::time::timeout;

use crate::coordinator::Masters;
use crate::lease::LeaseState;

/// Waits for a slot to run one round, in order of arrival. The slot is held until the result is
/// dropped. After half of the remaining lease the round may run without a slot, so that a short
/// lease does not expire in the queue behind long ones. Returns `None` if the lease is over.
pub(super) async fn acquire_slot<'a>(
    lease: &LeaseState,
    masters: &'a Masters,
) -> Option<impl Send + use<'a>> {
    // Admission control counts these entries, and delays new requests while there are many.
    let backlog_entry = masters.background.monitor_rounds.token();
    let slot = masters.watches.slots.acquire();
    let slot = timeout(lease.expire_if_due().ok()? / 2, slot).await;
    lease.expire_if_due().ok().map(|_| (backlog_entry, slot))
}
