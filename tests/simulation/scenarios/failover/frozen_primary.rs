//! A client leaves a primary that was replaced while it was frozen (S13).

use std::future::pending;

use redquorum::Redlock;
use tokio::time::sleep;

use super::run_first;
use crate::engine::clock::ms;
use crate::engine::harness::{BEGIN, Simulation, dials, group, stall};
use crate::workload::failover_plan::{Kind, Route};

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

/// Client 0 holds a lock, client 1 keeps requesting one, and client 2 is idle.
pub(super) fn with_three_clients(replicas: u32) -> Simulation {
    let mut sim = group(Route::Endpoint);
    sim.world.masters[0].set_replicas(replicas);
    sim.start(0, async |redlock| {
        redlock.lock("held").hold(|_| pending::<()>()).await
    });
    sim.start(1, keep_requesting);
    sim.start(2, async |_| ());
    sim
}

async fn keep_requesting(redlock: &Redlock) {
    loop {
        drop(redlock.lock("asked").try_once().await);
        sleep(ms(500)).await;
    }
}

/// Replaces the primary, which notices nothing.
fn move_address(sim: &Simulation) {
    let world = &sim.world;
    world.masters[1].promote(world, &world.masters[0], BEGIN);
    (0..3).for_each(|client| world.network().set_endpoint(client, &[1]));
}

/// Whether the old primary has no connection at the end of the overlap.
pub(super) fn have_all_left(sim: &mut Simulation, promoted: u64) -> bool {
    sim.run_until(promoted + 15_000);
    sim.world.masters[0].connections().is_empty()
}

/// The primary reads the replica's last acknowledgement when it resumes, so it first shows no lag.
#[test]
fn s13_a_replaced_primary_that_still_lists_its_replica_is_left_within_the_overlap() {
    for (replicas, promoted, thawed) in [
        (1, 100, 200),
        (1, 2_000, 4_000),
        (2, 2_000, 4_000),
        (2, 2_000, 9_000),
        (1, 2_000, 11_500),
        (2, 12_000, 12_100),
        (1, 12_000, 21_500),
    ] {
        let mut sim = with_three_clients(replicas);
        stall(&mut sim, 0, promoted);
        move_address(&sim);
        stall(&mut sim, promoted, thawed);
        sim.world.masters[0].lose_touch_with_replica();
        let have_left = have_all_left(&mut sim, promoted);
        assert!(have_left, "{replicas}, {promoted}, {thawed}");
    }
}

/// The check that follows the loss of the replica comes too early to find the new primary.
#[test]
fn s13_a_primary_that_had_lost_its_replica_before_it_froze_is_left_within_the_overlap() {
    // By the last of these times, the primary no longer lists the replica.
    for frozen in [3_000, 15_000, 70_000] {
        let mut sim = with_three_clients(1);
        sim.run_until(0);
        sim.world.masters[0].lose_touch_with_replica();
        stall(&mut sim, frozen, frozen + 5_000);
        move_address(&sim);
        stall(&mut sim, frozen + 5_000, frozen + 5_500);
        assert!(have_all_left(&mut sim, frozen + 5_000), "{frozen}");
    }
}

#[test]
fn s13_a_primary_that_is_replaced_in_its_second_freeze_is_left_within_the_overlap() {
    for is_cut_off_early in [false, true] {
        for frozen in [4_000, 9_000] {
            let mut sim = with_three_clients(1);
            stall(&mut sim, 0, 3_000);
            if is_cut_off_early {
                sim.world.masters[0].lose_touch_with_replica();
            }
            stall(&mut sim, frozen, frozen + 5_000);
            move_address(&sim);
            stall(&mut sim, frozen + 5_000, frozen + 5_500);
            if !is_cut_off_early {
                sim.world.masters[0].lose_touch_with_replica();
            }
            let have_left = have_all_left(&mut sim, frozen + 5_000);
            assert!(have_left, "{is_cut_off_early}, {frozen}");
        }
    }
}

#[test]
fn s13_a_primary_that_keeps_hanging_beside_a_lost_replica_is_left_within_the_overlap() {
    for is_silent in [true, false] {
        for (earlier_hangs, apart) in [(1, 4_000), (1, 10_500), (2, 6_000), (4, 14_000)] {
            let mut sim = with_three_clients(1);
            sim.run_until(0);
            match is_silent {
                true => sim.world.masters[0].lose_touch_with_replica(),
                false => sim.world.masters[0].set_replicas(0),
            }
            let mut frozen = 14_000;
            for _ in 0..earlier_hangs {
                stall(&mut sim, frozen, frozen + 2_000);
                frozen += apart;
            }
            stall(&mut sim, frozen, frozen + 2_000);
            move_address(&sim);
            stall(&mut sim, frozen + 2_000, frozen + 3_000);
            let have_left = have_all_left(&mut sim, frozen + 2_000);
            assert!(have_left, "{is_silent}, {earlier_hangs}, {apart}");
        }
    }
}

#[test]
fn s13_a_primary_that_hangs_just_after_each_check_is_left_within_the_overlap() {
    for hangs in 3..=6 {
        let mut sim = group(Route::Endpoint);
        sim.start(0, async |_| ());
        sim.run_until(0);
        sim.world.masters[0].set_replicas(1);
        let mut time = 0;
        for hang in 1..=hangs {
            dials(&sim);
            while dials(&sim) == 0 {
                assert!(time < hang * 20_000, "there is no check");
                time += 100;
                sim.run_until(time);
            }
            stall(&mut sim, time + 300, time + 2_800);
            if hang == hangs {
                move_address(&sim);
            }
            time += 3_000;
            sim.run_until(time);
        }
        assert!(have_all_left(&mut sim, time - 2_000), "{hangs}");
    }
}

#[test]
fn s13_a_lost_replica_is_remembered_through_a_restart() {
    let mut sim = group(Route::Endpoint);
    sim.start(0, keep_requesting);
    sim.run_until(1_000);
    sim.world.restart(0..1);
    sim.world.masters[0].set_replicas(0);
    stall(&mut sim, 20_000, 26_500);
    move_address(&sim);
    stall(&mut sim, 26_500, 27_000);
    assert!(have_all_left(&mut sim, 26_500));
}

#[test]
fn s13_a_replica_that_was_replaced_before_a_freeze_still_counts() {
    let mut sim = with_three_clients(1);
    sim.run_until(0);
    sim.world.masters[0].server().replication.replica_port += 1;
    stall(&mut sim, 14_000, 16_000);
    move_address(&sim);
    stall(&mut sim, 16_000, 17_000);
    assert!(have_all_left(&mut sim, 16_000));
}

/// The trials of the earlier hangs were wasted, so the client's backoff is at its limit.
#[test]
fn s13_a_primary_that_has_hung_many_times_is_left_within_the_overlap() {
    for thawed in [4_000, 5_500, 7_000] {
        let mut sim = group(Route::Endpoint);
        for client in 0..3 {
            sim.start(client, keep_requesting);
        }
        for hang in 0..40 {
            stall(&mut sim, hang * 2_500, hang * 2_500 + 2_000);
        }
        stall(&mut sim, 110_000, 112_000);
        move_address(&sim);
        stall(&mut sim, 112_000, 112_000 + thawed);
        sim.world.masters[0].lose_touch_with_replica();
        // The promotion may have come 2 s before the move.
        assert!(have_all_left(&mut sim, 110_000), "{thawed}");
    }
}

#[test]
fn s13_a_primary_that_was_cut_off_during_a_reconnect_is_left_within_the_overlap() {
    let mut sim = with_three_clients(1);
    sim.run_until(2_000);
    sim.world.reset_connections(0);
    stall(&mut sim, 2_000, 4_000);
    move_address(&sim);
    stall(&mut sim, 4_000, 5_000);
    sim.world.masters[0].lose_touch_with_replica();
    assert!(have_all_left(&mut sim, 4_000));
}

#[test]
fn s13_a_primary_that_is_replaced_without_a_freeze_is_left_within_the_overlap() {
    for hides_lag in [false, true] {
        for promoted in [0, 3_000, 4_600] {
            let mut sim = with_three_clients(2);
            sim.world.masters[0].server().replication.hides_lag = hides_lag;
            sim.run_until(promoted);
            move_address(&sim);
            match hides_lag {
                true => sim.world.masters[0].set_replicas(1),
                false => sim.world.masters[0].lose_touch_with_replica(),
            }
            assert!(have_all_left(&mut sim, promoted), "{hides_lag}, {promoted}");
        }
    }
}

#[test]
fn s13_a_replaced_primary_that_has_got_another_replica_is_left_within_the_overlap() {
    let mut sim = with_three_clients(1);
    stall(&mut sim, 0, 5_000);
    move_address(&sim);
    sim.world.masters[0].server().replication.replica_port += 1;
    stall(&mut sim, 5_000, 5_500);
    assert!(have_all_left(&mut sim, 5_000));
}

#[test]
fn s13_a_lost_replica_is_remembered_through_a_reconnect() {
    let mut sim = with_three_clients(1);
    sim.run_until(1_000);
    sim.world.masters[0].set_replicas(0);
    sim.world.reset_connections(0);
    stall(&mut sim, 3_000, 8_000);
    move_address(&sim);
    stall(&mut sim, 8_000, 8_500);
    assert!(have_all_left(&mut sim, 8_000));
}

#[test]
fn p5_on_a_crowded_server_a_lost_replica_costs_one_dial_for_each_connection_at_most() {
    let mut sim = with_three_clients(2);
    sim.world.masters[0].server().other_connections = 10_000;
    sim.world.masters[0].server().other_channels = 10_000;
    sim.run_until(0);
    dials(&sim);
    sim.run_until(6_000);
    assert_eq!(dials(&sim), 0);
    sim.world.masters[0].lose_touch_with_replica();
    sim.run_until(75_000);
    assert!((3..=6).contains(&dials(&sim)));
}

#[test]
fn s13_the_first_seeds_with_a_frozen_primary_are_sound() {
    run_first(8, |plan| plan.last().kind == Kind::Freeze);
}

#[test]
fn s13_the_first_seeds_with_a_primary_that_has_hung_before_are_sound() {
    run_first(8, |plan| plan.relapse.is_some());
}
