//! Connections that die without a FIN or RST, as when a firewall forgets them, are replaced in time.

use futures::future::try_join_all;
use redquorum::Wait;
use redquorum_test_support::kind::Kind;
use tokio::time::sleep;

use super::start_holder;
use crate::engine::clock::ms;
use crate::engine::harness::{
    Simulation, connected, connections, dials, forget, forget_connections, kinds, run_script,
    spoil_connections, with_two_sets,
};
use crate::engine::network::{Flaw, Health};
use crate::scenarios::connections_of;
use crate::scenarios::outage::{SETTLED, time_to_fail};

/// One client tries a lock once, just after its connections have died, except to the first `spared`
/// masters.
fn assert_is_granted(mut sim: Simulation, spared: usize, kind: Kind, ttl: u64, case: &str) {
    let mut held = sim.start(0, async move |redlock| {
        sleep(ms(SETTLED + 10)).await;
        let call = kind.call(redlock, "a").ttl(ms(ttl));
        call.acquire(Wait::No).await.map(drop)
    });
    sim.run_until(SETTLED);
    forget_connections(&sim, spared);
    sim.run_until(SETTLED + 1_500);
    if let Err(error) = held.try_recv().expect(case) {
        panic!("{kind:?}, {case}: {error}");
    }
}

#[test]
fn p2_a_single_attempt_replaces_dead_connections() {
    for kind in kinds() {
        for masters in [1, 3] {
            let sim = Simulation::of(masters);
            assert_is_granted(sim, 0, kind, 10_000, &format!("{masters} masters"));
        }
    }
}

/// As in a serverless function between two calls. This TTL leaves 150 ms for the attempt.
#[test]
fn p2_a_process_that_was_frozen_checks_its_connections_at_once() {
    let mut sim = Simulation::of(1);
    let mut held = sim.start(0, async |redlock| {
        sleep(ms(SETTLED + 10)).await;
        redlock.lock("a").ttl(ms(1_500)).try_once().await.map(drop)
    });
    sim.run_until(SETTLED);
    sim.world.network().set_client(0, Health::Stalled);
    forget_connections(&sim, 0);
    sim.run_until(12_000);
    sim.world.network().set_client(0, Health::Up);
    sim.run_until(12_150);
    held.try_recv().unwrap().unwrap();
}

/// The distant masters' replies are not overdue after 50 ms.
#[test]
fn p2_a_single_attempt_replaces_dead_connections_within_the_master_timeout() {
    for (spared, each_way) in [
        (0, [0; 3]),
        (0, [15; 3]),
        (0, [15, 15, 100]),
        (1, [0, 0, 120]),
    ] {
        let sim = Simulation::with_timeout(3, Some(1_000));
        for (master, delay) in each_way.into_iter().enumerate() {
            sim.world.delay(0, master, ms(delay));
        }
        assert_is_granted(sim, spared, Kind::Plain, 10_000, &format!("{each_way:?}"));
    }
}

/// The round could wait out its timeout for the hung master, though a new attempt needs none of it.
#[test]
fn p2_a_hung_master_does_not_delay_the_attempt_over_a_replaced_connection() {
    let mut sim = Simulation::of(3);
    let mut held = sim.try_once_after(SETTLED + 10);
    sim.run_until(SETTLED);
    forget_connections(&sim, 2);
    sim.world.set_health(1, Health::Stalled);
    sim.run_until(SETTLED + 750);
    held.try_recv().unwrap().unwrap();
}

/// The last replies took as long as the stall, which says nothing about a connection that is dead.
#[test]
fn p2_a_busy_connection_that_dies_right_after_a_stall_is_replaced_in_time() {
    let mut sim = Simulation::of(1);
    let mut done = sim.start(0, async |redlock| {
        sleep(ms(SETTLED + 10)).await;
        let cycle = |name: usize| redlock.lock(name.to_string()).hold(async |_| {});
        try_join_all((0..200).map(cycle)).await.map(drop)
    });
    sim.run_until(SETTLED);
    let old = sim.world.masters[0].connections();
    for (until, health) in [(0, Health::Stalled), (900, Health::Up)] {
        sim.run_until(SETTLED + until);
        sim.world.set_health(0, health);
    }
    sim.run_until(SETTLED + 901);
    forget(&sim, old);
    sim.run_until(SETTLED + 1_600);
    done.try_recv().unwrap().unwrap();
}

/// A refusal and a quarantine decide each attempt, but only the third master can rule out an outage.
#[test]
fn p4_a_request_for_a_busy_lock_replaces_the_dead_connection_that_its_quorum_needs() {
    let mut sim = Simulation::of(3);
    let mut refused = sim.start(0, async |redlock| {
        sleep(ms(SETTLED + 10)).await;
        drop(redlock.lock("other").await);
        sleep(ms(1_300)).await;
        redlock.lock("a").wait(ms(800)).await.unwrap_err()
    });
    sim.run_until(SETTLED);
    forget_connections(&sim, 2);
    sim.run_until(SETTLED + 200);
    let world = sim.world.clone();
    for master in &world.masters {
        master.plant("a", "theirs");
    }
    world.restart(1..2);
    sim.run_until(SETTLED + 4_000);
    let error = refused.try_recv().unwrap();
    assert!(error.is_busy(), "{error}");
}

/// A queued waiter makes no attempts, so only its joins can show that the connections are dead.
#[test]
fn p3_a_waiter_whose_connections_have_died_gets_its_turn() {
    for (masters, kind) in [
        (1, Kind::Plain),
        (1, Kind::OneOf),
        (3, Kind::Fenced),
        (3, Kind::Shared),
        (5, Kind::OneOf),
        (5, Kind::Plain),
    ] {
        for released in [SETTLED, 2_300, 4_700, 5_400] {
            let mut sim = Simulation::of(masters);
            sim.start(1, async move |redlock| {
                let call = kind.rival().call(redlock, "a").size(1);
                let _held = call.acquire(Wait::No).await.unwrap();
                sleep(ms(released)).await;
            });
            let mut held = sim.start(0, async move |redlock| {
                sleep(ms(100)).await;
                let call = kind.call(redlock, "a").size(1);
                call.acquire(Wait::For(ms(20_000))).await.map(drop)
            });
            sim.run_until(released);
            for master in &sim.world.masters {
                forget(&sim, connections_of(&sim.world, master, 0));
            }
            sim.run_until(released + 4_000);
            let case = format!("{kind:?}, {masters} masters, released at {released} ms");
            held.try_recv().expect(&case).unwrap();
        }
    }
}

#[test]
fn a_connection_that_dies_as_a_stall_ends_is_replaced() {
    for gap in 0..=5 {
        run_script(async move |world| {
            let redlock = connected(world).await;
            let before = connections(world);
            world.set_health_of_all(Health::Stalled);
            time_to_fail(&redlock, 0).await;
            world.set_health_of_all(Health::Up);
            sleep(ms(gap)).await;
            for connection in before {
                world.network().spoil(connection, Flaw::DEAF);
            }
            assert!(redlock.lock("a").try_once().await.unwrap().is_valid());
        });
    }
}

#[test]
fn p5_the_trial_connection_replaces_a_dead_one() {
    let mut sim = with_two_sets(1);
    let mut lost = start_holder(&mut sim);
    sim.run_until(1_000);
    dials(&sim);
    spoil_connections(&sim, Flaw::DEAF);
    sim.run_until(11_000);
    assert!(lost.try_recv().is_err());
    assert_eq!(dials(&sim), 2);
}
