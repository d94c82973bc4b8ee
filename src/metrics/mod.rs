//! The metrics of the feature `metrics`. Their names and labels are part of the public API: the
//! monitoring guide lists them.

mod sampler;

use std::collections::BTreeMap;
use std::ptr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub(crate) use self::sampler::{Sample, Sampled, Sampler};
use crate::runtime::mutex::lock;
use crate::runtime::per_process::PerProcess;

const REQUESTS: &str = "redquorum_requests_total";
const WAIT_SECONDS: &str = "redquorum_wait_seconds";
const EXTENSIONS: &str = "redquorum_extensions_total";
const HOLD_SECONDS: &str = "redquorum_hold_seconds";
const LOCKS_HELD: &str = "redquorum_locks_held";
const WAITING: &str = "redquorum_requests_waiting";
const CONNECTED: &str = "redquorum_master_connected";
const MASTER_DOWN: &str = "redquorum_master_down";
const OLDEST_LOCK_AGE: &str = "redquorum_oldest_lock_age_seconds";
const NO_QUORUM: &str = "redquorum_no_quorum";
const START_TIME: &str = "redquorum_start_time_seconds";

const REQUEST_OUTCOMES: &[&str] = &[
    "granted",
    "taken",
    "not_a_lock",
    "no_quorum",
    "too_late",
    "overloaded",
    "shutdown",
    "ticket_gone",
    "half_written",
    "invalid",
];
const EXTENSION_OUTCOMES: &[&str] = &["renewed", "unknown", "lost"];
const LEASE_END_REASONS: &[&str] = &[
    "released",
    "expired",
    "gone",
    "max_hold",
    "missed_heartbeat",
];

/// The number of connections to each master. A forked child has none of its parent's.
static CONNECTIONS: PerProcess<Mutex<BTreeMap<Arc<str>, isize>>> = PerProcess::new();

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

/// Registers all series with the current recorders, and starts the sampler thread, which registers
/// them with any recorder that is installed later.
pub(crate) fn start() {
    register(Sampler::of_process().started_at);
}

/// Creates each series at zero, because Prometheus sees no increase in one that appears at 1.
fn register(started_at: Duration) {
    describe();
    in_each_version!({
        for &outcome in REQUEST_OUTCOMES {
            counter!(REQUESTS, "outcome" => outcome).increment(0);
            let _ = histogram!(WAIT_SECONDS, "outcome" => outcome);
        }
        for &outcome in EXTENSION_OUTCOMES {
            counter!(EXTENSIONS, "outcome" => outcome).increment(0);
        }
        for &end in LEASE_END_REASONS {
            let _ = histogram!(HOLD_SECONDS, "end" => end);
        }
        gauge!(LOCKS_HELD).increment(0);
        gauge!(WAITING).increment(0);
        gauge!(START_TIME).set(started_at);
    });
}

/// The memory addresses of the current recorders. A change is the only sign that a new recorder was
/// installed.
fn recorder_addresses() -> (usize, usize) {
    in_each_version!({ with_recorder(|recorder| ptr::from_ref(recorder).addr()) })
}

fn describe() {
    in_each_version!({
        describe_counter!(REQUESTS, "Lock requests that have ended, by outcome");
        describe_histogram!(
            WAIT_SECONDS,
            Unit::Seconds,
            "Time from a request to its outcome"
        );
        describe_counter!(EXTENSIONS, "Lease extensions, by outcome");
        describe_histogram!(
            HOLD_SECONDS,
            Unit::Seconds,
            "Time from the winning attempt to the release or loss"
        );
        describe_gauge!(
            LOCKS_HELD,
            "Locks acquired and not yet released or found lost"
        );
        describe_gauge!(WAITING, "Requests that are waiting for a lock");
        describe_gauge!(CONNECTED, "1 if the master is connected, else 0");
        describe_gauge!(
            MASTER_DOWN,
            "1 if the master does not answer or refuses writes"
        );
        describe_gauge!(
            OLDEST_LOCK_AGE,
            Unit::Seconds,
            "Age of the oldest held lock, without leaders"
        );
        describe_gauge!(NO_QUORUM, "1 if too few masters can grant a lock, else 0");
        describe_gauge!(
            START_TIME,
            Unit::Seconds,
            "Unix time at which the counts began"
        );
    });
}

fn set_sampled_gauges(sample: &Sample) {
    in_each_version!({
        gauge!(OLDEST_LOCK_AGE).set(sample.oldest_lock);
        gauge!(NO_QUORUM).set(u8::from(sample.lacks_quorum));
        for (master, &is_down) in &sample.masters_down {
            gauge!(MASTER_DOWN, "master" => master.to_string()).set(u8::from(is_down));
        }
    });
}

/// Records the outcome of a lock request.
pub(crate) fn request_ended(outcome: &'static str, waited: Duration) {
    debug_assert!(REQUEST_OUTCOMES.contains(&outcome));
    in_each_version!({
        counter!(REQUESTS, "outcome" => outcome).increment(1);
        histogram!(WAIT_SECONDS, "outcome" => outcome).record(waited);
    });
}

pub(crate) fn extended(outcome: &'static str) {
    debug_assert!(EXTENSION_OUTCOMES.contains(&outcome));
    in_each_version!({
        counter!(EXTENSIONS, "outcome" => outcome).increment(1);
    });
}

/// Records the end of a lease, and how long it was held.
pub(crate) fn lease_ended(reason: &'static str, held: Duration) {
    debug_assert!(LEASE_END_REASONS.contains(&reason));
    in_each_version!({
        histogram!(HOLD_SECONDS, "end" => reason).record(held);
    });
}

/// Counts a connection to a master until it is dropped. The gauge is 1 while any `Redlock` of the
/// process has one.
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
    let mut counts = lock(&CONNECTIONS);
    let count = counts.entry(master.clone()).or_default();
    *count += change;
    set_connected_gauge(master, *count);
}

fn set_connected_gauges() {
    for (master, count) in lock(&CONNECTIONS).iter() {
        set_connected_gauge(master, *count);
    }
}

fn set_connected_gauge(master: &str, connections: isize) {
    in_each_version!({
        gauge!(CONNECTED, "master" => master.to_owned()).set(u8::from(connections > 0));
    });
}

/// Adds 1 to a gauge until it is dropped. A recorder that is installed meanwhile sees neither the
/// increment nor the decrement.
pub(crate) struct GaugeGuard(metrics::Gauge, metrics_025::Gauge);

impl GaugeGuard {
    pub(crate) fn waiting() -> Self {
        Self::begin(WAITING)
    }

    pub(crate) fn held() -> Self {
        Self::begin(LOCKS_HELD)
    }

    fn begin(name: &'static str) -> Self {
        let (older, newer) = in_each_version!({ gauge!(name) });
        older.increment(1);
        newer.increment(1);
        Self(older, newer)
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.decrement(1);
        self.1.decrement(1);
    }
}
