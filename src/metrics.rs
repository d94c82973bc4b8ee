//! The metrics of the feature `metrics`. Their names and labels are part of the public API: the
//! monitoring guide lists them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::runtime::mutex::lock;
use crate::runtime::per_process::PerProcess;

const REQUESTS: &str = "redquorum_requests_total";
const WAIT: &str = "redquorum_wait_seconds";
const EXTENSIONS: &str = "redquorum_extensions_total";
const HOLD: &str = "redquorum_hold_seconds";
const HELD: &str = "redquorum_locks_held";
const WAITING: &str = "redquorum_requests_waiting";
const CONNECTED: &str = "redquorum_master_connected";

/// Runs a block with the items of `metrics` 0.24, and then with those of 0.25, since each version
/// has a recorder of its own. Returns both results.
///
/// The other version is muted meanwhile, or a recorder that forwards to it would count twice.
macro_rules! in_each_version {
    ($block:block) => {
        (
            metrics_025::with_local_recorder(&metrics_025::NoopRecorder, || {
                use metrics::*;
                $block
            }),
            metrics::with_local_recorder(&metrics::NoopRecorder, || {
                use metrics_025::*;
                $block
            }),
        )
    };
}

/// Describes the metrics to the recorders that are installed now.
pub(crate) fn describe() {
    in_each_version!({
        describe_counter!(REQUESTS, "Lock requests that have ended, by outcome");
        describe_histogram!(WAIT, Unit::Seconds, "Time from a request to its outcome");
        describe_counter!(EXTENSIONS, "Lease extensions, by outcome");
        describe_histogram!(
            HOLD,
            Unit::Seconds,
            "Time from the winning attempt to the release or loss"
        );
        describe_gauge!(HELD, "Locks acquired and not yet released or found lost");
        describe_gauge!(WAITING, "Requests that are waiting for a lock");
        describe_gauge!(CONNECTED, "1 if the master is connected, else 0");
    });
}

/// Records the outcome of a lock request.
pub(crate) fn request_ended(outcome: &'static str, waited: Duration) {
    in_each_version!({
        counter!(REQUESTS, "outcome" => outcome).increment(1);
        histogram!(WAIT, "outcome" => outcome).record(waited);
    });
}

pub(crate) fn extended(outcome: &'static str) {
    in_each_version!({
        counter!(EXTENSIONS, "outcome" => outcome).increment(1);
    });
}

pub(crate) fn acquired() {
    in_each_version!({
        gauge!(HELD).increment(1);
    });
}

/// Records the end of a lease, and how long it was held.
pub(crate) fn ended(reason: &'static str, held: Duration) {
    in_each_version!({
        gauge!(HELD).decrement(1);
        histogram!(HOLD, "end" => reason).record(held);
    });
}

/// Counts a connection to a master until it is dropped. The gauge is 1 while any `Redlock` of the process has one.
pub(crate) struct Connected(Arc<str>);

impl Connected {
    pub(crate) fn begin(master: &Arc<str>) -> Self {
        count_connections(master, 1);
        Self(master.clone())
    }
}

impl Drop for Connected {
    fn drop(&mut self) {
        count_connections(&self.0, -1);
    }
}

/// Makes the gauge show up for a master that was never connected.
pub(crate) fn not_connected(master: &Arc<str>) {
    count_connections(master, 0);
}

fn count_connections(master: &Arc<str>, change: isize) {
    // A forked child has none of its parent's connections.
    static COUNTS: PerProcess<Mutex<BTreeMap<Arc<str>, isize>>> = PerProcess::new();
    let mut counts = lock(&COUNTS);
    let count = counts.entry(master.clone()).or_default();
    *count += change;
    in_each_version!({
        gauge!(CONNECTED, "master" => master.to_string()).set(u8::from(*count > 0));
    });
}

/// Counts a request as waiting until it is dropped.
pub(crate) struct Waiting(metrics::Gauge, metrics_025::Gauge);

impl Waiting {
    pub(crate) fn begin() -> Self {
        let (older, newer) = in_each_version!({ gauge!(WAITING) });
        older.increment(1);
        newer.increment(1);
        Self(older, newer)
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.decrement(1);
        self.1.decrement(1);
    }
}
