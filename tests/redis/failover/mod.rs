//! Sentinel, Cluster, and an address that moves.

mod cluster;
mod endpoint;
mod sentinel;
pub mod sentinel_peers;

use redquorum::{Builder, Redlock};

use crate::support::client::cold;
use crate::support::time::SECOND;

/// A lookup that waits for a silent node can't finish within a request's wait.
fn never_timing_out() -> Builder {
    support::builder().connect_timeout(600 * SECOND)
}

/// Acquires a lock in a running and in a new process.
async fn both_acquire(running: &Redlock, builder: &Builder) {
    for redlock in [running, &cold(builder.clone())] {
        drop(redlock.lock(support::masters::unique("a")).await.unwrap());
    }
}
