//! Redialling a master that loads its data or refuses the login, or after a silent proxy or a lost
//! SYN (P1, P2, P5).

use tokio::time::sleep;

use super::start_holder;
use crate::engine::clock::ms;
use crate::engine::harness::{Simulation, dials, spoil_connections, with_two_sets};
use crate::engine::master::Kept;
use crate::engine::network::Flaw;
use crate::engine::server::Next;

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
