//! The waiters for a semaphore, where the masters' queues can't help them (P3).

use std::time::Duration;

use futures::future::join_all;
use redquorum::Retry;
use tokio::time::sleep;

use crate::engine::clock::{ms, now};
use crate::engine::harness::{Simulation, setting};
use crate::engine::network::Health;
use crate::workload::setting::Setting;

/// The only master that is left says that a permit is free, and each read finds no quorum.
#[test]
fn p3_a_paced_request_does_not_flood_the_last_master() {
    let mut sim = Simulation::of(3);
    for master in &sim.world.masters {
        master.plant("{a}:permit:0", "theirs");
    }
    sim.start(0, async |redlock| {
        let retry = Retry::default().attempts(2).base(ms(3_600_000));
        let request = redlock.lock("a").retry(retry.cap(ms(3_600_000)));
        request.one_of(1).await
    });
    sim.run_until(100);
    for master in &sim.world.masters[1..] {
        master.kill(&sim.world, false);
    }
    sim.world.masters[0].run("DEL {a}:permit:0");
    sim.run_until(3_000);
    let commands = sim.lines(&["to m0", "{a}"]).len();
    assert!(commands <= 30, "{commands}");
}

/// Each client is beside one master, and wins that one. Servers without RESP3 keep no queues.
#[test]
fn p3_one_of_three_distant_rivals_gets_a_free_permit_within_a_short_wait() {
    for name in ["a", "b", "c", "d", "e", "f"] {
        let mut sim = Simulation::new(Setting {
            old: true,
            ..setting(3)
        });
        let mut results = Vec::new();
        for client in 0..3 {
            for master in (0..3).filter(|master| *master != client) {
                sim.world.delay(client, master, ms(10));
            }
            results.push(sim.start(client, async move |redlock| {
                let permit = redlock.lock(name).wait(ms(100)).one_of(1).await;
                sleep(ms(1_000)).await;
                permit.is_ok()
            }));
        }
        sim.run_until(2_000);
        results.retain_mut(|has_won| has_won.try_recv().unwrap());
        assert_eq!(results.len(), 1, "{name}");
    }
}

/// How long so many tasks of one client take to fail, if they ask for a permit of a full semaphore
/// and all masters stall after `millis`.
fn time_to_fail(tasks: usize, wait: Duration, millis: u64) -> Duration {
    let mut sim = Simulation::of(3);
    for master in &sim.world.masters {
        for number in 0..64 {
            master.plant(&format!("{{a}}:permit:{number}"), "theirs");
        }
    }
    let mut took = sim.start(0, async move |redlock| {
        let began = now();
        let request = |_| redlock.lock("a").wait(wait).one_of(64).fail_if_busy();
        let results = join_all((0..tasks).map(request).map(IntoFuture::into_future)).await;
        assert!(results.iter().all(Result::is_err));
        now() - began
    });
    sim.run_until(millis);
    sim.world.set_health_of_all(Health::Stalled);
    sim.run_until(5_000);
    took.try_recv().unwrap()
}

/// The tasks share their searches for a free permit, and one of the stalls hits that search.
#[test]
fn a_stall_delays_a_burst_of_requests_for_permits_no_longer_than_one_request() {
    for wait in [ms(0), ms(500)] {
        let longest = |tasks| {
            let times = (0..12)
                .step_by(2)
                .map(|millis| time_to_fail(tasks, wait, millis));
            times.max().unwrap()
        };
        let alone = longest(1);
        for tasks in [2, 16] {
            let burst = longest(tasks);
            assert!(
                burst <= alone + ms(50),
                "{tasks} tasks with a wait of {wait:?} take {burst:?}, and one takes {alone:?}"
            );
        }
    }
}
