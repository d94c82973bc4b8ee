//! Crowds of jobs on healthy masters: what their waiting costs.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use redquorum::Wait;

use super::{job, run_job, start};
use crate::engine::clock::ms;
use crate::engine::harness::Simulation;
use crate::engine::scheduler::Scheduler;
use crate::scenarios::two_clients;

#[test]
fn p3_a_crowd_of_jobs_waits_cheaply() {
    for (names, until_success) in [(1, true), (300, false), (300, true)] {
        let (world, mut scheduler) = Scheduler::of(two_clients(3), false);
        start(&mut scheduler, 0, vec![job(0, until_success)], ms(5_000));
        scheduler.run_for(ms(1_000)).unwrap();
        let jobs = (0..300).map(|number| job(number % names, until_success));
        start(&mut scheduler, 1, jobs.collect(), ms(0));
        scheduler.run_for(ms(3_900)).unwrap();
        // Only duplicates of a run that counts from its start can leave while it lasts.
        assert_eq!(world.served.get(), usize::from(!until_success));
    }
}

#[test]
fn jobs_that_nobody_polls_delay_no_other_job() {
    let mut sim = Simulation::of(3);
    let mut served = sim.start(0, async |redlock| {
        let jobs = (1..=1_500).map(|number| run_job(redlock, number, Wait::Forever));
        let mut batch = FuturesUnordered::from_iter(jobs);
        batch.next().await;
        run_job(redlock, 0, Wait::Forever).await;
        batch
    });
    sim.run_until(200);
    assert!(served.try_recv().is_ok());
}
