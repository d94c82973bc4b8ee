//! Masters that refuse connections are reported at once.

use super::{ROUND_TRIP, time_to_fail};
use crate::engine::clock::ms;
use crate::engine::harness::{connected, run_script};
use crate::workload::client;

/// Masters that the verdict needs are dialled once more, within 100 ms.
#[test]
fn a_majority_that_refuses_connections_is_reported_at_once() {
    run_script(async |world| {
        let old = connected(world).await;
        world.kill(0);
        world.kill(1);
        for redlock in [old, client::redlock(world, 0)] {
            let took = time_to_fail(&redlock, 0).await;
            assert!(took <= ms(100) + 3 * ROUND_TRIP, "{took:?}");
        }
    });
}
