//! All calls of the program's recorder. The names and labels are part of the public API: the
//! monitoring guide lists them.
#![allow(clippy::disallowed_macros)]

use std::ptr;
use std::time::Duration;

use super::sampler::Sample;
use super::settings::SettingLabels;

const REQUESTS: &str = "redquorum_requests_total";
const WAIT_SECONDS: &str = "redquorum_wait_seconds";
const EXTENSIONS: &str = "redquorum_extensions_total";
const HOLD_SECONDS: &str = "redquorum_hold_seconds";
pub(super) const LOCKS_HELD: &str = "redquorum_locks_held";
pub(super) const WAITING: &str = "redquorum_requests_waiting";
const CONNECTED: &str = "redquorum_master_connected";
const MASTER_DOWN: &str = "redquorum_master_down";
const OLDEST_LOCK_AGE: &str = "redquorum_oldest_lock_age_seconds";
const NO_QUORUM: &str = "redquorum_no_quorum";
const SETTING: &str = "redquorum_setting_info";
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

/// Runs a block with the macros of `metrics` 0.24, and then with those of 0.25, because each
/// version has its own recorder. Returns both results. The other version is muted during each run,
/// because a recorder that forwards to the other version would count everything twice.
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

/// Creates each series at zero, because Prometheus sees no increase in a series that starts at 1.
pub(super) fn register(started_at: Duration) {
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

/// The memory addresses of this thread's two recorders, for versions 0.24 and 0.25 of the `metrics`
/// crate. A changed address is the only sign of a new recorder. No recorder is called.
pub(super) fn addresses() -> (usize, usize) {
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
        describe_gauge!(SETTING, "1 while a setting that must agree has this value");
        describe_gauge!(
            START_TIME,
            Unit::Seconds,
            "Unix time at which the counts began"
        );
    });
}

pub(super) fn set_sampled_gauges(sample: &Sample) {
    in_each_version!({
        gauge!(OLDEST_LOCK_AGE).set(sample.oldest_lock);
        gauge!(NO_QUORUM).set(u8::from(sample.lacks_quorum));
        for (master, &is_down) in &sample.masters_down {
            gauge!(MASTER_DOWN, "master" => master.to_string()).set(u8::from(is_down));
        }
    });
    for labels in &sample.settings.series {
        set_setting_gauge(labels, true);
    }
}

pub(super) fn set_setting_gauge(labels: &SettingLabels, is_in_use: bool) {
    let labels = [
        ("prefix", labels.prefix.clone()),
        ("setting", labels.setting.to_owned()),
        ("value", labels.value.clone()),
    ];
    in_each_version!({ gauge!(SETTING, &labels).set(u8::from(is_in_use)) });
}

pub(super) fn set_gauge(name: &'static str, value: usize) {
    in_each_version!({ gauge!(name).set(value as f64) });
}

pub(super) fn set_connected_gauge(master: &str, is_connected: bool) {
    in_each_version!({
        gauge!(CONNECTED, "master" => master.to_owned()).set(u8::from(is_connected));
    });
}

/// Something that a counter or a histogram records.
#[derive(Clone, Copy)]
pub(crate) enum Measurement {
    Request {
        outcome: &'static str,
        waited: Duration,
    },
    Extension {
        outcome: &'static str,
    },
    LeaseEnd {
        reason: &'static str,
        held: Duration,
    },
}

impl Measurement {
    /// Whether [`register`] creates the series for this measurement's label.
    pub(super) fn is_registered(self) -> bool {
        match self {
            Self::Request { outcome, .. } => REQUEST_OUTCOMES.contains(&outcome),
            Self::Extension { outcome } => EXTENSION_OUTCOMES.contains(&outcome),
            Self::LeaseEnd { reason, .. } => LEASE_END_REASONS.contains(&reason),
        }
    }

    pub(super) fn record(self) {
        in_each_version!({
            match self {
                Self::Request { outcome, waited } => {
                    counter!(REQUESTS, "outcome" => outcome).increment(1);
                    histogram!(WAIT_SECONDS, "outcome" => outcome).record(waited);
                }
                Self::Extension { outcome } => {
                    counter!(EXTENSIONS, "outcome" => outcome).increment(1);
                }
                Self::LeaseEnd { reason, held } => {
                    histogram!(HOLD_SECONDS, "end" => reason).record(held);
                }
            }
        });
    }
}

/// One gauge in the recorders of both versions of `metrics`.
pub(super) struct Gauge(metrics::Gauge, metrics_025::Gauge);

impl Gauge {
    pub(super) fn named(name: &'static str) -> Self {
        let (older, newer) = in_each_version!({ gauge!(name) });
        Self(older, newer)
    }

    pub(super) fn increment(&self) {
        self.0.increment(1);
        self.1.increment(1);
    }

    pub(super) fn decrement(&self) {
        self.0.decrement(1);
        self.1.decrement(1);
    }
}
