//! A server that stalls or replies late keeps its connections, and gets no needless dial (P2, P5).

use std::cell::Cell;
use std::collections::BTreeSet;

use futures::future::join_all;
use redquorum::Wait;
use redquorum_test_support::kind::Kind;
use tokio::sync::oneshot::Receiver;
use tokio::time::sleep;

use crate::engine::clock::{ms, now};
use crate::engine::harness::{
    BEGIN, Simulation, connected, connections, cycle, dials, kinds, run_script, spoil_connections,
    stall, with_two_sets, with_two_sets_and_timeout,
};
use crate::engine::network::{Flaw, Health};
use crate::scenarios::outage::{ROUND_TRIP, SETTLED, stall_all};
use crate::scenarios::run_until_true;

/// Takes and releases every kind of lock again and again for 3 s. No call may fail.
fn start_busy_client(sim: &mut Simulation) -> Receiver<Vec<()>> {
    sim.start(0, async |redlock| {
        let repeat = async |kind: Kind| {
            while now() < BEGIN + ms(3_000) {
                let call = kind.prepare(redlock, &format!("{kind:?}{:?}", now())).await;
                assert!(call.hold(Wait::No, || ()).await.unwrap());
                sleep(ms(20)).await;
            }
        };
        join_all(kinds().map(repeat)).await
    })
}

/// As after a lost packet, which does not delay a new connection.
#[test]
fn p5_replies_that_come_220_ms_late_cost_no_dial_and_no_call() {
    for masters in [1, 5] {
        let mut sim = with_two_sets(masters);
        let mut done = start_busy_client(&mut sim);
        for begins in (100..2_700).step_by(451) {
            sim.run_until(begins);
            spoil_connections(&sim, Flaw::delayed(ms(220)));
            sim.run_until(begins + 220);
            sim.world.network().end_delays();
        }
        sim.run_until(3_200);
        done.try_recv().unwrap();
        assert_eq!(dials(&sim), 2 * masters);
    }
}

/// These commands are not sent again, so a new connection could only make them fail.
#[test]
fn a_swap_or_an_extension_gets_half_of_its_timeout_on_a_slow_connection() {
    for (timeout, delay) in [(2_000, 900), (3_000, 1_200), (5_000, 2_200)] {
        for call in ["extend", "detach", "resume"] {
            let mut sim = with_two_sets_and_timeout(ms(timeout));
            let mut done = sim.start(0, async move |redlock| {
                let guard = redlock.lock("a").await.unwrap();
                let ticket = redlock.lock("b").await.unwrap().detach(ms(10_000)).await;
                sleep(BEGIN + ms(100) - now()).await;
                match call {
                    "extend" => drop(guard.extend(ms(10_000)).await.unwrap()),
                    "detach" => drop(guard.detach(ms(10_000)).await.unwrap()),
                    _ => drop(redlock.resume(&ticket.unwrap()).await.unwrap()),
                }
            });
            sim.run_until(99);
            dials(&sim);
            let world = sim.world.clone();
            let tokens = || ["a", "b"].map(|key| world.masters[0].token(key));
            let before = tokens();
            let executed = run_until_true(&mut sim, 99..200, |_| {
                call == "extend" || tokens() != before
            });
            spoil_connections(&sim, Flaw::delayed(ms(delay)));
            sim.run_until(executed + delay);
            sim.world.network().end_delays();
            sim.run_until(3_000);
            done.try_recv().unwrap();
            assert_eq!(dials(&sim), 0, "{call}, {delay} ms late");
        }
    }
}

#[test]
fn p5_a_refused_dial_does_not_cost_a_stalled_connection() {
    let mut sim = with_two_sets(1);
    let mut done = start_busy_client(&mut sim);
    sim.run_until(0);
    sim.world.network().refuse_callers(true);
    stall(&mut sim, 500, 800);
    stall(&mut sim, 1_500, 2_400);
    sim.run_until(3_200);
    done.try_recv().unwrap();
}

#[test]
fn p2_a_stall_of_all_masters_causes_no_error_and_costs_no_connection() {
    run_script(async |world| {
        let redlock = connected(world).await;
        let before = connections(world);
        let is_over = Cell::new(false);
        let workers = join_all(kinds().map(async |kind| {
            while !is_over.get() {
                cycle(kind, &redlock).await;
            }
        }));
        tokio::join!(workers, async {
            for pause in [20, 23] {
                sleep(ms(pause)).await;
                stall_all(world).await;
            }
            is_over.set(true);
        });
        sleep(ms(500)).await;
        assert_eq!(connections(world), before);
    });
}

/// The first stall is long enough for a new connection to be tried, which is a little quicker.
#[test]
fn a_connection_that_answers_between_two_stalls_is_kept() {
    for gap in 1..=20 {
        run_script(async move |world| {
            let redlock = connected(world).await;
            let before = connections(world);
            for connection in &before {
                world
                    .network()
                    .spoil(*connection, Flaw::delayed(2 * ROUND_TRIP));
            }
            world.set_health_of_all(Health::Stalled);
            let (lock, ()) = tokio::join!(redlock.lock("a").try_once(), async {
                sleep(ms(600)).await;
                world.set_health_of_all(Health::Up);
                sleep(ms(gap)).await;
                stall_all(world).await;
            });
            lock.unwrap().release().await.unwrap();
            sleep(ms(500)).await;
            assert_eq!(connections(world), before, "{gap} ms between the stalls");
        });
    }
}

/// A new connection would be no faster, so the old one stays, and so does its attempt.
#[test]
fn p2_a_stalled_master_keeps_its_connections() {
    let mut sim = Simulation::of(1);
    let mut held = sim.try_once_after(SETTLED + 10);
    let connections = |sim: &Simulation| BTreeSet::from_iter(sim.world.masters[0].connections());
    sim.run_until(SETTLED);
    let before = connections(&sim);
    sim.world.set_health(0, Health::Stalled);
    sim.run_until(SETTLED + 800);
    assert_eq!(connections(&sim).len(), before.len() + 1);
    sim.world.set_health(0, Health::Up);
    sim.run_until(SETTLED + 1_000);
    held.try_recv().unwrap().unwrap();
    assert!(connections(&sim).is_superset(&before));
}

/// The check of every seed fails if the client dials too early.
#[test]
fn p5_the_reply_to_a_query_shows_that_a_connection_is_in_use() {
    for is_health_check in [true, false] {
        let mut sim = Simulation::of(1);
        let mut held = sim.start(0, async move |redlock| {
            sleep(ms(4_000)).await;
            if is_health_check {
                redlock.masters().await;
            } else {
                drop(redlock.inspect("a").await);
            }
            sleep(ms(200)).await;
            redlock.lock("a").try_once().await.map(drop)
        });
        sim.run_until(4_100);
        sim.world.network().set_client(0, Health::Stalled);
        sim.run_until(13_800);
        sim.world.set_health(0, Health::Stalled);
        sim.world.network().set_client(0, Health::Up);
        sim.run_until(14_100);
        sim.world.set_health(0, Health::Up);
        sim.run_until(14_200);
        held.try_recv().unwrap().unwrap();
    }
}

/// The second stall delays the `PING` that measures the master, which must not count as slow for that.
#[test]
fn p2_a_short_stall_right_after_a_long_one_fails_no_request() {
    for length in [100, 400, 700] {
        let mut sim = Simulation::of(1);
        let mut second = sim.start(0, async |redlock| {
            sleep(ms(10)).await;
            redlock.lock("a").try_once().await.unwrap_err();
            sleep(ms(500)).await;
            redlock.lock("b").try_once().await.map(drop)
        });
        stall(&mut sim, 5, 1_500);
        stall(&mut sim, 1_501, 1_501 + length);
        sim.run_until(3_000);
        let result = second.try_recv().unwrap();
        assert!(result.is_ok(), "{length}: {result:?}");
    }
}
