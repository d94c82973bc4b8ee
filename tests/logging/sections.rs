//! No section ends silently, and one that its runtime drops fails the drain.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use redquorum::{HoldError, LeaseHandle, Redlock, blocking};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Semaphore;
use tokio::task::LocalSet;
use tokio::time::{sleep, timeout};

use crate::collector::Log;
use crate::helpers::*;
use crate::outage::assert_lines;
use crate::support::fleet::Fleet;
use crate::support::kind::{DAY, Kind};
use crate::support::runtime::current_thread;
use crate::support::wait::{LIMIT, eventually, finished};

/// No runtime polls a blocking section, so none can drop it.
fn kinds() -> impl Iterator<Item = Kind> {
    Kind::all_but(&[Kind::Blocking]).filter(|kind| !kind.has_guard())
}

fn runtimes() -> [Runtime; 2] {
    let builders = [Builder::new_current_thread(), Builder::new_multi_thread()];
    builders.map(|mut builder| builder.enable_all().build().unwrap())
}

#[track_caller]
fn assert_abandoned(redlock: &Redlock, name: &str, count: usize) {
    let error = blocking::block_on(redlock.drain(LIMIT)).expect_err(name);
    assert_eq!((error.abandoned, error.stopped), (count, 0), "{name}");
    assert!(error.is_released, "{name}");
    assert!(error.to_string().ends_with("before the server stops)"));
    let lines = Log::of_process().lines_with(name);
    let is_report = |line: &&String| line.contains("ERROR") && line.contains("a runtime ended");
    assert_eq!(lines.iter().filter(is_report).count(), count, "{lines:?}");
    blocking::block_on(redlock.drain(LIMIT)).unwrap();
}

#[test]
fn sections_that_a_runtime_drops_are_logged_and_fail_the_drain() {
    Log::of_process();
    let main = Runtime::new().unwrap();
    let fleet = main.block_on(Fleet::start(3));
    for (kind, count) in kinds().zip([1, 64, 2].into_iter().cycle()) {
        for worker in runtimes() {
            let name = format!("{kind:?} on {:?}", worker.handle().runtime_flavor());
            let redlock = main.block_on(fleet.client());
            let start = |number| {
                kind.call(&redlock, &format!("{name} {number}"))
                    .acquire(LIMIT)
            };
            let _sections: Vec<_> = (0..count)
                .map(|number| worker.block_on(start(number)).unwrap())
                .collect();
            drop(worker);
            assert_abandoned(&redlock, &name, count);
        }
    }
}

/// This is how a worker of actix-web ends.
#[test]
fn so_do_the_sections_of_a_local_set() {
    Log::of_process();
    let main = Runtime::new().unwrap();
    let fleet = main.block_on(Fleet::start(1));
    let redlock = main.block_on(fleet.client());
    let started = Arc::new(Semaphore::new(0));
    let signal = started.clone();
    let section = move |_: LeaseHandle| {
        signal.add_permits(1);
        pending::<()>()
    };
    let tasks = LocalSet::new();
    tasks.spawn_local(redlock.lock("local a").shared().hold(section.clone()));
    tasks.spawn_local(
        redlock
            .lock("local b")
            .one_of(2)
            .finish_on_loss()
            .hold(section.clone()),
    );
    tasks.spawn_local(
        redlock
            .lock_all(["local c", "local d"])
            .hold(section.clone()),
    );
    let election = redlock.election("local e");
    tasks.spawn_local(async move { election.lead(section).await });
    let [worker, _] = runtimes();
    tasks
        .block_on(&worker, finished(started.acquire_many(4)))
        .unwrap()
        .forget();
    drop((tasks, worker));
    assert_abandoned(&redlock, "local ", 4);
}

#[track_caller]
fn assert_one_line(log: &Log, words: &str) {
    let lines = log.lines();
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(
        lines[0].contains(words) && lines[0].contains(KEY),
        "{lines:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_section_that_its_caller_cancels_is_only_logged() {
    for is_aborted in [false, true] {
        let (log, _logging) = Log::of_thread();
        let redlock = redlock(&masters::<3>());
        let section = redlock.lock(KEY).hold(|_| pending::<()>());
        if is_aborted {
            let task = tokio::spawn(section);
            sleep(ms(100)).await;
            task.abort();
        } else {
            timeout(ms(100), section).await.unwrap_err();
        }
        redlock.drain(LIMIT).await.unwrap();
        assert_one_line(&log, "a caller dropped its section");
    }
}

#[tokio::test(start_paused = true)]
async fn a_section_that_a_shutdown_stops_is_logged() {
    for kind in kinds() {
        let (log, _logging) = Log::of_thread();
        let redlock = redlock(&masters::<3>());
        let _section = kind.call(&redlock, KEY).acquire(LIMIT).await.unwrap();
        redlock.shutdown(LIMIT).await.unwrap();
        assert_one_line(&log, "a shutdown stopped a section");
    }
}

#[tokio::test(start_paused = true)]
async fn a_section_that_panics_is_logged_by_name() {
    let (log, _logging) = Log::of_thread();
    let redlock = redlock(&masters::<3>());
    let section = redlock.lock(KEY).hold(async |_| panic!("on purpose"));
    assert!(tokio::spawn(section).await.unwrap_err().is_panic());
    redlock.drain(LIMIT).await.unwrap();
    assert_one_line(&log, "a panic stopped a section");
}

/// Runs two spawned sections of one second, whose callers wait for this long.
async fn spawned(fails: bool, patience: Duration) -> Vec<String> {
    let (log, _logging) = Log::of_thread();
    let redlock = redlock(&masters::<3>());
    let work = move || async move {
        sleep(ms(1000)).await;
        if fails {
            Err(HoldError::Shutdown)
        } else {
            Ok(())
        }
    };
    let several = redlock.lock_all([KEY]).run_spawned(move |_| work());
    let once = redlock
        .lock("job")
        .once("run", DAY)
        .run_spawned(move |_| work());
    let ended = timeout(patience, async { tokio::join!(several, once) }).await;
    assert_eq!(ended.is_ok(), patience > ms(1000));
    redlock.drain(LIMIT).await.unwrap();
    log.lines()
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_spawned_section_is_logged_only_if_its_caller_has_gone() {
    assert_eq!(spawned(true, LIMIT).await, [""; 0]);
    assert_eq!(spawned(false, ms(100)).await, [""; 0]);
    let lines = spawned(true, ms(100)).await.join("\n");
    assert_eq!(lines.matches("failed after its caller had gone").count(), 1);
    assert_contains!(lines, "so far, 2 sections failed after");
    assert_contains!(lines, KEY, "job");
}

/// The thread-locals of tokio and of the subscriber may be gone before the runtime is.
#[test]
fn a_thread_local_runtime_reports_its_sections_when_its_thread_ends() {
    thread_local!(static WORKER: Runtime = current_thread());

    let log = Log::of_process();
    let main = Runtime::new().unwrap();
    let fleet = main.block_on(Fleet::start(1));
    let redlock = main.block_on(fleet.client());
    let call = Kind::RunSpawned.call(&redlock, "ending thread");
    let thread = std::thread::spawn(|| {
        let section = WORKER.with(|worker| worker.block_on(call.acquire(LIMIT)));
        tracing::info!("the subscriber now has its buffer");
        section.unwrap()
    });
    let _section = thread.join().unwrap();
    assert_eq!(
        main.block_on(redlock.drain(LIMIT)).unwrap_err().abandoned,
        1
    );
    let is_logged = async || {
        log.lines_with("ending thread")
            .concat()
            .contains("a runtime ended")
    };
    main.block_on(eventually("it is logged", is_logged));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_or_drain_logs_what_was_only_counted() {
    for drains in [false, true] {
        let (log, _logging) = Log::of_thread();
        let redlock = redlock(&masters::<1>());
        for _ in 0..64 {
            let section = redlock.lock(KEY).hold(|_| pending::<()>());
            timeout(ms(10), section).await.unwrap_err();
        }
        if drains {
            redlock.drain(ms(1000)).await.unwrap();
        } else {
            redlock.shutdown(ms(1000)).await.unwrap();
        }
        assert_lines(
            &log,
            &[
                "a caller dropped",
                "so far, 64 sections were dropped by their callers",
            ],
        );
    }
}
