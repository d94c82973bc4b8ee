//! A holder whose runtime is blocked or stands still keeps its lock, and leaves no key.

use std::thread;
use std::time::Instant;

use redquorum::LeaseHandle;
use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::support::fleet::Fleet;
use crate::support::proxy::{Flow, Proxy};
use crate::support::runtime::{current_thread, multi_thread};
use crate::support::time::SECOND;
use crate::support::wait::LONG_TTL;
use crate::support::{self, client};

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
