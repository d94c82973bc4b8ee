//! A client leaves a primary that was replaced while it was frozen (S13).

use crate::engine::harness::{BEGIN, Simulation, group, stall};
use crate::workload::failover_plan::Route;

/// Promotes a replica of the frozen primary, and moves the address to it.
fn replace_primary(sim: &Simulation) {
    let world = &sim.world;
    world.masters[1].promote(world, &world.masters[0], BEGIN);
    world.masters[0].set_replicas(1);
    world.network().set_endpoint(0, &[1]);
}

/// Whether both connections have moved by the end of the overlap of a promotion at this time.
fn has_followed(sim: &mut Simulation, promoted: u64) -> bool {
    sim.run_until(promoted + 15_000);
    sim.world.masters[1].connections().len() == 2
}

/// The frozen server's kernel accepts the trial, so the client does not see the address move.
#[test]
fn s13_a_primary_that_was_replaced_while_it_was_frozen_is_left_within_the_overlap() {
    for (promoted, thawed) in [
        (5_500, 6_000),
        (5_500, 9_000),
        (5_500, 20_500),
        (300, 1_600),
    ] {
        let mut sim = group(Route::Endpoint);
        sim.start(0, async |_| ());
        stall(&mut sim, 0, promoted);
        replace_primary(&sim);
        stall(&mut sim, promoted, thawed);
        assert!(has_followed(&mut sim, promoted), "thawed at {thawed} ms");
    }
}

#[test]
fn s13_a_primary_that_was_replaced_during_the_handshake_is_left_within_the_overlap() {
    for is_new_client in [true, false] {
        let mut sim = group(Route::Endpoint);
        if is_new_client {
            sim.run_until(0);
        }
        sim.start(0, async |_| ());
        sim.run_until(0);
        sim.world.reset_connections(0);
        stall(&mut sim, 0, 2_000);
        replace_primary(&sim);
        stall(&mut sim, 2_000, 4_000);
        assert!(has_followed(&mut sim, 2_000), "{is_new_client}");
    }
}

#[test]
fn s13_a_check_of_the_address_is_repeated_until_it_is_answered() {
    let mut sim = group(Route::Endpoint);
    sim.start(0, async |_| ());
    stall(&mut sim, 0, 5_500);
    replace_primary(&sim);
    sim.world.network().refuse_callers(true);
    stall(&mut sim, 5_500, 6_000);
    sim.run_until(10_000);
    sim.world.network().refuse_callers(false);
    assert!(has_followed(&mut sim, 5_500));
}
