//! How connections to masters are made, kept and replaced.

mod dead_connections;
mod dials;
mod first_locks;
mod stalls;

use std::future::pending;

use redquorum::HoldError;
use tokio::sync::oneshot::Receiver;

use crate::engine::harness::Simulation;

/// The result comes only if the lock is lost. The first extension is due after 3.3 s.
pub(super) fn start_holder(sim: &mut Simulation) -> Receiver<Result<(), HoldError>> {
    sim.start(0, async |redlock| {
        redlock.lock("a").hold(|_| pending()).await
    })
}
