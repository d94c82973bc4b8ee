//! What the caller's runtimes do, or don't do, costs no lock.

use crate::support;

use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use futures::FutureExt;
use redquorum::blocking::block_on;
use redquorum::{Redlock, Wait};
use support::fleet::Fleet;
use support::inspect;
use support::machine::{self, Watch};
use support::proxy::{Flow, Proxy};
use support::wait::eventually;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

fn current_thread() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

fn multi_thread(threads: usize) -> Runtime {
    let mut builder = Builder::new_multi_thread();
    builder
        .worker_threads(threads)
        .enable_all()
        .build()
        .unwrap()
}

/// Masters, and the runtime that looks after them.
fn masters() -> (Runtime, Fleet) {
    let lasting = multi_thread(1);
    let fleet = lasting.block_on(Fleet::start(3));
    (lasting, fleet)
}

fn redlock(fleet: &Fleet) -> Redlock {
    support::builder().masters(fleet.urls()).build().unwrap()
}

/// Its locks must be extended several times during a test.
fn with_short_ttl(fleet: &Fleet) -> Redlock {
    let builder = support::builder().masters(fleet.urls()).ttl(SECOND);
    support::pin_timeout(builder).build().unwrap()
}

#[test]
fn a_section_that_blocks_its_thread_keeps_its_lock() {
    let (lasting, fleet) = masters();
    let _peace = lasting.block_on(machine::quiet());
    let holds = |name: &'static str, runtime: Runtime| {
        let redlock = with_short_ttl(&fleet);
        thread::spawn(move || {
            let value = runtime.block_on(redlock.lock(name).hold(|lease| async move {
                thread::sleep(3 * SECOND);
                lease.is_valid()
            }));
            assert!(value.expect("the lock is kept"), "{name}");
        })
    };
    let holders = [
        holds("one thread, the caller's", current_thread()),
        holds("one thread", multi_thread(1)),
        holds("two threads", multi_thread(2)),
        holds("four threads", multi_thread(4)),
    ];
    for holder in holders {
        holder.join().unwrap();
    }
}

/// As in a `select!` over `&mut extension`, while its other arm works.
#[test]
fn s12_an_extension_that_is_kept_and_not_polled_stops_no_automatic_one() {
    let (lasting, fleet) = masters();
    let _peace = lasting.block_on(machine::quiet());
    lasting.block_on(async {
        let proxy = Proxy::in_front_of(fleet[0].addr()).await;
        let redlock = support::builder().masters([proxy.url()]).build().unwrap();
        let lock = redlock.lock("a").ttl(SECOND).auto_extend().await.unwrap();
        let mut extension = Box::pin(lock.extend(SECOND));
        proxy.hold_requests();
        assert!((&mut extension).now_or_never().is_none());
        proxy.release_held();
        sleep(3 * SECOND).await;
        assert!(lock.is_valid(), "{:?}", lock.loss());
    });
}

/// The other runtime answers nobody meanwhile, and its connections can't be used.
#[test]
fn s09_a_master_is_given_the_key_back_while_the_section_blocks_its_thread() {
    let (lasting, fleet) = masters();
    let _peace = lasting.block_on(machine::quiet());
    let (taken, is_taken) = mpsc::channel();
    let redlock = with_short_ttl(&fleet);
    let blocks = thread::spawn(move || {
        current_thread().block_on(async {
            let lock = redlock.lock("a").auto_extend().await.unwrap();
            taken.send(()).unwrap();
            thread::sleep(3 * SECOND);
            assert!(lock.is_valid());
            lock.release().await.unwrap();
        });
    });
    is_taken.recv().unwrap();
    lasting.block_on(async {
        eventually("all have it", SECOND, async || {
            fleet.get("a").await.iter().all(Option::is_some)
        })
        .await;
        fleet[2].wipe().await;
        eventually("it is given back", 2 * SECOND, async || {
            fleet[2].get("a").await.is_some()
        })
        .await;
    });
    blocks.join().unwrap();
}

/// What is to be given back waits in the connection of a runtime that is idle, and the release goes another way.
#[test]
fn s07_no_key_is_given_back_after_its_release() {
    let (lasting, fleet) = masters();
    let late = lasting.block_on(Proxy::in_front_of(fleet[1].addr()));
    // So the refusal of the third is known before the second grants it.
    late.replies(Flow::Delay(SECOND / 20));
    let builder = support::builder().masters([fleet[0].url(), late.url(), fleet[2].url()]);
    let redlock = builder.build().unwrap();
    let other = redis::cmd("SET").arg("a").arg("other").to_owned();
    lasting.block_on(inspect::ask::<()>(&fleet[2].url(), &other));

    let idle = current_thread();
    let lock = idle.block_on(redlock.lock("a").ttl(600 * SECOND).into_future());
    // The masters that refused the lock are given the key some 10 ms later.
    thread::sleep(SECOND / 5);
    lasting.block_on(fleet[2].wipe());
    drop(lock.unwrap());
    lasting.block_on(fleet.assert_no_keys(5 * SECOND));
    idle.block_on(async { sleep(SECOND / 5).await });
    lasting.block_on(fleet.assert_no_keys(Duration::ZERO));
}

/// Its runtime sends nothing from then on.
#[test]
fn s17_a_guard_that_is_dropped_at_the_end_of_block_on_frees_the_lock_at_once() {
    let (lasting, fleet) = masters();
    let _peace = lasting.block_on(machine::quiet());
    let (first, next) = (redlock(&fleet), redlock(&fleet));
    let machine = Watch::begin();
    let idle = current_thread();
    idle.block_on(async { drop(first.lock("a").ttl(60 * SECOND).await.unwrap()) });
    let dropped = Instant::now();
    let lock = lasting.block_on(next.lock("a").wait(5 * SECOND).into_future());
    machine.assert_within(SECOND / 5, dropped.elapsed());
    drop(lock.unwrap());
}

#[test]
fn a_runtime_that_is_idle_stops_no_other() {
    let (_lasting, fleet) = masters();
    let redlock = redlock(&fleet);
    let idle = current_thread();
    let held = idle.block_on(redlock.lock("a").into_future()).unwrap();
    for _ in 0..3 {
        current_thread().block_on(async {
            let lock = redlock.lock("b").try_once().await.unwrap();
            lock.release().await.unwrap();
        });
    }
    idle.block_on(held.release()).unwrap();
}

/// The first in the queue of a process has its turn, and never polls.
#[test]
fn a_request_that_is_kept_and_not_polled_keeps_nobody_waiting_for_long() {
    let (lasting, fleet) = masters();
    let _peace = lasting.block_on(machine::quiet());
    lasting.block_on(async {
        let redlock = redlock(&fleet);
        let lock = redlock.lock("a").ttl(60 * SECOND).await.unwrap();
        let mut kept = redlock.lock("a").wait(Wait::Forever).into_future();
        assert!(timeout(SECOND / 10, &mut kept).await.is_err());
        let next = tokio::spawn(redlock.lock("a").wait(Wait::Forever).into_future());
        sleep(SECOND / 10).await;
        let released = Instant::now();
        lock.release().await.unwrap();
        let next = timeout(5 * SECOND, next)
            .await
            .expect("it looks for itself");
        let took = released.elapsed();
        assert!(took < 3 * SECOND / 2, "{took:?}");
        next.unwrap().unwrap().release().await.unwrap();
        let kept = timeout(5 * SECOND, kept).await;
        let kept = kept.expect("it has its turn, too").unwrap();
        kept.release().await.unwrap();
    });
}

/// However often something else happens in the loop that waits for it.
#[test]
fn s11_a_loss_is_heard_in_a_loop_with_frequent_events() {
    let (lasting, fleet) = masters();
    let _peace = lasting.block_on(machine::quiet());
    lasting.block_on(async {
        let lock = redlock(&fleet).lock("a").ttl(10 * SECOND).await.unwrap();
        let machine = Watch::begin();
        let began = Instant::now();
        let mut deleted = None;
        loop {
            tokio::select! {
                _ = lock.lost() => break,
                () = sleep(Duration::from_millis(1)) => {}
            }
            if deleted.is_none() && began.elapsed() > SECOND / 2 {
                deleted = Some(Instant::now());
                for master in fleet.iter() {
                    master.wipe().await;
                }
            }
            assert!(began.elapsed() < 5 * SECOND, "it is not heard");
        }
        let heard = deleted.expect("it was deleted").elapsed();
        machine.assert_within(SECOND / 10, heard);
    });
}

/// As in a program that is not async at all.
#[test]
fn a_job_without_a_runtime_keeps_its_lock() {
    let (lasting, fleet) = masters();
    let _peace = lasting.block_on(machine::quiet());
    let redlock = with_short_ttl(&fleet);
    let lock = block_on(redlock.lock("a").auto_extend()).unwrap();
    thread::sleep(3 * SECOND);
    lock.ensure(SECOND / 10).unwrap();
    assert!(block_on(redlock.lock("a").try_once()).is_err());
    assert!(block_on(lock.release()).unwrap().removed >= 2);
    let section = block_on(
        redlock
            .lock("a")
            .hold(|lease| async move { lease.is_valid() }),
    );
    assert!(section.unwrap());
}

/// The inner call parks the same thread while the outer one is woken.
#[test]
fn a_blocking_call_inside_another_loses_no_wake_up() {
    let (end, ended) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let (wake, woken) = tokio::sync::oneshot::channel();
        let inner = async {
            wake.send(()).unwrap();
            redquorum::blocking::block_on(async { sleep(Duration::from_millis(10)).await });
        };
        let (woken, ()) = redquorum::blocking::block_on(futures::future::join(woken, inner));
        end.send(woken).unwrap();
    });
    assert_eq!(ended.recv_timeout(Duration::from_secs(10)), Ok(Ok(())));
}
