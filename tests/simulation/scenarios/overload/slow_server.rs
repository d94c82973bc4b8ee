//! P5 for one client: a slow server gets no needless dial, and a working connection is kept.

use std::time::Duration;

use futures::future::join_all;
use redquorum::{Redlock, Wait};
use redquorum_test_support::kind::Kind;
use tokio::sync::oneshot::Receiver;
use tokio::time::sleep;

use crate::engine::clock::{ms, now};
use crate::engine::harness::{
    self, BEGIN, Simulation, dials, kinds, spoil_connections, stall, with_two_sets,
    with_two_sets_and_timeout,
};
use crate::engine::network::{Flaw, Health};
use crate::scenarios::run_until_true;
use crate::workload::setting::Setting;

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

/// Requests so many free locks, one every `period` milliseconds. Returns how long each has taken.
async fn time_requests(redlock: &Redlock, count: u64, period: u64) -> Vec<Duration> {
    let request = async |number: u64| {
        sleep(ms(period * number)).await;
        let asked = now();
        drop(redlock.lock(number.to_string()).await.unwrap());
        now() - asked
    };
    join_all((0..count).map(request)).await
}

/// The waves must grow, although each takes over half of the timeout.
#[test]
fn p5_requests_to_a_distant_server_are_prompt_again_after_a_stall() {
    for each_way in [150, 260, 400] {
        let mut sim = with_two_sets(1);
        let mut waits = sim.start(0, async |redlock| time_requests(redlock, 250, 100).await);
        sim.run_until(0);
        sim.world.delay(0, 0, ms(each_way));
        stall(&mut sim, 3_000, 5_000);
        sim.run_until(26_000);
        assert!(waits.try_recv().unwrap().pop().unwrap() < ms(2 * each_way + 10));
    }
}

#[test]
fn p5_the_distance_of_a_server_does_not_count_as_load() {
    let mut sim = Simulation::new(Setting {
        latency: (ms(360), ms(420)),
        ..harness::setting(1)
    });
    let mut waits = sim.start(0, async |redlock| {
        sleep(ms(6_000) - now()).await;
        time_requests(redlock, 900, 20).await
    });
    stall(&mut sim, 7_000, 9_000);
    sim.run_until(40_000);
    let last_waits = waits.try_recv().unwrap().split_off(750);
    assert!(
        last_waits.iter().all(|wait| *wait < ms(900)),
        "{last_waits:?}"
    );
}

/// An extension finds all masters late. The last is still stalled when the next lock is taken.
#[test]
fn a_late_master_is_skipped_only_after_the_master_timeout() {
    for (timeout, stalled_for, grants) in [(None, 300, 2), (Some(500), 300, 3), (Some(500), 600, 2)]
    {
        let mut sim = Simulation::with_timeout(3, timeout);
        let mut granted = sim.start(0, async move |redlock| {
            let first = redlock.lock("a").await.unwrap();
            sleep(ms(100)).await;
            let (extended, ()) = tokio::join!(first.extend(ms(10_000)), sleep(ms(stalled_for)));
            extended.unwrap();
            let second = redlock.lock("b").await.unwrap();
            sleep(ms(100)).await;
            second.granted()
        });
        for (time, masters, health) in [
            (100, 0..3, Health::Stalled),
            (200, 0..2, Health::Up),
            (130 + stalled_for, 2..3, Health::Up),
        ] {
            sim.run_until(time);
            masters.for_each(|master| sim.world.set_health(master, health));
        }
        sim.run_until(1_000);
        let case = format!("{timeout:?}, stalled for {stalled_for} ms");
        assert_eq!(granted.try_recv(), Ok(grants), "{case}");
    }
}
