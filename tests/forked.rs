//! Workers that are forked after their coordinator was built, as servers with worker
//! processes do it: they have a copy of all that was in the process (S4), the locks of their
//! parent included (S17).
//!
//! The tests run on the main thread: a process should be forked that has no other.
//!
//! They run only on Linux. On macOS, a forked child may abort when it parks a thread.

use std::collections::HashSet;
use std::fs;
use std::future::IntoFuture;
use std::io::{PipeWriter, Read, Write, pipe};
use std::os::unix::net::UnixStream;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::exit;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use fork::{Fork, fork, waitpid};
use futures::FutureExt;
use libtest_mimic::{Arguments, Trial};
use metrics::with_local_recorder;
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use redquorum::{DetachError, ExtendError, Guard, LockError, Redlock, blocking};
use redquorum_test_support as support;
use support::fleet::Fleet;
use support::runtime::current_thread;
use support::wait::{LIMIT, LONG_TTL, eventually, finished};
use tokio::runtime::Runtime;

/// How many locks each worker takes alone.
const ALONE: usize = 8;

fn main() {
    let mut arguments = Arguments::from_args();
    arguments.test_threads = Some(1);
    let trials = [
        Trial::test("s04_forked_workers_share_no_token", || {
            workers_share_no_token("single-threaded", current_thread);
            workers_share_no_token("multi-threaded", multi_threaded);
            Ok(())
        }),
        Trial::test("a_worker_waits_for_no_thread_of_its_parent", || {
            workers_are_forked_beside_a_busy_thread();
            Ok(())
        }),
        // These come last, because they start the library's thread in this process.
        Trial::test("a_worker_reports_only_its_own_locks", || {
            a_worker_has_its_own_metrics();
            Ok(())
        }),
        Trial::test("s17_a_worker_leaves_the_lock_of_its_parent", || {
            a_worker_drops_its_copies();
            Ok(())
        }),
        Trial::test("s17_a_worker_leaves_the_release_of_its_parent", || {
            a_worker_drops_a_pending_release();
            Ok(())
        }),
    ];
    let trials = trials.map(|trial| trial.with_ignored_flag(!cfg!(target_os = "linux")));
    libtest_mimic::run(&arguments, trials.into()).exit();
}

fn multi_threaded() -> Runtime {
    Runtime::new().unwrap()
}

fn workers_share_no_token(name: &str, runtime: fn() -> Runtime) {
    let fleet = current_thread().block_on(Fleet::start(3));
    let redlock = fleet.cold_client();
    let (first_end, second_end) = UnixStream::pair().unwrap();
    for end in [&first_end, &second_end] {
        end.set_read_timeout(Some(LIMIT)).unwrap();
    }
    let (mut told, tell) = pipe().unwrap();
    let worker = |name: &'static str| Worker {
        name,
        redlock: &redlock,
        runtime,
        tell: tell.try_clone().unwrap(),
    };
    let first = worker("first");
    let second = worker("second");
    let workers = [
        in_a_fork(|| first.holds(&first_end)),
        in_a_fork(|| second.waits(&second_end)),
    ];
    drop((first, second, tell));

    // It ends when both workers have.
    let mut tokens = String::new();
    told.read_to_string(&mut tokens).unwrap();
    let statuses = workers.map(|worker| waitpid(worker).unwrap());
    let different: HashSet<&str> = tokens.lines().collect();
    assert_eq!(different.len(), tokens.lines().count(), "{name}: {tokens}");
    assert_eq!(statuses, [0, 0], "{name}: a worker failed");
    assert_eq!(different.len(), 2 * (ALONE + 1), "{name}: {tokens}");
}

fn a_worker_drops_its_copies() {
    let fleet = current_thread().block_on(Fleet::start(3));
    let runtime = current_thread();
    let redlock = runtime.block_on(fleet.client());
    let request = redlock.lock("parent").ttl(LONG_TTL);
    let mut copied = Some((runtime.block_on(fleet.hold(request)), runtime));
    let worker = in_a_fork(|| {
        let is_valid = copied.as_ref().is_some_and(|(lock, _)| lock.is_valid());
        assert!(!is_valid, "the lock is the parent's");
        let (lock, runtime) = copied.take().unwrap();
        assert!(lock.loss().is_some() && lock.lost_token().is_cancelled());
        assert!(lock.lost().now_or_never().is_some());
        let lease = lock.lease();
        assert!(!lease.is_valid() && lease.loss().is_some());
        let recorder = DebuggingRecorder::new();
        let extended = with_local_recorder(&recorder, || lock.extend(LONG_TTL).now_or_never());
        assert!(matches!(extended, Some(Err(ExtendError::Lost { .. }))));
        let counted = recorder.snapshotter().snapshot().into_vec();
        assert!(counted.is_empty(), "the parent's lock was counted as lost");
        // This drops the guard.
        let detached = lock.detach(LONG_TTL).now_or_never();
        assert!(matches!(detached, Some(Err(DetachError::Lost { .. }))));
        drop(runtime);
        current_thread().block_on(async {
            drop(redlock.lock("worker").await.unwrap());
            finished(redlock.settled()).await;
        });
    });
    assert_eq!(waitpid(worker).unwrap(), 0, "the worker failed");
    let (lock, _runtime) = copied.expect("the parent has its own");
    let values = current_thread().block_on(fleet.get("parent"));
    let token = Some(lock.token().as_bytes());
    let held = values.iter().filter(|value| value.as_deref() == token);
    assert_eq!(held.count(), 3, "{values:?}");
}

/// To go on with the release, the worker would have to start the library's thread.
fn a_worker_drops_a_pending_release() {
    let runtime = current_thread();
    let mut fleet = runtime.block_on(Fleet::start(1));
    let redlock = fleet.cold_client();
    let lock = runtime.block_on(fleet.hold(redlock.lock("parent").ttl(LONG_TTL)));
    fleet[0].stop();
    let mut release = Box::pin(lock.release());
    let early = runtime.block_on(async { (&mut release).now_or_never() });
    assert!(early.is_none());
    let mut copied = Some(release);
    let worker = in_a_fork(|| {
        drop(copied.take());
        let threads = fs::read_dir("/proc/self/task").unwrap().count();
        assert_eq!(threads, 1);
    });
    assert_eq!(waitpid(worker).unwrap(), 0, "the worker failed");
    fleet[0].cont();
    drop(copied);
    runtime.block_on(fleet.wait_until_no_keys(LIMIT)).unwrap();
}

/// The thread spends much of its time under the library's mutexes, which a fork copies as locked.
fn workers_are_forked_beside_a_busy_thread() {
    let fleet = current_thread().block_on(Fleet::start(1));
    let redlock = fleet.cold_client();
    let is_done = AtomicBool::new(false);
    let work = || {
        thread::spawn(|| {
            thread::sleep(LIMIT);
            exit(2);
        });
        let lock = blocking::block_on(redlock.lock("a").into_future()).unwrap();
        blocking::block_on(lock.release()).unwrap();
    };
    let failure = thread::scope(|scope| {
        let (start, started) = mpsc::channel();
        let redlock = &redlock;
        let is_done = &is_done;
        scope.spawn(move || {
            // A thread that is just starting holds locks of the standard library.
            blocking::block_on(async { tokio::spawn(async {}).await.unwrap() });
            start.send(()).unwrap();
            while !is_done.load(Ordering::Relaxed) {
                blocking::block_on(redlock.settled());
                assert!(redlock.shutting_down().now_or_never().is_none());
            }
        });
        started.recv().unwrap();
        let mut statuses = (0..50).map(|_| waitpid(in_a_fork(work)).unwrap());
        let failure = statuses.find(|status| *status != 0);
        is_done.store(true, Ordering::Relaxed);
        failure
    });
    assert_eq!(failure, None, "a worker hung or failed");
}

/// Nobody looks at the worker's guard, so only a thread of its own can find that it has expired.
fn a_worker_has_its_own_metrics() {
    let runtime = current_thread();
    let fleet = runtime.block_on(Fleet::start(1));
    let redlock = fleet.cold_client();
    let _parents = runtime.block_on(fleet.hold(redlock.lock("parent").ttl(LONG_TTL)));
    let worker = in_a_fork(|| {
        let recorder = DebuggingRecorder::new();
        let snapshotter = recorder.snapshotter();
        recorder.install().unwrap();
        current_thread().block_on(async {
            let request = redlock.lock("worker").ttl(Duration::from_secs(1));
            let _unwatched = request.await.unwrap();
            eventually("the expiry is counted", async || {
                let mut expiries = 0;
                for (key, _, _, value) in snapshotter.snapshot().into_vec() {
                    let is_age = key.key().name() == "redquorum_oldest_lock_age_seconds";
                    let is_expiry = key.key().labels().any(|label| label.value() == "expired");
                    match value {
                        DebugValue::Gauge(age) if is_age => assert!(age.0 < 1.0),
                        DebugValue::Histogram(holds) if is_expiry => expiries += holds.len(),
                        _ => {}
                    }
                }
                expiries > 0
            })
            .await;
        });
    });
    assert_eq!(waitpid(worker).unwrap(), 0, "the worker failed");
}

/// Runs this in a child process, which ends with it; gives the child's number.
fn in_a_fork(work: impl FnOnce()) -> i32 {
    match fork().unwrap() {
        Fork::Parent(child) => child,
        // The masters are the parent's: nothing of it is dropped here.
        Fork::Child => exit(match catch_unwind(AssertUnwindSafe(work)) {
            Ok(()) => 0,
            Err(_) => 1,
        }),
    }
}

struct Worker<'a> {
    name: &'static str,
    redlock: &'a Redlock,
    runtime: fn() -> Runtime,
    tell: PipeWriter,
}

impl Worker<'_> {
    /// Has the lock until the other one was refused.
    fn holds(&self, mut other: &UnixStream) {
        let runtime = self.begin();
        let lock = self.take(&runtime, "both");
        other.write_all(b"t").unwrap();
        other.read_exact(&mut [0]).unwrap();
        // It would not be held any more if the other one had deleted it.
        runtime.block_on(lock.release()).unwrap();
    }

    /// Asks while the other one has the lock, and then waits for it.
    fn waits(&self, mut other: &UnixStream) {
        let runtime = self.begin();
        other.read_exact(&mut [0]).unwrap();
        let refused = runtime.block_on(self.redlock.lock("both").try_once());
        assert!(matches!(refused, Err(LockError::Taken { .. })));
        runtime.block_on(self.redlock.settled());
        let still = runtime.block_on(self.redlock.lock("both").try_once());
        assert!(matches!(still, Err(LockError::Taken { .. })));
        other.write_all(b"r").unwrap();
        let lock = self.take(&runtime, "both");
        runtime.block_on(lock.release()).unwrap();
    }

    /// Takes some locks that nobody else wants.
    fn begin(&self) -> Runtime {
        let runtime = (self.runtime)();
        for _ in 0..ALONE {
            let lock = self.take(&runtime, self.name);
            runtime.block_on(lock.release()).unwrap();
        }
        runtime
    }

    fn take(&self, runtime: &Runtime, resource: &str) -> Guard {
        let request = self.redlock.lock(resource).into_future();
        let lock = runtime.block_on(request).unwrap();
        // In one piece: the other one tells too.
        let line = format!("{}\n", lock.token());
        (&self.tell).write_all(line.as_bytes()).unwrap();
        lock
    }
}
