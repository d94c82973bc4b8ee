//! Masters that refuse connections are reported at once, unless a slow master can still decide.

use super::{ROUND_TRIP, SETTLED, time_to_fail};
use crate::engine::clock::ms;
use crate::engine::harness::{Simulation, connected, run_script};
use crate::engine::network::Health;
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

/// Master 2 grants the lock and then stalls, so only the first attempt can win.
#[test]
fn p2_an_attempt_keeps_waiting_for_a_slow_master_if_a_broken_one_stays_down() {
    let mut sim = Simulation::of(3);
    let mut held = sim.try_once_after(SETTLED + 10);
    let world = sim.world.clone();
    for (master, time) in [(0, 0), (1, 0), (2, 30)] {
        sim.run_until(SETTLED + time);
        world.set_health(master, Health::Stalled);
    }
    sim.run_until(SETTLED + 80);
    world.kill(1);
    sim.run_until(SETTLED + 300);
    world.set_health(0, Health::Up);
    sim.run_until(SETTLED + 310);
    held.try_recv().unwrap().unwrap();
}
