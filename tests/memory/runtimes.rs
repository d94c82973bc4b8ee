//! Futures that nobody polls, paused time, no runtime or several at once, and threads that end.

use std::cell::RefCell;
use std::future::Future;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::FutureExt;
use redquorum::{Guard, LockError, MemoryMaster, Redlock, Wait};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::{Instant, sleep, timeout};

use crate::cancellation::poll_times;
use crate::helpers::*;
use crate::support::process::{self, Process};
use crate::support::runtime::{current_thread, multi_thread};
use crate::support::wait::{LONG_TTL, eventually, finished};

fn runtime() -> Runtime {
    let mut builder = Builder::new_current_thread();
    builder.enable_all().start_paused(true).build().unwrap()
}

/// A lock, the masters, and the runtime that they were made in.
fn held() -> (Runtime, [MemoryMaster; 3], Guard) {
    let runtime = runtime();
    let (masters, lock) = runtime.block_on(async {
        let masters = masters::<3>();
        let lock = redlock(&masters).lock(KEY).await.unwrap();
        (masters, lock)
    });
    (runtime, masters, lock)
}

thread_local! {
    static LAST: RefCell<Option<Guard>> = const { RefCell::new(None) };
}

/// What a thread has used last, it drops first: here what it knows of runtimes.
fn drop_with_its_thread(runtime: Handle, guard: Guard) {
    let thread = std::thread::spawn(move || {
        LAST.set(Some(guard));
        runtime.block_on(async {});
    });
    thread.join().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a child process of the next test"]
async fn thread_that_ends() {
    let Some(key) = process::argument::<String>() else {
        return;
    };
    let masters = masters::<3>();
    let redlock = builder(&masters).ttl(LONG_TTL).build().unwrap();
    let guard = redlock.lock(&key).await.unwrap();
    let before = masters[0].executed();
    let waiting = tokio::spawn(redlock.lock(&key).wait(Wait::Forever).into_future());
    eventually("it waits", async || masters[0].executed() >= before + 6).await;
    drop_with_its_thread(Handle::current(), guard);
    process::answer(&finished(waiting).await.unwrap().unwrap().granted());
}

/// The thread can't enter a runtime any more, and a panic would end the process. This needs a
/// process of its own: once any test has paused time, tokio's clock needs the thread's locals.
#[tokio::test]
async fn s17_a_guard_dropped_at_the_end_of_its_thread_is_handed_on() {
    let mut child = Process::test("runtimes::thread_that_ends", &KEY);
    assert_eq!(child.answer::<usize>().await, 3);
    assert!(child.wait().await.success());
}

/// In-process masters without delay answer at once: what a service's test could
/// rely on (`now_or_never`, `timeout` of zero, a biased `select!`).
#[tokio::test(start_paused = true)]
async fn what_is_answered_at_once_is_ready_at_the_first_look() {
    let redlock = redlock(&masters::<3>());
    let lock = redlock.lock(KEY).into_future().now_or_never();
    assert!(lock.is_some(), "a free lock is had at once");
}

/// A timer that nobody waits for moves no paused clock.
#[tokio::test(start_paused = true)]
async fn paused_time_stands_still_while_nothing_waits_for_it() {
    let masters = masters::<3>();
    // Rounds have timers where answers take their time.
    delay(&masters, &[5; 3]);
    let redlock = redlock(&masters);
    redlock.lock(KEY).await.unwrap().release().await.unwrap();
    let began = Instant::now();
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let other = std::thread::spawn(move || {
        std::thread::sleep(ms(30));
        sender.send(()).unwrap();
    });
    receiver.await.unwrap();
    other.join().unwrap();
    assert_eq!(began.elapsed(), Duration::ZERO);
}

/// Rounds end at their limit, in whichever runtime, whatever the others do.
#[test]
fn rounds_end_at_their_limit_in_all_runtimes_at_once() {
    let masters = masters::<3>();
    let redlock = builder(&masters).master_timeout(ms(30)).build().unwrap();
    let one = |number: u64| {
        for turn in 0..2 {
            let runtime = match number % 2 {
                0 => current_thread(),
                _ => multi_thread(),
            };
            runtime.block_on(async {
                let mut tasks = tokio::task::JoinSet::new();
                for task in 0..20_u64 {
                    let redlock = redlock.clone();
                    tasks.spawn(async move {
                        for round in 0..10_u64 {
                            let key = format!("{number} {turn} {task} {round}");
                            let began = std::time::Instant::now();
                            let request = redlock.lock(key);
                            if (task + round) % 3 == 0 {
                                let patience = ms(round);
                                let _ = timeout(patience, request.try_once()).await;
                            } else {
                                request.try_once().await.unwrap_err();
                                assert!(began.elapsed() >= ms(30));
                            }
                        }
                    });
                }
                finished(tasks.join_all()).await;
            });
        }
    };
    // No command is ever answered, so only its own timer ends a round.
    masters
        .iter()
        .for_each(|master| master.lose_requests(usize::MAX));
    std::thread::scope(|scope| {
        for number in 0..4 {
            let one = &one;
            scope.spawn(move || one(number));
        }
    });
}

#[test]
fn a_guard_can_be_asked_outside_of_its_runtime() {
    let runtime = runtime();
    let lock = runtime.block_on(async {
        let masters = masters::<3>();
        delay(&masters, &[0, 0, 1000]);
        let redlock = builder(&masters).ttl(LONG_TTL).build().unwrap();
        let lock = redlock.lock(KEY).await.unwrap();
        sleep(ms(1000)).await;
        lock
    });
    assert_eq!(lock.granted(), 2, "the third grant is on its way back");
    assert!(lock.is_valid());
    assert!(lock.ensure(LONG_TTL / 2).is_ok());
}

#[test]
fn s17_a_guard_of_one_runtime_can_be_released_in_another() {
    let (first, masters, lock) = held();
    let second = runtime();
    assert_eq!(second.block_on(lock.release()).unwrap().removed, 3);
    assert_no_keys(&masters);
    drop(first);
}

/// Polls a future once, outside of any runtime.
fn poll<F: Future + Unpin>(future: &mut F) -> Poll<F::Output> {
    std::pin::Pin::new(future).poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn outside_of_a_runtime_there_is_an_error_and_no_panic() {
    let (masters, memory) = masters_and_client::<3>();
    let urls = ["redis://127.0.0.1:1", "redis://127.0.0.1:2"];
    let redis = Redlock::builder().masters(urls).build().unwrap();
    for redlock in [memory, redis] {
        let mut request = redlock.lock(KEY).into_future();
        let Poll::Ready(Err(LockError::NoRuntime)) = poll(&mut request) else {
            panic!("there is no runtime");
        };
    }
    assert_eq!(executed(&masters), [0; 3], "nothing was sent");
}

#[tokio::test(start_paused = true)]
async fn s17_a_guard_dropped_by_a_plain_thread_is_released() {
    let masters = masters::<3>();
    let lock = redlock(&masters).lock(KEY).await.unwrap();
    std::thread::spawn(move || drop(lock)).join().unwrap();
    sleep(ms(100)).await;
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn s17_a_request_dropped_by_a_plain_thread_is_released() {
    let masters = masters::<3>();
    masters[1].stall();
    masters[2].stall();
    let mut request = redlock(&masters).lock(KEY).into_future();
    let first = request
        .as_mut()
        .poll(&mut Context::from_waker(Waker::noop()));
    assert!(first.is_pending());
    assert_eq!(masters[0].keys().len(), 1);
    std::thread::spawn(move || drop(request)).join().unwrap();
    heal(&masters).await;
    assert_no_keys(&masters);
}

#[test]
fn s17_a_guard_dropped_outside_of_its_runtime_is_released() {
    let (runtime, masters, lock) = held();
    masters[0].delay(ms(5));
    drop(lock);
    runtime.block_on(async {
        sleep(ms(100)).await;
        assert_no_keys(&masters);
    });
}

#[test]
fn s17_a_guard_dropped_after_its_runtime_has_ended_does_not_panic() {
    let healthy = |_: &MemoryMaster| {};
    let slow = |master: &MemoryMaster| master.delay(ms(5));
    let ways: [fn(&MemoryMaster); 4] = [healthy, slow, MemoryMaster::stall, MemoryMaster::cut_off];
    for way in ways {
        let (runtime, masters, lock) = held();
        masters.iter().for_each(way);
        drop(runtime);
        drop(lock);
    }
}

#[test]
fn s17_a_request_dropped_after_its_runtime_has_ended_does_not_panic() {
    for way in [MemoryMaster::stall, |master: &MemoryMaster| {
        master.delay(ms(5));
    }] {
        let runtime = runtime();
        let request = runtime.block_on(async {
            let masters = masters::<3>();
            masters.iter().for_each(way);
            let mut request = redlock(&masters).lock(KEY).into_future();
            let first = poll_times(1, false, request.as_mut()).await;
            assert!(first.is_none());
            vec![request]
        });
        drop(runtime);
        drop(request);
    }
}

/// With paused time, the caller's runtime also runs the background work.
#[test]
fn s17_a_lost_release_is_retried_though_its_runtime_ends() {
    let (runtime, masters, lock) = held();
    masters[0].lose_requests(1);
    runtime.block_on(async { drop(lock) });
    assert!(masters[0].get(KEY).is_some());
    drop(runtime);
    assert_no_keys(&masters);
}

#[test]
fn building_needs_neither_masters_nor_a_runtime() {
    let urls = [
        "redis://127.0.0.1:1",
        "redis://192.0.2.1",
        "redis://[::1]:1",
    ];
    let redlock = Redlock::builder().masters(urls).build().unwrap();
    drop(redlock.clone());
    assert_eq!(redlock.addresses().count(), 3);
}
