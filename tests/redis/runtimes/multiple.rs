//! One `Redlock` in several runtimes. Each multi-thread runtime has connections of its own, and
//! what must go on runs on the library's own thread: so it makes no difference to a lock which
//! runtimes are idle, or have ended.

use redquorum::{Guard, Redlock, Wait};
use tokio::runtime::Runtime;
use tokio::time::sleep;

use super::blocked::masters;
use crate::support::fleet::Fleet;
use crate::support::proxy::Proxy;
use crate::support::runtime::{current_thread, multi_thread};
use crate::support::server::Server;
use crate::support::time::ms;
use crate::support::wait::{LONG_TTL, eventually};
use crate::support::{client, inspect};

/// A master behind a proxy, and a coordinator of its own; the runtime that the
/// proxy runs on outlives those of the coordinator.
pub struct Master {
    pub server: Server,
    pub proxy: Proxy,
    pub redlock: Redlock,
    pub lasting: Runtime,
}

impl Master {
    pub fn start() -> Self {
        let lasting = multi_thread();
        let (server, proxy) = lasting.block_on(async {
            let server = Server::start().await;
            let proxy = Proxy::in_front_of(server.addr()).await;
            (server, proxy)
        });
        let builder = proxy.builder().ttl(LONG_TTL);
        let redlock = client::cold(builder);
        Self {
            server,
            proxy,
            redlock,
            lasting,
        }
    }

    pub fn take(&self, runtime: &Runtime) -> Guard {
        let taken = runtime.block_on(self.redlock.lock("a").into_future());
        taken.unwrap()
    }

    pub async fn assert_free(&self, key: &str) {
        inspect::assert_free(&[self.server.url()], key).await;
    }
}

pub const BOTH_KINDS: [fn() -> Runtime; 2] = [current_thread, multi_thread];

#[test]
fn a_lock_is_extended_and_released_in_another_runtime_than_its_own() {
    for new_runtime in BOTH_KINDS {
        for has_ended in [false, true] {
            let master = Master::start();
            let taking = new_runtime();
            let lock = master.take(&taking);
            let idle = (!has_ended).then_some(taking);
            new_runtime().block_on(async {
                assert!(lock.extend(2 * LONG_TTL).await.unwrap() > LONG_TTL);
                assert_eq!(lock.release().await.unwrap().removed, 1);
            });
            drop(idle);
        }
    }
}

/// In such a runtime nobody connects anew while it is idle.
#[test]
fn try_once_works_again_after_an_outage_in_a_runtime_that_is_entered_for_it_alone() {
    let master = Master::start();
    // The break races with the attempt.
    for is_refused in [false; 20].into_iter().chain([true]) {
        let redlock = client::cold(master.proxy.builder());
        let runtime = current_thread();
        let attempt = || runtime.block_on(redlock.lock("a").try_once());
        runtime.block_on(attempt().unwrap().release()).unwrap();
        if is_refused {
            master.lasting.block_on(master.proxy.refuse());
        }
        master.proxy.reset();
        let error = attempt().err();
        assert_eq!(error.is_some(), is_refused, "{error:?}");
        master.lasting.block_on(master.proxy.accept());
        runtime.block_on(attempt().unwrap().release()).unwrap();
    }
}

#[test]
fn a_runtime_that_is_idle_stops_no_other() {
    let (_lasting, fleet) = masters();
    let idle = current_thread();
    let redlock = idle.block_on(fleet.client());
    let held = idle.block_on(redlock.lock("a").into_future()).unwrap();
    for _ in 0..3 {
        current_thread().block_on(async {
            let lock = redlock.lock("b").try_once().await.unwrap();
            lock.release().await.unwrap();
        });
    }
    idle.block_on(held.release()).unwrap();
}

/// A connection that is new, or that answers again after a delay, wakes its waiters. So only the
/// simulation can count attempts from the start.
#[tokio::test]
async fn a_waiter_in_another_runtime_falls_idle_however_the_holder_came_by_the_lock() {
    let fleet = Fleet::start(1).await;
    let holder = client::connect(fleet.builder().ttl(LONG_TTL)).await;
    let lock = holder.lock("resumed").await.unwrap();
    let permit = holder.lock("resumed").one_of(1).await.unwrap();
    let mut held = vec![holder.lock("read").shared().await.unwrap()];
    for guard in [lock, permit.into()] {
        let ticket = guard.detach(LONG_TTL).await.unwrap();
        held.push(holder.resume(&ticket).await.unwrap());
    }
    let released = holder.lock("leftover").await.unwrap();
    let restore = format!("SET leftover {} EX 3600", released.token());
    released.release().await.unwrap();
    fleet[0].run(&restore).await;

    let other = tokio::runtime::Runtime::new().unwrap();
    for resource in ["resumed", "{resumed}:permit:0", "read", "leftover"] {
        let before = fleet[0].commandstats("set").await;
        let waiter = other.spawn(holder.lock(resource).wait(Wait::Forever).into_future());
        let has_tried = async || fleet[0].commandstats("set").await > before;
        eventually("the first attempt", has_tried).await;
        let is_idle = async || {
            let before = fleet[0].commandstats("set").await;
            sleep(ms(300)).await;
            fleet[0].commandstats("set").await == before
        };
        eventually(&format!("no attempts for {resource}"), is_idle).await;
        waiter.abort();
        waiter.await.expect_err("it was still waiting");
    }
    other.shutdown_background();
}
