//! Rate-limits warnings that can hit every request at once. Warnings of one kind form an
//! *incident*, of which only the start, a periodic count and the end are logged. Other code reports
//! a warning through [`Coordinator::warn`](crate::coordinator::Coordinator::warn).
//!
//! An incident ends after 10 s without another such warning, but an outage ends only once a request
//! has found a quorum again. `drain` and `shutdown` log the counts so far. An attempt that its
//! caller cancels has no result, and is not counted.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::mem;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use tokio::time::sleep;

use crate::core::Moment;
use crate::runtime::clock::Clock;
use crate::runtime::log::{self, log, text};
use crate::runtime::mutex::lock;
use crate::settings::timing::{INCIDENT_ENDS_AFTER, INCIDENT_SUMMARY_INTERVAL, POLL_INTERVAL};
use crate::text::Rounded;

/// The log target of incidents, which the manual documents. At level `debug`, the target also shows
/// every lost lock and stopped section.
const TARGET: &str = "redquorum::incident";

/// The log target of all other repeated warnings, of which an outage has thousands. Filters match
/// by prefix, so this target must not start with `TARGET`.
const REPEAT_TARGET: &str = "redquorum::repeat";

const MAX_LOGGED_RESOURCES: usize = 10;

/// Groups warnings into incidents. The text follows the count in a summary, as in "12 attempts
/// found no quorum".
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum IncidentKind {
    /// A lock was lost or a section was stopped, so an operator may need each lock's name.
    Loss(&'static str),
    Other(&'static str),
}

/// This incident ends only after an attempt has found a quorum. A time without failures proves
/// nothing, because an idle process makes no attempts.
pub(crate) const NO_QUORUM: IncidentKind = IncidentKind::Other("attempts found no quorum");

/// One warning about one lock.
pub(crate) struct Occurrence {
    pub(crate) kind: IncidentKind,
    pub(crate) message: &'static str,
    pub(crate) resource: String,
    pub(crate) reason: Option<String>,
}

/// The open incidents of one `Redlock` in one process.
#[derive(Default)]
pub(crate) struct IncidentLog {
    state: Mutex<LogState>,
    /// Whether the last attempt found no quorum. Every request reads this flag, so it has no mutex.
    lacks_quorum: AtomicBool,
}

#[derive(Default)]
struct LogState {
    open: BTreeMap<IncidentKind, OpenIncident>,
    has_reporter: bool,
}

#[derive(Clone)]
struct OpenIncident {
    kind: IncidentKind,
    began: Moment,
    latest: Moment,
    logged_at: Moment,
    /// When the reporter saw that an outage was over, which is up to a second late.
    quorum_found_at: Option<Moment>,
    count: u64,
    /// Some of the resources affected since the last log line. Empty if nothing has occurred since.
    unlogged_resources: Vec<String>,
    latest_reason: Option<String>,
}

impl IncidentLog {
    /// Counts the occurrence. Only the first of an incident is logged as a warning.
    pub(crate) fn record(&self, occurrence: Occurrence, now: Moment) {
        // Another thread may add to this incident and then flush. Make it wait for the first line.
        let _announced = log::announce();
        if occurrence.kind == NO_QUORUM {
            self.lacks_quorum.store(true, Relaxed);
        }
        let is_first = match lock(&self.state).open.entry(occurrence.kind) {
            Entry::Vacant(entry) => {
                entry.insert(OpenIncident::begin(occurrence.kind, now));
                true
            }
            Entry::Occupied(mut entry) => {
                entry.get_mut().add(&occurrence, now);
                false
            }
        };
        let Occurrence {
            kind,
            message,
            resource,
            reason,
        } = occurrence;
        let reason = reason.map(tracing::field::display);
        if is_first {
            log!(WARN, target: TARGET, resource = resource, reason = reason, "{message}");
        } else if matches!(kind, IncidentKind::Loss(_)) {
            log!(DEBUG, target: TARGET, resource = resource, reason = reason, "{message}");
        } else {
            log!(DEBUG, target: REPEAT_TARGET, resource = resource, reason = reason, "{message}");
        }
    }

    /// Records that an attempt found a quorum. Returns true if the previous attempt had found none.
    pub(crate) fn record_quorum(&self) -> bool {
        self.lacks_quorum.load(Relaxed) && self.lacks_quorum.swap(false, Relaxed)
    }

    /// Returns the task that logs the summaries and ends of incidents, or `None` if it is already
    /// running. The task exits when nothing is left to log.
    pub(crate) fn reporter(
        self: &Arc<Self>,
        clock: Clock,
    ) -> Option<impl Future<Output = ()> + use<>> {
        if mem::replace(&mut lock(&self.state).has_reporter, true) {
            return None;
        }
        let incidents = self.clone();
        Some(async move {
            while incidents.log_due(clock.now()) {
                sleep(POLL_INTERVAL).await;
            }
        })
    }

    /// Logs the counts that have not been logged yet, because the process is about to end.
    pub(crate) fn flush(&self, now: Moment) {
        let counts: Vec<_> = lock(&self.state)
            .open
            .values_mut()
            .filter_map(|incident| incident.take_summary(now))
            .collect();
        counts.iter().for_each(OpenIncident::log_summary);
    }

    /// Logs the summaries and ends that are due. Returns whether the reporter task must keep
    /// running.
    fn log_due(&self, now: Moment) -> bool {
        let mut ends = Vec::new();
        let mut counts = Vec::new();
        let mut has_more = false;
        let mut state = lock(&self.state);
        state.open.retain(|kind, incident| {
            let can_end = *kind != NO_QUORUM || !self.lacks_quorum.load(Relaxed);
            if can_end && *kind == NO_QUORUM {
                incident.quorum_found_at.get_or_insert(now);
            }
            if can_end && now.since(incident.latest) >= INCIDENT_ENDS_AFTER {
                ends.push(incident.clone());
                return false;
            }
            if now.since(incident.logged_at) >= INCIDENT_SUMMARY_INTERVAL {
                counts.extend(incident.take_summary(now));
            }
            has_more |= can_end || !incident.unlogged_resources.is_empty();
            true
        });
        state.has_reporter = has_more;
        drop(state);
        counts.iter().for_each(OpenIncident::log_summary);
        ends.iter().for_each(OpenIncident::log_end);
        has_more
    }
}

impl OpenIncident {
    fn begin(kind: IncidentKind, now: Moment) -> Self {
        Self {
            kind,
            began: now,
            latest: now,
            logged_at: now,
            quorum_found_at: None,
            count: 1,
            unlogged_resources: Vec::new(),
            latest_reason: None,
        }
    }

    fn add(&mut self, occurrence: &Occurrence, now: Moment) {
        self.count += 1;
        self.latest = now;
        self.quorum_found_at = None;
        self.latest_reason.clone_from(&occurrence.reason);
        if self.unlogged_resources.len() < MAX_LOGGED_RESOURCES
            && !self.unlogged_resources.contains(&occurrence.resource)
        {
            self.unlogged_resources.push(occurrence.resource.clone());
        }
    }

    /// Returns a copy to log as a summary, if anything has occurred since the last log line.
    fn take_summary(&mut self, now: Moment) -> Option<Self> {
        if self.unlogged_resources.is_empty() {
            return None;
        }
        let copy = self.clone();
        self.unlogged_resources.clear();
        self.logged_at = now;
        Some(copy)
    }

    /// A text such as "12 attempts found no quorum". The text is plural, so `count` must exceed 1.
    fn summary(&self) -> String {
        let (IncidentKind::Loss(text) | IncidentKind::Other(text)) = self.kind;
        format!("{} {text}", self.count)
    }

    fn log_summary(&self) {
        self.log(format_args!("so far, {}", self.summary()));
    }

    fn log_end(&self) {
        match (self.kind, self.count) {
            (NO_QUORUM, 1) => self.log(format_args!("a quorum is back")),
            (NO_QUORUM, _) => self.log(format_args!("a quorum is back; {}", self.summary())),
            (_, 1) => {}
            _ => self.log(format_args!(
                "{}; none in the last {}",
                self.summary(),
                Rounded(INCIDENT_ENDS_AFTER)
            )),
        }
    }

    /// Logs a summary or an end. Both are warnings, so that a log filter which shows the start of
    /// an incident also shows its end.
    fn log(&self, message: std::fmt::Arguments<'_>) {
        let resources = (!self.unlogged_resources.is_empty()).then_some(&self.unlogged_resources);
        let since_start = |moment: Moment| text(Rounded(moment.since(self.began)));
        // A request can sleep through a quarantine after one failed attempt, so the time between
        // the failures does not say how long an outage took.
        let last_of_several = (self.count > 1).then_some(self.latest);
        log!(
            WARN,
            target: TARGET,
            count = self.count,
            found_after = self.quorum_found_at.map(since_start),
            first_to_last = last_of_several.map(since_start),
            including = resources.cloned().map(tracing::field::debug),
            last_reason = self.latest_reason.as_ref().map(text),
            "{message}"
        );
    }
}
