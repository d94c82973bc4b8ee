//! What becomes of the connections, pending releases and futures of a runtime that has ended.

use futures::FutureExt;
use redquorum::{LossReason, blocking};

use super::multiple::{BOTH_KINDS, Master};
use crate::support::fleet::Fleet;
use crate::support::runtime::{current_thread, multi_thread};
use crate::support::wait::{LIMIT, eventually};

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

#[test]
fn s11_a_loss_is_reported_to_a_future_that_outlives_its_runtime() {
    let main = current_thread();
    let fleet = main.block_on(Fleet::start(1));
    for runtime in [current_thread, multi_thread] {
        for is_polled_before in [false, true] {
            let runtime = runtime();
            let request = fleet.cold_client().lock("a").into_future();
            let guard = runtime.block_on(request).unwrap();
            let mut lost = Box::pin(guard.lost());
            if is_polled_before {
                assert_eq!(runtime.block_on(async { (&mut lost).now_or_never() }), None);
            }
            let handle = runtime.handle().clone();
            drop(runtime);

            // As in `spawn_blocking` with `Handle::block_on`, while the runtime shuts down.
            assert_eq!(handle.block_on(async { (&mut lost).now_or_never() }), None);
            main.block_on(fleet[0].wipe());
            let loss = blocking::block_on(async { tokio::time::timeout(LIMIT, lost).await });
            assert_matches!(loss, Ok(LossReason::Gone { .. }));
        }
    }
}
