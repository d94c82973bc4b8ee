//! Runs a test, and then checks that no lease, task or connection is left of it.
//!
//! The check covers each `Redlock` that the test's own thread builds. It begins when the test's
//! future has ended, and so has dropped all that it owned.

use std::cell::RefCell;
use std::fs;
use std::time::Duration;

use redquorum::{LeakDetector, MemoryMaster};
use tokio::runtime::{Builder, Handle, RuntimeFlavor};
use tokio::time::sleep;

use crate::ms;
use crate::support::fleet::Fleet;
use crate::support::inspect;
use crate::support::server::Server;
use crate::support::wait::{LIMIT, until};

/// A release waits this long for a stalled master. It is much less than the default TTL, so a
/// lease that stays until its deadline is a leak.
const RELEASE_LIMIT: Duration = ms(2_100);

/// The task that reports incidents stays until it has logged their last count, which it does once
/// a minute.
const TASK_LIMIT: Duration = ms(62_000);

thread_local! {
    static MEMORY_MASTERS: RefCell<Vec<MemoryMaster>> = RefCell::default();
}

/// A master that is resumed after the test. Until then, each command that a stalled master has yet
/// to answer is a task.
pub fn memory_master(name: &str) -> MemoryMaster {
    let master = MemoryMaster::new(name);
    MEMORY_MASTERS.with_borrow_mut(|masters| masters.push(master.clone()));
    master
}

/// Runs a test with paused time.
#[track_caller]
pub fn on_virtual_time(test: impl Future<Output = ()>) {
    assert_no_leaks(&leaks_on_virtual_time(test));
}

/// Like [`on_virtual_time`], but returns what is left.
pub fn leaks_on_virtual_time(test: impl Future<Output = ()>) -> Vec<String> {
    let mut builder = Builder::new_current_thread();
    let runtime = builder.enable_all().start_paused(true).build().unwrap();
    let detector = LeakDetector::start();
    runtime.block_on(test);
    runtime.block_on(async {
        sleep(RELEASE_LIMIT).await;
        let mut leaks = state_left(&detector);
        MEMORY_MASTERS.take().iter().for_each(MemoryMaster::resume);
        sleep(TASK_LIMIT).await;
        leaks.extend(tasks_left());
        leaks
    })
}

/// Runs a test on `count` new servers. With a current-thread runtime, clients have only the
/// connections of the library's thread.
#[track_caller]
pub fn on_real_servers(count: usize, flavor: RuntimeFlavor, test: impl AsyncFnOnce(&mut Fleet)) {
    let mut builder = match flavor {
        RuntimeFlavor::CurrentThread => Builder::new_current_thread(),
        _ => Builder::new_multi_thread(),
    };
    let runtime = builder.enable_all().build().unwrap();
    let detector = LeakDetector::start();
    let mut fleet = runtime.block_on(Fleet::start(count));
    runtime.block_on(test(&mut fleet));
    let mut leaks = Vec::new();
    let _ = runtime.block_on(until(LIMIT, async || {
        leaks = state_left(&detector);
        leaks.extend(tasks_left());
        for server in fleet.iter() {
            leaks.extend(connections_left(server).await);
        }
        leaks.is_empty()
    }));
    assert_no_leaks(&leaks);
}

#[track_caller]
fn assert_no_leaks(leaks: &[String]) {
    assert!(leaks.is_empty(), "the test has left {leaks:#?}");
}

fn state_left(detector: &LeakDetector) -> Vec<String> {
    let mut leaks = Vec::new();
    if detector.finds_coordinator() {
        leaks.push("a coordinator".to_owned());
    }
    if detector.finds_links() {
        leaks.push("links".to_owned());
    }
    leaks
}

/// Counts only the tasks of the test's runtime, because all tests share the library's thread.
fn tasks_left() -> Option<String> {
    let tasks = Handle::current().metrics().num_alive_tasks();
    (tasks > 0).then(|| format!("{tasks} tasks"))
}

async fn connections_left(server: &Server) -> Option<String> {
    let mut connection = match inspect::connect(&server.client()).await {
        // The test has killed this server.
        Err(error) if error.is_connection_refusal() => return None,
        connected => connected.unwrap(),
    };
    let mut command = redis::cmd("CLIENT");
    command.arg("LIST");
    let list: String = command.query_async(&mut connection).await.unwrap();
    // One connection is the one that asks.
    let others = list.lines().count() - 1;
    (others > 0).then(|| format!("{others} connections to {}", server.addr()))
}

#[test]
fn a_forgotten_handle_is_found() {
    let leaks = leaks_on_virtual_time(async {
        let guard = crate::client(&crate::memory_masters()).lock("a").await;
        std::mem::forget(guard.unwrap().lease());
    });
    assert_eq!(leaks, ["a coordinator", "links"]);
}

#[test]
fn a_task_that_goes_on_is_found() {
    let leaks = leaks_on_virtual_time(async {
        tokio::spawn(std::future::pending::<()>());
    });
    assert_eq!(leaks, ["1 tasks"]);
}

#[test]
fn an_open_connection_is_found() {
    on_real_servers(1, RuntimeFlavor::CurrentThread, async |fleet| {
        let _connection = fleet[0].connection().await;
        assert!(connections_left(&fleet[0]).await.is_some());
    });
}

/// A test with its own runtime would skip the check, and one with its own servers a part of it.
#[test]
fn no_clause_bypasses_the_harness() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/contract");
    let paths = fs::read_dir(folder)
        .unwrap()
        .map(|file| file.unwrap().path());
    for path in paths.filter(|path| !path.ends_with("harness.rs")) {
        let source = fs::read_to_string(&path).unwrap();
        for bypass in ["tokio::test", "block_on", "Fleet::start"] {
            assert!(
                !source.contains(bypass),
                "{} has `{bypass}`; use `on_virtual_time` or `on_real_servers`",
                path.display()
            );
        }
    }
}
