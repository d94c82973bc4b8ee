//! S25: a job does not run again while its only marker is on a master that is slow, but answers.

use futures::future::join_all;
use redquorum::{Outcome, Wait};
use tokio::sync::oneshot::Receiver;
use tokio::time::sleep;

use super::{job, request_job, start};
use crate::engine::clock::{ms, now};
use crate::engine::harness::{self, BEGIN, Simulation, forget_connections};
use crate::engine::network::Health;
use crate::engine::scheduler::Scheduler;
use crate::scenarios::two_clients;
use crate::workload::job::Job;
use crate::workload::lock_spec::{Kind, LockSpec};
use crate::workload::setting::{Planted, Setting};

/// By this time the jobs have run, and all clients are connected again after the restarts.
const SETTLED: u64 = 8_000;

fn simulation() -> Simulation {
    Simulation::new(Setting {
        planted: Planted::NoQuarantine,
        ..harness::setting(3)
    })
}

/// Restarts masters 0 and 1 after the first runs, and goes on until [`SETTLED`].
fn wipe_majority(sim: &mut Simulation) {
    sim.run_until(3_000);
    sim.world.restart(0..2);
    sim.run_until(SETTLED);
}

/// Requests a job every 30 ms from `begin` on, each under its own lock. Yields how many have run.
fn request(sim: &mut Simulation, client: usize, jobs: &[Job], begin: u64) -> Receiver<usize> {
    let (world, jobs) = (sim.world.clone(), jobs.to_vec());
    sim.start(client, async move |redlock| {
        let request = async |(job, number): (&Job, u64)| {
            sleep((BEGIN + ms(begin + 30 * number)).saturating_sub(now())).await;
            let outcome = job.request((&world, redlock, client), Wait::Forever, async |_| Ok(()));
            usize::from(matches!(outcome.await.unwrap(), Outcome::Ran(())))
        };
        let runs = join_all(jobs.iter().zip(0..).map(request)).await;
        runs.into_iter().sum()
    })
}

/// Runs 64 jobs, and leaves their markers only on master 2. A client that is `each_way` from that
/// master requests them again after the `fault`. Returns how many run a second time.
fn second_runs(until_success: bool, each_way: u64, fault: impl Fn(&mut Simulation)) -> usize {
    let jobs = Vec::from_iter((0..64).map(|number| Job {
        lock: LockSpec::of(format!("job{number}"), Kind::Alone, ms(10_000)),
        ..job(number, until_success)
    }));
    let mut sim = simulation();
    sim.world.delay(1, 2, ms(each_way));
    let mut first = request(&mut sim, 0, &jobs, 0);
    let mut second = request(&mut sim, 1, &jobs, SETTLED);
    wipe_majority(&mut sim);
    assert_eq!(first.try_recv().unwrap(), jobs.len());
    fault(&mut sim);
    sim.run_until(SETTLED + 20_000);
    second.try_recv().unwrap()
}

/// The master falls more than a second behind, but it is never silent for that long.
#[test]
fn s25_the_last_copy_is_found_on_a_master_that_works_off_a_backlog() {
    let slow_down = |sim: &mut Simulation| {
        sim.world.masters[2].thread.borrow_mut().costs.command = ms(30);
        sim.run_until(SETTLED + 1_500);
        sim.world.masters[2].thread.borrow_mut().costs.command = ms(0);
    };
    for (until_success, each_way) in [(false, 0), (false, 175), (true, 175)] {
        let runs = second_runs(until_success, each_way, slow_down);
        assert_eq!(runs, 0, "{each_way} ms each way");
    }
}

/// Most requests find the connection silent already, and then lose their read with it.
#[test]
fn s25_the_last_copy_is_found_over_the_replacement_of_a_dead_connection() {
    for until_success in [false, true] {
        let runs = second_runs(until_success, 0, |sim| forget_connections(sim, 2));
        assert_eq!(runs, 0);
    }
}

/// A client that has run a job takes another lock every 100 ms, and so notices the `fault` of its
/// path to master 2. That master has the only marker when the client repeats its request `later`.
fn assert_is_skipped(later: u64, fault: impl Fn(&mut Simulation)) {
    let mut sim = simulation();
    let world = sim.world.clone();
    let mut outcome = sim.start(0, async move |redlock| {
        let request = || request_job((&world, redlock, 0), Wait::No);
        assert!(matches!(request().await, Ok(Outcome::Ran(()))));
        sleep(ms(SETTLED - 500)).await;
        while now() < BEGIN + ms(SETTLED + later) {
            drop(redlock.lock("other").await.unwrap());
            sleep(ms(100)).await;
        }
        request().await.unwrap()
    });
    wipe_majority(&mut sim);
    fault(&mut sim);
    sim.run_until(SETTLED + later + 3_000);
    let outcome = outcome.try_recv();
    assert!(
        matches!(outcome, Ok(Outcome::AlreadyRan)),
        "{later} ms later: {outcome:?}"
    );
}

#[test]
fn s25_a_dead_connection_that_no_quorum_needed_is_replaced_for_a_marker() {
    for later in [500, 1_500, 2_400, 3_500] {
        assert_is_skipped(later, |sim| forget_connections(sim, 2));
    }
}

#[test]
fn s25_a_connection_that_dies_after_slow_replies_is_replaced_for_a_marker() {
    assert_is_skipped(2_000, |sim| {
        sim.world.delay(0, 2, ms(175));
        sim.run_until(SETTLED + 2_000);
        forget_connections(sim, 2);
        sim.world.delay(0, 2, ms(0));
    });
}

#[test]
fn s25_the_last_copy_is_found_on_a_master_whose_replies_take_over_a_second() {
    for (each_way, later) in [(510, 4_000), (600, 5_000), (750, 6_000), (750, 6_700)] {
        assert_is_skipped(later, |sim| sim.world.delay(0, 2, ms(each_way)));
    }
}

#[test]
fn s25_unlock_removes_the_copy_behind_a_dead_connection() {
    let mut sim = simulation();
    let world = sim.world.clone();
    let mut outcome = sim.start(0, async move |redlock| {
        let request = || request_job((&world, redlock, 0), Wait::No);
        assert!(matches!(request().await, Ok(Outcome::Ran(()))));
        let marker = redlock.markers("jobs").await.unwrap().pop().unwrap();
        sleep(ms(2_000)).await;
        let name = String::from_utf8_lossy(&marker.resource);
        world.jobs.borrow_mut().unlock(&name);
        assert_eq!(redlock.unlock(&marker).await.unwrap(), 1);
        sleep(ms(5_000)).await;
        request().await.unwrap()
    });
    sim.run_until(2_000);
    forget_connections(&sim, 2);
    sim.run_until(12_000);
    assert!(matches!(outcome.try_recv(), Ok(Outcome::Ran(()))));
}

#[test]
fn s25_a_new_process_finds_the_last_copy_on_a_distant_or_stalled_master() {
    for until_success in [false, true] {
        for (delay, stall) in [(15, 0), (50, 0), (0, 100), (0, 800)] {
            let (world, mut scheduler) = Scheduler::of(two_clients(3), false);
            let jobs = vec![job(0, until_success)];
            start(&mut scheduler, 0, jobs.clone(), ms(0));
            scheduler.run_for(ms(2_000)).unwrap();
            world.restart(0..2);
            world.delay(1, 2, ms(delay));
            scheduler.run_for(ms(2_000)).unwrap();
            world.set_health(2, Health::Stalled);
            start(&mut scheduler, 1, jobs, ms(0));
            scheduler.run_for(ms(stall)).unwrap();
            world.set_health(2, Health::Up);
            scheduler.run_for(ms(2_000)).unwrap();
            assert_eq!(world.served.get(), 2);
            assert_eq!(world.coverage.borrow().count("a run was skipped"), 1);
        }
    }
}
