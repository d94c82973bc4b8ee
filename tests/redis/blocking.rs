//! The blocking API, in programs that have no runtime.

use std::time::Duration;

use redquorum::blocking::block_on;
use tokio::time::sleep;

use crate::runtimes::blocked::{block_until_extended, masters};
use crate::support::wait::LIMIT;

/// As in a program that is not async at all.
#[test]
fn a_job_without_a_runtime_keeps_its_lock() {
    let (_lasting, fleet) = masters();
    let redlock = block_on(fleet.client());
    let lock = block_on(redlock.lock("a").auto_extend()).unwrap();
    block_until_extended(lock.lease());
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
            block_on(async { sleep(Duration::from_millis(10)).await });
        };
        let (woken, ()) = block_on(futures::future::join(woken, inner));
        end.send(woken).unwrap();
    });
    assert_eq!(ended.recv_timeout(LIMIT), Ok(Ok(())));
}
