//! The extension behind [`Guard::reserve`](crate::Guard::reserve). The [monitor](super::monitor)
//! sends this extension, which therefore has the same limits (S12) and retries as an automatic one,
//! and does not depend on the caller's runtime.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;

use super::LeaseState;
use super::deadline::wait_with_own_timer;
use crate::error::{LeaseTooShort, LockError};

/// Makes sure that each lease lasts for `wanted` from now. If one lease is too short, all are
/// extended, because the others could become too short while that one is being extended.
pub(crate) async fn reserve(
    leases: &[Arc<LeaseState>],
    wanted: Duration,
) -> Result<(), LeaseTooShort> {
    let ensure = || {
        leases.iter().try_for_each(|lease| lease.ensure(wanted))?;
        for lease in leases {
            lease.record_reservation(wanted);
        }
        Ok(())
    };
    if ensure().is_ok() {
        return Ok(());
    }
    if leases.iter().all(|lease| can_extend_to(lease, wanted)) {
        join_all(leases.iter().map(extend_now)).await;
    }
    ensure()
}

/// Makes sure that more than `min_validity` is left of a lease, after a step of its request that has
/// taken time (S2). Waits for one extension if necessary, and otherwise fails the request.
pub(crate) async fn restore_min_validity(lease: &Arc<LeaseState>) -> Result<(), LockError> {
    if lease.spare_validity().is_zero() && can_extend_to(lease, Duration::ZERO) {
        let limit = lease
            .masters()
            .long_timeout(lease.terms().ttl().as_duration());
        // The check below shows whether the extension came in time.
        let _ = Box::pin(timeout(limit, extend_now(lease))).await;
    }
    if lease.loss().is_some() || lease.spare_validity().is_zero() {
        return Err(lease.refuse_as_too_late());
    }
    Ok(())
}

/// Whether an extension is allowed now, and would give a lease of at least `wanted`.
fn can_extend_to(lease: &LeaseState, wanted: Duration) -> bool {
    let now = lease.now();
    !lease.remaining().is_zero()
        && wanted <= lease.terms().lease(now).validity(now)
        && lease.may_extend()
}

/// Asks the monitor for an extension, and waits until the lease has a full TTL again, counted from
/// this call, or is over.
async fn extend_now(lease: &Arc<LeaseState>) {
    let deadline = lease.terms().lease(lease.now()).deadline();
    // `check` asks for an extension until the lease reaches `deadline`. One request may not be
    // enough: an extension that began before this call renews the lease, but to an earlier time.
    let check = || match lease.expire_if_due() {
        Ok(left) if lease.request_extension(deadline) => ControlFlow::Continue(left),
        _ => ControlFlow::Break(()),
    };
    wait_with_own_timer(lease, check, || lease.changed()).await;
}
