//! A release waits for the connection that replaces a broken one.

use std::thread;

use crate::runtimes::multiple::Master;
use crate::support::proxy::Flow;
use crate::support::runtime::{current_thread, multi_thread};
use crate::support::time::SECOND;
use crate::support::wait::eventually;

#[test]
fn a_release_waits_for_the_connection_that_is_made_anew() {
    let master = Master::start();
    let runtime = multi_thread();
    let lock = master.take(&runtime);
    // A connection that has stood for so long is made anew at once.
    thread::sleep(SECOND);
    // That takes a while.
    master.proxy.replies(Flow::Delay(SECOND / 50));
    let before = master.proxy.connections();
    master.proxy.reset();
    runtime.block_on(async {
        eventually("the loss is known", async || {
            master.proxy.connections() > before
        })
        .await;
        lock.release().await.unwrap();
    });
}

#[test]
fn a_release_right_after_the_connection_broke_waits_for_the_new_one() {
    let master = Master::start();
    let runtime = current_thread();
    let lock = master.take(&runtime);
    // A connection that has stood for so long is made anew at once.
    thread::sleep(SECOND);
    master.proxy.reset();
    runtime.block_on(lock.release()).unwrap();
}
