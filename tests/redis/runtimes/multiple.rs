//! One `Redlock` in several runtimes. Each multi-thread runtime has connections of its own, and
//! what must go on runs on the library's own thread: so it makes no difference to a lock which
//! runtimes are idle, or have ended.

use redquorum::{Guard, Redlock};
use tokio::runtime::Runtime;

use super::blocked::masters;
use crate::support::proxy::Proxy;
use crate::support::runtime::{current_thread, multi_thread};
use crate::support::server::Server;
use crate::support::wait::{LONG_TTL, eventually};
use crate::support::{client, inspect};

/// A master behind a proxy, and a coordinator of its own; the runtime that the
/// proxy runs on outlives those of the coordinator.
pub struct Master {
    server: Server,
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
fn connections_of_runtimes_that_ended_are_closed() {
    const RUNTIMES: usize = 10;
    let master = Master::start();
    for (number, new_runtime) in BOTH_KINDS.repeat(RUNTIMES).into_iter().enumerate() {
        let lock = master.redlock.lock(format!("job:{number}"));
        new_runtime().block_on(async { drop(lock.await.unwrap()) });
    }
    assert!(master.proxy.connections() > RUNTIMES, "each had its own");
    let closed = async || master.proxy.open_connections() <= 1;
    let closed = eventually("only the library's own is left", closed);
    master.lasting.block_on(closed);
}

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

#[test]
fn s17_a_release_that_is_being_repeated_when_its_runtime_ends_is_repeated_all_the_same() {
    for new_runtime in BOTH_KINDS {
        let master = Master::start();
        let ending = new_runtime();
        ending.block_on(async {
            let lock = master.redlock.lock("a").await.unwrap();
            master.proxy.refuse().await;
            master.proxy.reset();
            eventually("the loss is known", async || {
                master.redlock.lock("other").try_once().await.is_err()
            })
            .await;
            let _ = lock.release().await.unwrap_err();
            master.proxy.hold_requests_with("EVALSHA");
            master.proxy.accept().await;
            eventually("the release is repeated", async || {
                master.proxy.is_holding()
            })
            .await;
        });
        drop(ending);
        // What was held back is lost, and no runtime asks for locks any more.
        master.proxy.reset();
        master.proxy.release_held();
        master.lasting.block_on(master.assert_free("a"));
    }
}

#[test]
fn s07_the_connection_of_a_runtime_that_ended_is_closed_before_its_releases_are_repeated() {
    let master = Master::start();
    let ending = multi_thread();
    let old = ending.block_on(async {
        let lock = master.redlock.lock("other").await.unwrap();
        lock.release().await.unwrap();
        let old = master.server.client_ids().await;
        master.proxy.hold_requests_with("SET");
        let attempt = master.redlock.lock("a").try_once();
        master.proxy.cancel_when_held(attempt).await;
        old
    });
    drop(ending);

    master.lasting.block_on(async {
        eventually("it is closed", async || {
            master.server.has_closed_one_of(&old).await
        })
        .await;
        master.proxy.release_held();
        // By the time that this lock is had, the `SET` would have got there.
        let lock = master.redlock.lock("other").await.unwrap();
        lock.release().await.unwrap();
        assert_eq!(master.server.get("a").await, None);
    });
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
