//! Crowds of jobs: what their waiting costs, and their admission while masters hang.

use std::cell::Cell;

use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use redquorum::{HoldError, Outcome, Redlock, Wait};
use tokio::time::sleep;

use super::{job, start};
use crate::engine::clock::{ms, now};
use crate::engine::harness::Simulation;
use crate::engine::network::Flaw;
use crate::engine::scheduler::Scheduler;
use crate::scenarios::outage::held_back_requests::beside_a_crowd;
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

/// A job of its own, which must run.
fn run_job(redlock: &Redlock, number: usize, wait: Wait) -> impl Future<Output = ()> + use<> {
    let request = redlock.lock(format!("burst:{number}")).wait(wait);
    let running = request
        .once("run", ms(60_000))
        .run(async |_run| Ok::<_, HoldError>(()));
    running.map(|outcome| assert_eq!(outcome.unwrap(), Outcome::Ran(())))
}

/// Requests `early` jobs as one of three masters begins to hang, and 300 more after 600 ms. Returns
/// how many hold their locks while that master is still waited for.
fn locks_of_jobs_beside_a_hung_master(early: usize, wait: Wait) -> usize {
    let mut sim = Simulation::of(3);
    let mut served = sim.start(0, async move |redlock| {
        let spawn = |number| tokio::spawn(run_job(redlock, number, wait));
        sleep(ms(10)).await;
        let mut jobs = Vec::from_iter((0..early).map(spawn));
        sleep(ms(600)).await;
        jobs.extend((early..early + 300).map(spawn));
        let asked = now();
        drop(redlock.lock("plain").await.unwrap());
        assert!(now() - asked < ms(10), "other requests don't wait");
        join_all(jobs).await.iter().all(Result::is_ok)
    });
    sim.run_until(5);
    sim.world.network().set_path(0, 0, Flaw::HELD);
    sim.run_until(900);
    let keys = sim.world.masters[1].keys();
    sim.run_until(1_700);
    assert_eq!(served.try_recv(), Ok(true), "{early}, {wait:?}");
    keys.iter().filter(|key| key.contains("burst:")).count()
}

/// Each job waits for the hung master with its lock held, and each held lock must be extended.
#[test]
fn new_jobs_take_no_locks_while_many_others_wait_for_a_hung_minority() {
    assert_eq!(locks_of_jobs_beside_a_hung_master(256, Wait::Forever), 256);
    assert_eq!(locks_of_jobs_beside_a_hung_master(255, Wait::Forever), 555);
}

#[test]
fn jobs_with_little_time_do_not_wait_for_those_before_them() {
    for wait in [Wait::No, ms(1_200).into()] {
        assert_eq!(locks_of_jobs_beside_a_hung_master(256, wait), 556);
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

#[test]
fn a_job_that_was_held_back_runs_once() {
    beside_a_crowd(3, async |redlock| {
        let runs = Cell::new(0);
        let requests = (0..64).map(|_| {
            let job = redlock.lock("a").once("job", ms(60_000));
            job.run(async |_| Ok::<_, HoldError>(runs.replace(runs.get() + 1)))
        });
        for result in join_all(requests).await {
            let _ = result.unwrap();
        }
        assert_eq!(runs.get(), 1);
    });
}
