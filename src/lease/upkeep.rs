//! A bound on the rounds that monitors have in flight.
//!
//! Without it, an overloaded process would see its extensions time out behind one another, retry them all, and lose every
//! lock. With it each round is fast, and extensions only start late, for which a lease has two thirds of its TTL to spare.

use std::sync::Arc;

use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::LeaseState;
use crate::coordinator::Masters;

const IN_FLIGHT: usize = 2_048;

pub(super) struct Slots(Arc<Semaphore>);

impl Default for Slots {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(IN_FLIGHT)))
    }
}

/// Waits for a slot in order of arrival, which is held until the result is dropped. After half of what is left of the lease it
/// goes on without one, so that a short lease does not expire behind long ones. `None` if the lease is over by then.
pub(super) async fn turn(lease: &LeaseState, masters: &Masters) -> Option<impl Send + use<>> {
    let counted = masters.begin_upkeep();
    let slot = masters.watches().slots.0.clone().acquire_owned();
    // Boxed, to keep a lease that rests small.
    let slot = Box::pin(timeout(lease.until_told().ok()? / 2, slot)).await;
    lease.until_told().ok().map(|_| (counted, slot))
}
