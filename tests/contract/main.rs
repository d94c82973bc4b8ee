//! One contract for every way to get a lock. Each file is one clause, and each of its tests runs on
//! every [`Kind`].
//!
//! Sweeps over the moment of a fault use in-process masters, where time is exact. Queues and
//! threads need real servers.
//!
//! Each test runs in `on_virtual_time` or `on_real_servers` of the [`harness`], which then checks
//! that no lease, task or connection is left.
#![allow(unreachable_pub)]

#[macro_use]
extern crate redquorum_test_support as support;

mod cancellation;
mod drain;
mod error_cause;
mod extreme_values;
mod fail_if_busy;
mod harness;
mod holding;
mod interfaces;
mod leaks;
mod max_outage;
mod reserved;
mod slow_master;
mod wait_limit;
mod waiting_cost;

use redquorum::{MemoryMaster, Redlock};
use support::call::Call;
use support::held::Held;
use support::kind::Kind;
use support::time::ms;

/// Three masters with a round trip of 10 ms.
fn memory_masters() -> [MemoryMaster; 3] {
    let masters = ["m1", "m2", "m3"].map(harness::memory_master);
    masters.iter().for_each(|master| master.delay(ms(5)));
    masters
}

fn client(masters: &[MemoryMaster]) -> Redlock {
    Redlock::builder().memory_masters(masters).build().unwrap()
}

/// The kinds that wait for a holder, within a limit, and in paused time.
fn waiting_kinds() -> impl Iterator<Item = Kind> {
    Kind::all_but(&[Kind::Resume, Kind::Election, Kind::Blocking])
}

/// Semaphores have three permits, and `lock_all` takes two locks.
fn sized(call: Call) -> Call {
    let size = if call.kind.is_permit() { 3 } else { 1 };
    call.size(size)
}

async fn prepare(kind: Kind, redlock: &Redlock, name: &str) -> Call {
    sized(kind.prepare(redlock, name).await)
}

async fn occupy(kind: Kind, redlock: &Redlock, name: &str) -> Held {
    sized(kind.call(redlock, name)).occupy().await
}

/// Shows the first failure of each kind, so that one broken kind hides no other.
#[track_caller]
fn assert_none(mut failures: Vec<(Kind, String)>) {
    let count = failures.len();
    failures.dedup_by_key(|(kind, _)| *kind);
    assert!(count == 0, "{count} failures, such as {failures:#?}");
}
