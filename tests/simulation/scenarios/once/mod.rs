//! A job runs once (S25).

mod commit;
mod last_copy;
mod outage;
mod overload;

use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use redquorum::{HoldError, LockError, Outcome, Redlock, Wait};
use tokio::time::sleep;

use super::two_clients;
use crate::engine::clock::{ms, now};
use crate::engine::master::Master;
use crate::engine::scheduler::Scheduler;
use crate::engine::world::World;
use crate::workload::client;
use crate::workload::job::{Failure, Job, Schedule};
use crate::workload::lock_spec::{Kind, LockSpec};
use crate::workload::setting::{Planted, Setting};

fn job(name: usize, until_success: bool) -> Job {
    let name = name.to_string();
    let remember_for = ms(3_600_000);
    Job {
        lock: LockSpec::of("jobs".to_owned(), Kind::Alone, ms(10_000)),
        schedule: Schedule::Named { name, remember_for },
        until_success,
    }
}

/// Requests `job(0, false)`, with a run that does nothing.
async fn request_job(
    caller: (&Rc<World>, &Redlock, usize),
    wait: Wait,
) -> Result<Outcome<()>, Failure> {
    let job = job(0, false);
    job.request(caller, wait, async |_| Ok(())).await
}

/// Starts a process that requests these jobs at once. Each of their runs takes `length`.
fn start(scheduler: &mut Scheduler, client: usize, jobs: Vec<Job>, length: Duration) {
    let world = scheduler.world.clone();
    scheduler.start(client, async move {
        let redlock: Redlock = client::redlock(&world, client);
        let request = async |job: &Job| {
            let section = async |_| {
                sleep(length).await;
                Ok(())
            };
            let outcome = job.request((&world, &redlock, client), Wait::Forever, section);
            let (Outcome::Ran(()) | Outcome::AlreadyRan) = outcome.await.unwrap();
            world.served.update(|count| count + 1);
        };
        join_all(jobs.iter().map(request)).await;
        pending().await
    });
}

/// A client dies with its marker pending, and another requests the job. Returns the first promise
/// that is broken.
pub(crate) fn after_a_half_written_marker(planted: Planted) -> Result<(), String> {
    let setting = Setting {
        planted,
        ..two_clients(3)
    };
    let (world, mut scheduler) = Scheduler::of(setting, false);
    let job = job(0, false);
    start(&mut scheduler, 0, vec![job.clone()], ms(0));
    let marker = job.markers(0, now()).remove(0).name;
    while world
        .quorum(|master| master.token(&marker).is_some())
        .is_none()
    {
        scheduler.step()?;
    }
    scheduler.kill(0);
    world.exited(0);
    let shared = world.clone();
    scheduler.start(1, async move {
        let redlock = client::redlock(&shared, 1);
        let request = job.request((&shared, &redlock, 1), ms(12_000).into(), async |_| Ok(()));
        match request.await {
            Err(Failure::Hold(HoldError::Lock(error)))
                if matches!(error.cause(), LockError::HalfWritten { .. }) => {}
            other => shared.breaks(format!("the job is not blocked: {other:?}")),
        }
    });
    while !scheduler.has_exited(1) {
        scheduler.step()?;
    }
    Ok(())
}

fn has_commit(master: &Master, marker: &str) -> bool {
    let value = master.token(marker);
    value.is_some_and(|value| value.ends_with("-kept"))
}

/// A job of its own, which must run.
fn run_job(redlock: &Redlock, number: usize, wait: Wait) -> impl Future<Output = ()> + use<> {
    let request = redlock.lock(format!("burst:{number}")).wait(wait);
    let running = request
        .once("run", ms(60_000))
        .run(async |_run| Ok::<_, HoldError>(()));
    running.map(|outcome| assert_eq!(outcome.unwrap(), Outcome::Ran(())))
}
