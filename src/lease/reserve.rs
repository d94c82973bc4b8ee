//! An extension at the holder's request. The [monitor](super::monitor) sends it, so it has the same
//! limits (S12) and retries as an automatic extension, and does not depend on the caller's runtime.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use super::LeaseState;
use super::deadline::wait_with_own_timer;
use crate::error::LeaseTooShort;

/// Makes sure that `wanted` is left of each lease. If one is too short, all are extended, because
/// the others get shorter meanwhile.
pub(crate) async fn reserve(
    leases: &[Arc<LeaseState>],
    wanted: Duration,
) -> Result<(), LeaseTooShort> {
    let ensure = || leases.iter().try_for_each(|lease| lease.ensure(wanted));
    if ensure().is_ok() {
        return Ok(());
    }
    if leases.iter().all(|lease| can_extend_to(lease, wanted)) {
        join_all(leases.iter().map(extend_now)).await;
    }
    ensure()
}

/// Whether an extension is allowed now, and can leave `wanted` of the lease.
fn can_extend_to(lease: &LeaseState, wanted: Duration) -> bool {
    let now = lease.now();
    !lease.remaining().is_zero()
        && wanted <= lease.terms().lease(now).validity(now)
        && lease.may_extend()
}

/// Requests an extension. Waits until the deadline is at least that of an extension started
/// now, or the lease is over.
async fn extend_now(lease: &Arc<LeaseState>) {
    let deadline = lease.terms().lease(lease.now()).deadline();
    // An extension that was already under way renews the lease to an earlier deadline, so this may
    // ask twice.
    let check = || match lease.expire_if_due() {
        Ok(left) if lease.request_extension(deadline) => ControlFlow::Continue(left),
        _ => ControlFlow::Break(()),
    };
    wait_with_own_timer(lease, check, || lease.changed()).await;
}
