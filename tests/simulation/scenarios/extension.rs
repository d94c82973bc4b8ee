//! Extensions and repairs keep a lock (P1), but not after a missed heartbeat (S12).

use std::time::Duration;

use futures::future::{join_all, try_join_all};
use redquorum::HoldError;
use tokio::time::{sleep, timeout};

use crate::engine::clock::ms;
use crate::engine::harness::{Simulation, connected, run_script, set_delays, setting};
use crate::engine::network::Health;
use crate::scenarios::outage::ROUND_TRIP;
use crate::workload::client;
use crate::workload::setting::{DEFAULT_TTL, Setting};

/// An extension waits for a hung master, and then another master returns with the key free.
#[test]
fn s12_no_repair_extends_a_lock_after_a_missed_heartbeat() {
    for (heartbeat, is_extended) in [(3_200, true), (2_700, false)] {
        let mut sim = Simulation::of(3);
        sim.world.masters[2].plant("r0", "other");
        let mut remaining = sim.start(0, async move |redlock| {
            let request = redlock.lock("r0").heartbeat(ms(heartbeat));
            let section = request.run(async |lease| {
                sleep(ms(3_300)).await;
                Ok::<_, HoldError>(lease.remaining())
            });
            section.await.unwrap()
        });
        sim.run_until(2_500);
        sim.world.set_health(1, Health::Stalled);
        let before = sim.lines(&["to m0", "EVAL"]).len();
        sim.run_until(2_900);
        assert_eq!(sim.lines(&["to m0", "EVAL"]).len(), before + 1, "a round");
        sim.world.masters[2].run("DEL r0");
        sim.world.reset_connections(2);
        sim.run_until(4_500);
        let remaining = remaining.try_recv().unwrap();
        assert_eq!(remaining > ms(9_000), is_extended, "{remaining:?}");
    }
}

/// The server can't compare TTLs, which the client learns only from this refusal.
#[test]
fn s12_a_batch_of_extensions_that_is_refused_after_the_release_leaves_no_key() {
    let mut sim = Simulation::new(Setting {
        old: true,
        ..setting(1)
    });
    sim.world.delay(0, 0, ms(10));
    sim.start(0, async |redlock| {
        let requests = ["r0", "r1", "r2"].map(|name| redlock.lock(name).into_future());
        let guards = try_join_all(requests).await.unwrap();
        let extensions = join_all(guards.iter().map(|guard| guard.extend(DEFAULT_TTL)));
        timeout(ms(5), extensions).await.unwrap_err();
    });
    sim.run_until(1_000);
    let refused = sim.lines(&["3 r0 r1 r2", "-ERR"]);
    let released = sim.lines(&["3 r0 r1 r2", "release -> $3 111"]);
    assert!(refused[0] < released[0]);
    assert_eq!(sim.world.masters[0].keys(), [""; 0]);
}

/// With two sets, the connections that extend the lock have to be made at the new distance.
#[test]
fn a_lock_is_kept_when_round_trips_rise() {
    run_script(async |world| {
        let request = client::redlock(world, 0).lock("a").ttl(ms(3_000));
        let lock = request.auto_extend().await.unwrap();
        set_delays(world, [150; 3]);
        timeout(ms(4_000), lock.lost()).await.unwrap_err();
    });
}

/// Rivals that poll leave the key free only for moments, which one try in each round would miss.
#[test]
fn p1_a_repair_does_not_wait_for_the_round_that_waits_for_a_hung_master() {
    run_script(async |world| {
        world.masters[2].plant("a", "rival");
        let lock = connected(world)
            .await
            .lock("a")
            .auto_extend()
            .await
            .unwrap();
        world.set_health(1, Health::Stalled);
        sleep(ms(200)).await;
        // The rival's key goes.
        world.masters[2].copy_keys(world, &world.masters[0], Duration::ZERO);
        sleep(2 * ROUND_TRIP).await;
        assert_eq!(world.masters[2].token("a").as_deref(), Some(lock.token()));
    });
}
