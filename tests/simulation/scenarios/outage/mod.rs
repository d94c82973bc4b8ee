//! Masters that hang or are down: what they may cost, and for how long.

mod down_masters;
pub(super) mod held_back_requests;
mod hung_masters;

use std::time::Duration;

use redquorum::{LockError, Redlock};
use tokio::time::sleep;

use crate::engine::clock::{ms, now};
use crate::engine::network::Health;
use crate::engine::world::World;

pub(crate) const ROUND_TRIP: Duration = ms(2);

/// How long a single attempt takes to report that there is no quorum.
pub(super) async fn time_to_fail(redlock: &Redlock, name: usize) -> Duration {
    let began = now();
    let error = redlock.lock(name.to_string()).try_once().await.unwrap_err();
    assert!(matches!(error, LockError::NoQuorum { .. }), "{error}");
    now() - began
}

/// Connections that have stood for so long that a lost one is made anew at once.
pub(crate) const SETTLED: u64 = 1_000;

pub(super) async fn stall_all(world: &World) {
    world.set_health_of_all(Health::Stalled);
    sleep(ms(500)).await;
    world.set_health_of_all(Health::Up);
}
