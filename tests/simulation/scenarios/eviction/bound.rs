//! The ledger takes at most about a quarter of a master's memory, so markers can't push out the
//! cache of the application that shares the master (S29).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use redquorum::{Fault, HoldError, LockError, Outcome, Redlock, Risk};
use tokio::sync::oneshot::Receiver;

use crate::engine::clock::{ms, now};
use crate::engine::harness::{BEGIN, Simulation, setting};
use crate::engine::server::Policy;
use crate::workload::setting::Setting;

const SMALL: usize = 64 << 10;
const LARGE: usize = 16 * SMALL;

/// The copies of so many markers would take more than all of a small master.
const JOBS: usize = 200;

/// Longer than all jobs take.
const REMEMBER_FOR: Duration = ms(15_000);

/// Masters that an application keeps full.
struct Caches {
    sim: Simulation,
    jobs: Jobs,
    /// Each task is a new process.
    next_client: usize,
}

impl Caches {
    /// The first `small` masters are small.
    fn new(masters: usize, small: usize, policy: Policy, until_success: bool) -> Self {
        Self::of(
            Setting {
                policy,
                ..setting(masters)
            },
            small,
            until_success,
        )
    }

    fn of(setting: Setting, small: usize, until_success: bool) -> Self {
        let (masters, policy) = (setting.masters, setting.policy);
        let sim = Simulation::new(Setting {
            clients: 5,
            has_two_sets: true,
            max_memory: Some(LARGE),
            has_application: true,
            ..setting
        });
        for master in &sim.world.masters[..small] {
            master.server().options.max_memory = Some(SMALL);
        }
        let case = format!("{small} of {masters}, {policy:?}, until success: {until_success}");
        let jobs = Jobs {
            case,
            until_success,
            runs: Rc::default(),
        };
        Self {
            sim,
            jobs,
            next_client: 0,
        }
    }

    fn start<T: 'static>(
        &mut self,
        task: impl AsyncFnOnce(&Redlock, Jobs) -> T + 'static,
    ) -> Receiver<T> {
        let (client, jobs) = (self.next_client, self.jobs.clone());
        self.next_client += 1;
        self.sim
            .start(client, async |redlock| task(redlock, jobs).await)
    }

    fn run<T: 'static>(&mut self, task: impl AsyncFnOnce(&Redlock, Jobs) -> T + 'static) -> T {
        let mut result = self.start(task);
        let limit = now() + REMEMBER_FOR;
        while result.is_empty() && now() < limit {
            self.step();
        }
        result.try_recv().expect(&self.jobs.case)
    }

    /// Markers are evicted meanwhile, unless they have expired.
    fn pass(&mut self, time: Duration) {
        let end = now() + time;
        while now() < end {
            self.step();
        }
    }

    /// The application itself fails the run if one of its writes is refused.
    fn step(&mut self) {
        let case = &self.jobs.case;
        self.sim.scheduler.step().expect(case);
        for master in &self.sim.world.masters {
            let server = master.server();
            let limit = server.options.max_memory.unwrap();
            let (ledger, cached) = (server.store.ledger_bytes(), server.cached_bytes());
            let index = master.index;
            assert!(
                ledger < limit / 4 * 3 / 2 && cached > limit / 3,
                "{case}: of {limit} bytes on m{index}, the ledger has {ledger} and the cache {cached}"
            );
        }
    }
}

/// Distinct jobs, by number.
#[derive(Clone)]
struct Jobs {
    case: String,
    until_success: bool,
    runs: Rc<RefCell<BTreeMap<usize, usize>>>,
}

impl Jobs {
    async fn request(&self, redlock: &Redlock, number: usize) -> Result<Outcome<()>, HoldError> {
        let lock = redlock.lock(format!("order:{number}"));
        let mut job = lock.once("mail", REMEMBER_FOR);
        if self.until_success {
            job = job.until_success();
        }
        let section = async |_| {
            *self.runs.borrow_mut().entry(number).or_default() += 1;
            Ok(())
        };
        job.run(section).await
    }

    /// Returns the first job that is refused, which must be for the ledger and at once.
    async fn run_until_refused(&self, redlock: &Redlock, numbers: Range<usize>) -> Option<usize> {
        for number in numbers {
            let asked = now();
            match self.request(redlock, number).await {
                Ok(outcome) => assert_eq!(outcome, Outcome::Ran(()), "{}", self.case),
                Err(HoldError::Lock(error)) if is_for_the_ledger(&error) => {
                    assert!(now() - asked < ms(100), "{}", self.case);
                    return Some(number);
                }
                Err(other) => panic!("{}: job {number}: {other}", self.case),
            }
        }
        None
    }

    async fn assert_remembered(&self, redlock: &Redlock, numbers: Range<usize>) {
        for number in numbers {
            let outcome = self.request(redlock, number).await.expect(&self.case);
            assert_eq!(outcome, Outcome::AlreadyRan, "{}: job {number}", self.case);
        }
    }

    /// These have run once, and no other has started.
    fn assert_ran_once(&self, numbers: Range<usize>) {
        let once = BTreeMap::from_iter(numbers.map(|number| (number, 1)));
        assert_eq!(*self.runs.borrow(), once, "{}", self.case);
    }
}

fn is_for_the_ledger(error: &LockError) -> bool {
    let masters = error.report().map_or(&[][..], |report| report.masters());
    let names_it = masters.iter().any(|master| {
        matches!(&master.fault, Some(Fault::Unsafe { risk: Risk::Eviction, cause, .. }) if cause.contains("ledger"))
    });
    names_it && error.is_permanent()
}

async fn assert_locks_work(redlock: &Redlock) {
    let plain = redlock.lock("plain").try_once().await.unwrap();
    plain.extend(ms(10_000)).await.unwrap();
    plain.release().await.unwrap();
}

fn assert_refused_for_a_while(masters: usize, small: usize, policy: Policy) {
    for until_success in [false, true] {
        let mut caches = Caches::new(masters, small, policy, until_success);
        let case = caches.jobs.case.clone();
        caches.pass(BEGIN);
        let refused =
            caches.run(async |redlock, jobs| jobs.run_until_refused(redlock, 0..JOBS).await);
        let refused = refused.expect(&case);
        let ledger = caches.sim.world.masters[0].server().store.ledger_bytes();
        assert!(ledger > SMALL / 8, "{case}: refused at {ledger} bytes");
        caches.pass(ms(1_000));
        caches.run(async move |redlock, jobs| {
            assert_locks_work(redlock).await;
            jobs.assert_remembered(redlock, 0..refused).await;
        });
        caches.jobs.assert_ran_once(0..refused);
        caches.pass(REMEMBER_FOR);
        // The job that was refused has left nothing that blocks it.
        let next = refused..refused + refused / 2;
        let end = next.end;
        let again = caches.run(async |redlock, jobs| jobs.run_until_refused(redlock, next).await);
        assert_eq!(again, None, "{case}");
        caches.jobs.assert_ran_once(0..end);
    }
}

#[test]
fn s29_new_jobs_are_refused_while_the_ledger_has_a_quarter_of_the_memory() {
    for (masters, small) in [(1, 1), (3, 3), (5, 5), (3, 2), (5, 3)] {
        assert_refused_for_a_while(masters, small, Policy::Volatile);
    }
}

#[test]
fn s29_a_hidden_limit_is_found_by_the_peak_of_used_memory() {
    for masters in [1, 3] {
        assert_refused_for_a_while(masters, masters, Policy::Hidden);
    }
}

/// The small masters lack most markers, and nothing that fills such gaps may pass their bound.
#[test]
fn s29_a_small_minority_keeps_its_cache_and_stops_no_job() {
    for (masters, small) in [(3, 1), (5, 2)] {
        for until_success in [false, true] {
            let mut caches = Caches::new(masters, small, Policy::Volatile, until_success);
            let refused =
                caches.run(async |redlock, jobs| jobs.run_until_refused(redlock, 0..JOBS).await);
            assert_eq!(refused, None, "{}", caches.jobs.case);
            caches.pass(ms(1_000));
            caches.run(async |redlock, jobs| {
                assert_locks_work(redlock).await;
                jobs.assert_remembered(redlock, 0..JOBS).await;
            });
            caches.jobs.assert_ran_once(0..JOBS);
        }
    }
}

#[test]
fn s29_with_the_risk_accepted_all_jobs_run_and_the_cache_stays() {
    for masters in [1, 3] {
        for until_success in [false, true] {
            let setting = Setting {
                policy: Policy::Volatile,
                accepting_eviction: usize::MAX,
                ..setting(masters)
            };
            let mut caches = Caches::of(setting, masters, until_success);
            let refused =
                caches.run(async |redlock, jobs| jobs.run_until_refused(redlock, 0..JOBS).await);
            assert_eq!(refused, None, "{}", caches.jobs.case);
            caches.pass(ms(1_000));
            // The first ones have got copies.
            caches.run(async |redlock, jobs| jobs.assert_remembered(redlock, 0..10).await);
            caches.jobs.assert_ran_once(0..JOBS);
        }
    }
}

#[test]
fn s29_a_job_that_is_running_when_the_ledger_fills_is_recorded() {
    for masters in [1, 3] {
        for until_success in [false, true] {
            let mut caches = Caches::new(masters, masters, Policy::Volatile, until_success);
            let mut slow = caches.start(async move |redlock, jobs| {
                let mut job = redlock
                    .lock(format!("order:{JOBS}"))
                    .once("mail", REMEMBER_FOR);
                if until_success {
                    job = job.until_success();
                }
                let section = async |_| {
                    tokio::time::sleep(ms(8_000)).await;
                    Ok::<_, HoldError>(())
                };
                assert_eq!(job.run(section).await.expect(&jobs.case), Outcome::Ran(()));
            });
            caches.pass(BEGIN);
            let refused =
                caches.run(async |redlock, jobs| jobs.run_until_refused(redlock, 0..JOBS).await);
            assert!(refused.is_some() && slow.is_empty(), "{}", caches.jobs.case);
            caches.pass(ms(9_000));
            slow.try_recv().expect(&caches.jobs.case);
            caches.run(async |redlock, jobs| jobs.assert_remembered(redlock, JOBS..JOBS + 1).await);
        }
    }
}
