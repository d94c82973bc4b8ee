//! The waiters for a semaphore share one queue, and do not flood a master that has no quorum (P3).

use std::collections::BTreeSet;

use redquorum::{Redlock, Retry, Wait};
use tokio::time::sleep;

use crate::engine::clock::ms;
use crate::engine::harness::{LATENCY, Simulation, healthy, simulate};

/// Jitter lets a join be answered late, and an offer overtake the release to the other masters.
#[test]
fn a_semaphore_keeps_one_queue_under_jitter() {
    let task = async |redlock: Redlock, _| loop {
        let _permit = redlock
            .lock("0")
            .one_of(4)
            .wait(Wait::Forever)
            .await
            .unwrap();
        sleep(ms(50)).await;
    };
    for seed in 0..8 {
        let mut queues = BTreeSet::new();
        simulate(healthy(seed, 7 * LATENCY), 12, ms(2_000), task, |world| {
            let with_queue = world.masters.iter().filter(|master| master.has_queue());
            queues.extend(with_queue.map(|master| master.index));
            true
        });
        assert_eq!(queues.len(), 1, "seed {seed}");
    }
}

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
