//! A holder whose runtime is blocked or stands still keeps its lock. Its release leaves no key, and
//! wakes the next waiter.

use std::thread;
use std::time::Instant;

use futures::{StreamExt, stream};
use redquorum::LeaseHandle;
use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::support::fleet::Fleet;
use crate::support::kind::Kind::{self, Plain};
use crate::support::proxy::{Flow, Proxy};
use crate::support::runtime::{current_thread, multi_thread};
use crate::support::time::SECOND;
use crate::support::wait::{LONG_TTL, eventually};
use crate::support::{self, client};
use crate::waiting::helpers::without_polls;
use crate::waiting::{acquire, call, rival, spawn};

/// Masters, and the runtime that looks after them.
pub fn masters() -> (Runtime, Fleet) {
    let lasting = multi_thread();
    let fleet = lasting.block_on(Fleet::start(3));
    (lasting, fleet)
}

/// Blocks the thread until the deadline has moved. Panics if the lease ends instead.
pub fn block_until_extended(lease: LeaseHandle) {
    let goal = lease.remaining() + SECOND;
    let began = Instant::now();
    while began.elapsed() + lease.remaining() < goal {
        assert_eq!(lease.loss(), None);
        thread::sleep(SECOND / 20);
    }
}

#[test]
fn a_section_that_blocks_the_only_thread_of_its_runtime_keeps_its_lock() {
    let (_lasting, fleet) = masters();
    let holders = [("a", current_thread()), ("b", multi_thread())].map(|(name, runtime)| {
        let request = runtime.block_on(fleet.client()).lock(name);
        let task = runtime.spawn(request.hold(async |lease| block_until_extended(lease)));
        thread::spawn(move || runtime.block_on(task).unwrap())
    });
    for holder in holders {
        holder.join().unwrap().expect("the lock is kept");
    }
}

#[test]
fn s09_a_master_is_given_the_key_back_while_the_holders_runtime_stands_still() {
    let (lasting, fleet) = masters();
    let idle = current_thread();
    let redlock = idle.block_on(fleet.client());
    let lock = idle.block_on(fleet.hold(redlock.lock("a").auto_extend()));
    lasting.block_on(fleet[2].wipe());
    lasting.block_on(fleet.until_held(&lock.lease()));
    idle.block_on(lock.release()).unwrap();
}

/// What is to be given back waits in the connection of a runtime that is idle, and the release goes
/// another way.
#[test]
fn s07_no_key_is_given_back_after_its_release() {
    let (lasting, fleet) = masters();
    let late = lasting.block_on(Proxy::in_front_of(fleet[1].addr()));
    // So the refusal of the third is known before the second grants it.
    late.replies(Flow::Delay(SECOND / 20));
    let builder = support::builder().masters([fleet[0].url(), late.url(), fleet[2].url()]);
    lasting.block_on(fleet[2].run("SET a other"));

    let idle = current_thread();
    let redlock = idle.block_on(client::connect(builder));
    let lock = idle.block_on(redlock.lock("a").ttl(LONG_TTL).into_future());
    // The masters that refused the lock are given the key some 10 ms later.
    thread::sleep(SECOND / 5);
    lasting.block_on(fleet[2].wipe());
    drop(lock.unwrap());
    lasting.block_on(fleet.assert_no_keys());
    idle.block_on(async { sleep(SECOND / 5).await });
    lasting.block_on(fleet.assert_no_keys());
}

/// Blocks the runtime's only worker until the result is dropped.
pub async fn block_worker(runtime: &Runtime) -> std::sync::mpsc::Sender<()> {
    let (unblock, blocked) = std::sync::mpsc::channel();
    let (started, is_blocked) = tokio::sync::oneshot::channel();
    runtime.spawn(async move { (started.send(()), blocked.recv()) });
    is_blocked.await.unwrap();
    unblock
}

/// The holder's runtime is blocked, so its release is retried on the library's connections. The
/// waiter has joined over those.
#[tokio::test]
async fn a_retried_release_wakes_the_waiter() {
    for masters in [1, 3] {
        let fleet = Fleet::start(masters).await;
        // A section can't end while its runtime is blocked.
        let kinds = Kind::ALL.into_iter().filter(|kind| kind.has_guard());
        let checks = kinds.map(async |kind| {
            let size = if kind == Kind::SomeOf { 2 } else { 1 };
            let redlock = without_polls(&fleet).await;
            let other = multi_thread();
            let held = other.spawn(acquire(rival(kind, &redlock).size(size)));
            let held = held.await.unwrap();
            let _unblock = block_worker(&other).await;
            drop(held);
            let waiter = spawn(call(kind, &redlock).size(size));
            assert!(waiter.await.is_ok(), "{kind:?} on {masters}");
            other.shutdown_background();
        });
        // Each check has about 30 files open.
        stream::iter(checks).buffer_unordered(3).count().await;
    }
}

/// The holder's runtime is blocked, so the waiter's commands overtake the release.
#[tokio::test]
async fn a_release_wakes_a_waiter_in_another_runtime() {
    let fleet = Fleet::start(1).await;
    let redlock = without_polls(&fleet).await;
    let other = multi_thread();
    for (name, waits_before_the_release) in [("a", true), ("b", false)] {
        let mut request = call(Plain, &redlock);
        request.name = name.to_owned();
        let held = other.spawn(acquire(request.clone())).await.unwrap();
        let unblock = block_worker(&other).await;
        let waiter = spawn(request);
        if waits_before_the_release {
            tokio::task::yield_now().await;
        }
        drop(held);
        // The release is soon retried on other connections, so the waiter may be served already.
        let has_joined = async || fleet.queued(name).await == 1 || waiter.is_finished();
        eventually("the waiter has joined", has_joined).await;
        drop(unblock);
        waiter.await.unwrap();
    }
    other.shutdown_background();
}
