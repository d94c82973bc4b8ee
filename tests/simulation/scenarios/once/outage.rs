//! S25: how long a job waits for a hung master that may have its marker.

use redquorum::{Outcome, Wait};
use tokio::time::sleep;

use super::request_job;
use crate::engine::clock::ms;
use crate::engine::harness::Simulation;
use crate::engine::network::Health;

/// The round trip to `m0` was measured while it was slow. That must not lengthen the wait for the
/// hung `m1`, beyond the time in which the quorum works.
#[test]
fn s25_a_round_trip_that_has_recovered_does_not_prolong_the_wait_for_a_hung_master() {
    let mut sim = Simulation::with_timeout(3, Some(50));
    sim.world.delay(0, 0, ms(22));
    let world = sim.world.clone();
    let mut outcome = sim.start(0, async move |redlock| {
        sleep(ms(10)).await;
        request_job((&world, redlock, 0), Wait::No).await
    });
    sim.run_until(0);
    sim.world.delay(0, 0, ms(0));
    sim.world.set_health(1, Health::Stalled);
    sim.run_until(160);
    sim.world.set_health(0, Health::Stalled);
    sim.run_until(1_000);
    let outcome = outcome.try_recv().unwrap();
    assert!(matches!(outcome, Ok(Outcome::Ran(()))), "{outcome:?}");
}
