//! Redialling a master that was down, loads its data, refuses the login or stalls in the handshake,
//! or after a silent proxy or a lost SYN (P1, P2, P5).

use tokio::time::sleep;

use super::start_holder;
use crate::engine::clock::ms;
use crate::engine::harness::{
    Simulation, connected, dials, group, run_script, set_delays, spoil_connections, stall,
    with_two_sets,
};
use crate::engine::master::Kept;
use crate::engine::network::{Flaw, Health};
use crate::engine::server::Next;
use crate::scenarios::outage::ROUND_TRIP;
use crate::workload::failover_plan::Route;

#[test]
fn p5_a_server_that_loads_its_data_is_dialled_once() {
    let mut sim = with_two_sets(1);
    sim.start(0, async |_| ());
    sim.run_until(1_000);
    dials(&sim);
    sim.world.kill(0);
    sim.world.masters[0].go_on(&sim.world, Next::Restarted, Kept::All);
    sim.world.masters[0].server().is_loading = true;
    sim.run_until(6_000);
    sim.world.masters[0].server().is_loading = false;
    sim.run_until(7_000);
    assert_eq!(dials(&sim), 2);
}

/// The connections of those seconds are never answered, but later ones are.
#[test]
fn p1_a_proxy_that_accepts_and_stays_silent_costs_no_held_lock() {
    for is_reset in [false, true] {
        for ends in [4_500, 6_000, 7_500, 9_000] {
            let mut sim = with_two_sets(1);
            let mut lost = start_holder(&mut sim);
            sim.run_until(3_000);
            if is_reset {
                sim.world.reset_connections(0);
            }
            for time in 3_000..ends {
                sim.run_until(time);
                spoil_connections(&sim, Flaw::DEAF);
            }
            sim.run_until(11_000);
            assert!(
                lost.try_recv().is_err(),
                "until {ends} ms, reset: {is_reset}"
            );
        }
    }
}

#[test]
fn p2_a_default_wait_outlasts_the_dials_that_a_proxy_has_swallowed() {
    let mut sim = with_two_sets(1);
    let mut held = sim.start(0, async |redlock| {
        let _guard = redlock.lock("a").auto_extend().await.unwrap();
        sleep(ms(10_000)).await;
        redlock.lock("b").await.map(drop)
    });
    sim.run_until(1_000);
    sim.world.reset_connections(0);
    for time in 1_000..10_000 {
        sim.run_until(time);
        spoil_connections(&sim, Flaw::DEAF);
    }
    sim.run_until(20_500);
    held.try_recv().unwrap().unwrap();
}

/// The backoff is seconds long by then. The extension is due at 3.3 s, and the lease ends at 9.9 s.
#[test]
fn p5_a_holder_whose_login_is_refused_dials_every_second() {
    for ends in (5_000..=8_500).step_by(500) {
        let mut sim = with_two_sets(1);
        let mut lost = start_holder(&mut sim);
        sim.run_until(1_000);
        sim.world.masters[0].server().refuses_logins = true;
        sim.world.reset_connections(0);
        sim.run_until(ends);
        sim.world.masters[0].server().refuses_logins = false;
        let extensions = |sim: &Simulation| sim.lines(&["EVAL", " a "]).len();
        let before = extensions(&sim);
        sim.run_until(ends + 1_300);
        assert!(extensions(&sim) > before, "until {ends} ms");
        assert!(lost.try_recv().is_err());
    }
}

/// Such a dial has cost the server nothing, and the kernel would repeat it ever more rarely.
#[test]
fn p2_a_dial_without_an_answer_to_its_syn_ends_at_the_connect_timeout() {
    let mut sim = with_two_sets(1);
    sim.start(0, async |_| ());
    sim.run_until(1_000);
    dials(&sim);
    sim.world.reset_connections(0);
    sim.run_until(1_002);
    sim.world.delay(0, 0, ms(60_000));
    sim.run_until(3_500);
    sim.world.delay(0, 0, ms(0));
    sim.run_until(3_600);
    assert_eq!(dials(&sim), 2 * 3);
}

/// The refusal of a dial may still be on its way when the masters return. An earlier request may be
/// waiting for that same dial.
#[test]
fn p2_a_request_is_not_refused_by_a_dial_that_began_before_it() {
    for has_earlier_request in [false, true] {
        run_script(async move |world| {
            set_delays(world, [10; 3]);
            let redlock = connected(world).await;
            for downtime in (10..100).step_by(10).map(ms) {
                world.kill_all();
                let earlier = async {
                    if has_earlier_request {
                        let _ = redlock.lock("earlier").try_once().await;
                    }
                };
                tokio::join!(biased; earlier, async {
                    sleep(downtime).await;
                    world.set_health_of_all(Health::Up);
                    let lock = redlock.lock("a").try_once().await;
                    assert!(lock.is_ok(), "after {downtime:?}: {lock:?}");
                });
                sleep(ms(1_700)).await;
            }
        });
    }
}

#[test]
fn a_master_that_restarts_while_nobody_asks_votes_after_the_longest_pause() {
    run_script(async |world| {
        let redlock = connected(world).await;
        for (master, downtime) in world.masters.iter().zip([0, 300, 3_000]) {
            master.kill(world, false);
            sleep(ms(downtime)).await;
            master.go_on(world, Next::Restarted, Kept::Nothing);
            sleep(ms(500) + 7 * ROUND_TRIP).await;
            let lock = redlock.lock("a").try_once().await.unwrap();
            sleep(ROUND_TRIP).await;
            assert_eq!(lock.granted(), 3);
            lock.release().await.unwrap();
        }
    });
}

#[test]
fn p5_a_handshake_outlasts_a_stall() {
    let mut sim = with_two_sets(1);
    let mut held = sim.start(0, async |redlock| {
        sleep(ms(1_100)).await;
        redlock.lock("a").await.map(drop)
    });
    sim.run_until(1_000);
    dials(&sim);
    sim.world.reset_connections(0);
    stall(&mut sim, 1_000, 5_500);
    sim.run_until(5_800);
    held.try_recv().unwrap().unwrap();
    assert_eq!(dials(&sim), 2);
}

#[test]
fn p5_a_late_handshake_costs_no_second_dial_if_the_primary_has_kept_its_replicas() {
    let mut sim = group(Route::Endpoint);
    sim.start(0, async |_| ());
    sim.run_until(0);
    dials(&sim);
    sim.world.reset_connections(0);
    stall(&mut sim, 0, 4_000);
    sim.run_until(15_000);
    assert_eq!(dials(&sim), 2);
}
