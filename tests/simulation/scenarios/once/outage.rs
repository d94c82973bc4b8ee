//! Jobs while masters hang: how long they wait for one that may have their marker (S25), and how
//! many are admitted meanwhile.

use std::cell::Cell;

use futures::future::join_all;
use redquorum::{HoldError, Outcome, Wait};
use tokio::time::sleep;

use super::{request_job, run_job};
use crate::engine::clock::{ms, now};
use crate::engine::harness::Simulation;
use crate::engine::network::{Flaw, Health};
use crate::scenarios::outage::held_back_requests::beside_a_crowd;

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
        drop(redlock.lock("plain").try_once().await.unwrap());
        assert!(
            now() - asked < ms(10),
            "a request without a wait goes ahead"
        );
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
    assert_eq!(
        locks_of_jobs_beside_a_hung_master(1_024, Wait::Forever),
        1_024
    );
    assert_eq!(locks_of_jobs_beside_a_hung_master(255, Wait::Forever), 555);
}

#[test]
fn jobs_with_little_time_do_not_wait_for_those_before_them() {
    for wait in [Wait::No, ms(1_200).into()] {
        assert_eq!(locks_of_jobs_beside_a_hung_master(1_024, wait), 1_324);
    }
}
