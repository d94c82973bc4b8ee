//! The waiters for a semaphore do not flood a master that has no quorum (P3).

use redquorum::Retry;

use crate::engine::clock::ms;
use crate::engine::harness::Simulation;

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
