//! A client leaves a primary whose address moves long after its replica was promoted (S13).

use redquorum::Wait;
use tokio::sync::oneshot::error::TryRecvError::Empty;

use super::frozen_primary::{have_all_left, with_three_clients};
use crate::engine::harness::{BEGIN, Simulation, dials, group};
use crate::workload::failover_plan::Route;

const MINUTE: u64 = 60_000;

/// The old primary keeps running, with this many other replicas.
fn promote(sim: &Simulation, other_replicas: u32) {
    let world = &sim.world;
    world.masters[1].promote(world, &world.masters[0], BEGIN);
    world.masters[0].set_replicas(other_replicas);
}

fn move_address(sim: &Simulation) {
    (0..3).for_each(|client| sim.world.network().set_endpoint(client, &[1]));
}

/// One idle client, whose primary loses its only replica at the time 0.
fn after_promotion() -> Simulation {
    let mut sim = group(Route::Endpoint);
    sim.world.masters[0].set_replicas(1);
    sim.start(0, async |_| ());
    sim.run_until(0);
    promote(&sim, 0);
    sim
}

#[test]
fn s13_clients_leave_within_13_s_of_a_late_move() {
    for other_replicas in [0, 1] {
        for moved in [11_000, 20_000, 23_000, 61_000, 150_000, 154_000, 158_000] {
            let mut sim = with_three_clients(other_replicas + 1);
            sim.run_until(0);
            promote(&sim, other_replicas);
            sim.run_until(moved);
            move_address(&sim);
            sim.run_until(moved + 13_000);
            let left_behind = sim.world.masters[0].connections();
            assert!(left_behind.is_empty(), "{other_replicas}, {moved}");
        }
    }
}

#[test]
fn s13_a_new_client_does_not_get_a_lock_that_is_held_through_a_late_move() {
    for moved in [20_000, 150_000] {
        let mut sim = group(Route::Endpoint);
        let mut loss = sim.start(0, async |redlock| {
            redlock.lock("held").await.unwrap().lost().await
        });
        sim.run_until(1_000);
        promote(&sim, 1);
        sim.run_until(moved);
        move_address(&sim);
        let mut grant = sim.start(1, async |redlock| {
            redlock.lock("held").wait(Wait::Forever).await.map(drop)
        });
        sim.run_until(moved + MINUTE);
        assert_eq!(loss.try_recv().err(), Some(Empty), "{moved}");
        assert_eq!(grant.try_recv().err(), Some(Empty), "{moved}");
    }
}

#[test]
fn s13_a_client_that_starts_between_the_promotion_and_the_move_leaves_too() {
    for (started, moved) in [(1_000, 20_000), (19_000, 20_000), (10_000, 150_000)] {
        let mut sim = group(Route::Endpoint);
        sim.run_until(0);
        promote(&sim, 0);
        sim.run_until(started);
        sim.start(0, async |_| ());
        sim.run_until(moved);
        move_address(&sim);
        assert!(have_all_left(&mut sim, moved - 2_000), "{started}, {moved}");
    }
}

#[test]
fn s13_the_connections_or_channels_of_other_programs_delay_no_check() {
    for (connections, channels) in [(2_000, 0), (2, 2_000)] {
        let mut sim = after_promotion();
        sim.world.masters[0].server().other_connections = connections;
        sim.world.masters[0].server().other_channels = channels;
        sim.run_until(20_000);
        move_address(&sim);
        assert!(have_all_left(&mut sim, 18_000), "{connections}, {channels}");
    }
}

#[test]
fn p5_a_primary_with_its_replicas_gets_no_check() {
    let mut sim = with_three_clients(2);
    sim.run_until(0);
    dials(&sim);
    sim.run_until(2 * MINUTE);
    assert_eq!(dials(&sim), 0);
}

#[test]
fn s13_a_reconnect_does_not_end_the_checks() {
    let mut sim = after_promotion();
    sim.run_until(30_000);
    sim.world.reset_connections(0);
    sim.run_until(MINUTE);
    move_address(&sim);
    assert!(have_all_left(&mut sim, MINUTE));
}

#[test]
fn s13_a_move_at_the_end_of_the_hour_is_noticed() {
    let mut sim = after_promotion();
    sim.run_until(59 * MINUTE);
    move_address(&sim);
    assert!(have_all_left(&mut sim, 59 * MINUTE));
}

#[test]
fn p5_the_checks_get_rarer_and_end_after_an_hour() {
    let mut sim = after_promotion();
    dials(&sim);
    let counts = [1, 59, 61, 63].map(|minute| {
        sim.run_until(minute * MINUTE);
        dials(&sim)
    });
    let [first_minute, rest_of_hour, _, afterwards] = counts;
    assert!((8..=11).contains(&first_minute), "{counts:?}");
    assert!((58 * 4..=59 * 5).contains(&rest_of_hour), "{counts:?}");
    assert_eq!(afterwards, 0);
}

#[test]
fn p5_the_checks_end_when_the_replica_is_back() {
    let mut sim = after_promotion();
    sim.run_until(MINUTE);
    sim.world.masters[0].set_replicas(1);
    sim.run_until(MINUTE + 6_000);
    dials(&sim);
    sim.run_until(2 * MINUTE);
    assert_eq!(dials(&sim), 0);
}

#[test]
fn p5_a_refused_check_is_not_repeated_before_the_next_is_due() {
    let mut sim = after_promotion();
    sim.run_until(3 * MINUTE);
    sim.world.masters[0].server().refuses_logins = true;
    dials(&sim);
    sim.run_until(4 * MINUTE);
    assert!((1..=10).contains(&dials(&sim)));
}

#[test]
fn p5_the_checks_do_not_delay_a_reconnect() {
    let mut sim = after_promotion();
    sim.run_until(10 * MINUTE);
    sim.world.network().refuse_callers(true);
    sim.world.reset_connections(0);
    sim.run_until(10 * MINUTE + 200);
    sim.world.network().refuse_callers(false);
    sim.run_until(10 * MINUTE + 2_000);
    assert_eq!(sim.world.masters[0].connections().len(), 2);
}
