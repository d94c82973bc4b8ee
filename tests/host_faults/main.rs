//! The process around the library fails: its log, its recorder, its name server, or its supply of
//! threads and files (S11, S28).
//!
//! `logging_and_metrics.rs` runs each fault of `helpers/fault.rs` against every way to hold a lock.
//! Subscribers, recorders and limits belong to a whole process, so each test starts its own.
#![cfg(target_os = "linux")]
#![allow(unreachable_pub)]

#[macro_use]
extern crate redquorum_test_support as support;

mod helpers;
mod hung_name_server;
mod log_at_exit;
mod logging_and_metrics;
mod release_at_exit;
mod system_limits;

use helpers::{fault, holder, recorder, stderr};
use support::process;
use support::wait::LIMIT;
use tokio::time::timeout;

/// Runs the current test again in a process of its own, unless this is that process. Returns
/// whether the caller is to go on with the test.
async fn is_own_process() -> bool {
    if process::argument::<()>().is_some() {
        return true;
    }
    let mut test = process::this_test(&());
    // Subscribers panic thousands of times here, and a backtrace takes long.
    test.env("RUST_BACKTRACE", "0").kill_on_drop(true);
    // A blocked runtime can't enforce the limits inside the test.
    let ended = timeout(5 * LIMIT, process::assert_passes(&mut test)).await;
    ended.expect("the test does not hang");
    false
}
