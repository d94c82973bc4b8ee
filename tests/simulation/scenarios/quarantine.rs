//! A server's false uptime hides no restart from the quarantine (S13).

use redquorum::Redlock;
use tokio::time::sleep;

use crate::engine::clock::{ms, now};
use crate::engine::harness::{BEGIN, Simulation};
use crate::engine::master::Kept;
use crate::engine::server::{Facade, Next};

/// Servers that either claim to have started in 1970, or show no replication id.
fn behind_facades(masters: usize, shows_replication: bool) -> Simulation {
    let sim = Simulation::of(masters);
    for master in &sim.world.masters {
        let mut server = master.server();
        let started = if shows_replication { 0 } else { server.started };
        server.options.facade = Some(Facade {
            started,
            shows_replication,
        });
    }
    sim
}

#[test]
fn s13_a_false_uptime_hides_no_restart_from_old_or_new_clients() {
    for (masters, shows_replication) in [(1, false), (1, true), (3, false)] {
        let mut sim = behind_facades(masters, shows_replication);
        // A server without replication ids may be a promoted replica.
        let pause = if shows_replication { 10_000 } else { 25_000 };
        let restarted = BEGIN + ms(pause + 2_000);
        let granted_after = |name| {
            async move |redlock: &Redlock| {
                sleep(restarted + ms(100) - now()).await;
                let _guard = redlock.lock(name).await.unwrap();
                now() - restarted
            }
        };
        let old = sim.start(0, granted_after("old"));
        sim.run_until(pause + 1_500);
        let mut spared = sim.start(1, async |redlock| {
            redlock.lock("a").try_once().await.is_ok()
        });
        sim.run_until(pause + 2_000);
        assert_eq!(spared.try_recv(), Ok(true), "only the first client waits");

        sim.world.restart_all();
        let new = sim.start(2, granted_after("new"));
        sim.run_until(2 * pause + 3_500);
        for mut waited in [old, new] {
            let waited = waited.try_recv().unwrap();
            assert!(waited >= ms(pause), "granted after {waited:?}");
        }
    }
}

#[test]
fn s13_a_false_uptime_hides_no_restart_behind_a_connection_that_stays_open() {
    let mut sim = behind_facades(1, false);
    let mut granted = sim.start(0, async |redlock| {
        sleep(ms(17_100)).await;
        redlock.lock("a").try_once().await.is_ok()
    });
    sim.run_until(12_000);
    sim.world.masters[0].server().store.clear();
    sim.run_until(19_000);
    assert_eq!(granted.try_recv(), Ok(false));
}

#[test]
fn s13_with_a_false_uptime_a_new_run_id_outdates_the_mark_in_a_snapshot() {
    let mut sim = Simulation::of(1);
    let world = sim.world.clone();
    let master = &world.masters[0];
    let falsify = || {
        master.server().started = 0;
        master.server().replication.id = "constant".into();
    };
    falsify();
    sim.start(0, async |_| {});
    sim.run_until(11_500);
    master.kill(&world, false);
    master.go_on(&world, Next::Restarted, Kept::AllBut(ms(1_000)));
    falsify();
    let mut granted = sim.start(1, async |redlock| {
        redlock.lock("a").try_once().await.is_ok()
    });
    sim.run_until(12_000);
    assert_eq!(granted.try_recv(), Ok(false));
}
