//! An extension at the holder's request. The [monitor](super::monitor) sends it, so it has the same
//! limits (S12) and retries as an automatic extension, and does not depend on the caller's runtime.

use std::mem;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::task::Wake;
use std::time::Duration;

use futures::future::join_all;

use super::LeaseState;
use crate::core::Terms;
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
    if leases.iter().all(|lease| lease.can_extend_to(wanted)) {
        join_all(leases.iter().map(LeaseState::extend_now)).await;
    }
    ensure()
}

impl LeaseState {
    /// The terms on which the lock was acquired.
    pub(super) fn terms(&self) -> Terms {
        let terms = self
            .masters()
            .settings
            .terms(self.claim.ttl().as_duration());
        terms.expect("the request has checked its TTL")
    }

    /// Whether an extension is allowed now, and can leave `wanted` of the lease.
    fn can_extend_to(&self, wanted: Duration) -> bool {
        let now = self.now();
        !self.remaining().is_zero()
            && wanted <= self.terms().lease(now).validity(now)
            && self.may_extend()
    }

    /// Requests an extension. Waits until the deadline is at least that of an extension started
    /// now, or the lease is over.
    async fn extend_now(self: &Arc<Self>) {
        let deadline = self.terms().lease(self.now()).deadline();
        let look = || {
            let Ok(left) = self.expire_if_due() else {
                return ControlFlow::Break(());
            };
            let mut state = self.state();
            if state.lease.deadline() >= deadline {
                return ControlFlow::Break(());
            }
            // An extension that was already under way renews the lease to an earlier deadline, so
            // this may ask twice.
            let has_asked = mem::replace(&mut state.wants_extension, true);
            drop(state);
            if !has_asked {
                self.wake_by_ref();
            }
            ControlFlow::Continue(left)
        };
        let changed = || self.changed.notified();
        self.wait_with_own_timer(look, changed).await;
    }
}
