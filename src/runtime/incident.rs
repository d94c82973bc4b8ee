//! Logs what can happen to every request at once: its start, a periodic count, and its end.
//!
//! Use it through [`Coordinator::warn`](crate::coordinator::Coordinator::warn).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::mem;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use tokio::time::sleep;

use crate::core::Moment;
use crate::rounded::Rounded;
use crate::runtime::clock::Clock;
use crate::runtime::mutex::lock;
use crate::timing::{INCIDENT_COUNT, INCIDENT_QUIET, POLL_INTERVAL};

/// The manual names this target, whose level `debug` has every occurrence.
const TARGET: &str = "redquorum::incident";

/// How many resources a count names.
const MOST_NAMES: usize = 10;

/// Occurrences of one kind belong to one incident. The text says what is counted, in the plural.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct IncidentKind(pub(crate) &'static str);

/// Silence does not end this kind, because an idle process makes no attempts: a quorum does.
pub(crate) const NO_QUORUM: IncidentKind = IncidentKind("attempts without a quorum");

/// One warning about one lock.
pub(crate) struct Occurrence {
    pub(crate) kind: IncidentKind,
    pub(crate) message: &'static str,
    pub(crate) resource: String,
    pub(crate) reason: Option<String>,
}

/// The open incidents of one `Redlock` in one process.
#[derive(Default)]
pub(crate) struct Incidents {
    state: Mutex<State>,
    /// The latest attempt found no quorum. Every request reads this, so it is outside the mutex.
    lacks_quorum: AtomicBool,
}

#[derive(Default)]
struct State {
    open: BTreeMap<IncidentKind, Incident>,
    has_reporter: bool,
}

#[derive(Clone)]
struct Incident {
    kind: IncidentKind,
    began: Moment,
    latest: Moment,
    logged_at: Moment,
    count: u64,
    /// Some of the resources since the last line. It is empty if nothing has occurred since.
    unlogged: Vec<String>,
    latest_reason: Option<String>,
}

impl Incidents {
    /// Warns if this begins an incident, and otherwise counts it.
    pub(crate) fn record(&self, occurrence: Occurrence, now: Moment) {
        if occurrence.kind == NO_QUORUM {
            self.lacks_quorum.store(true, Relaxed);
        }
        let is_first = match lock(&self.state).open.entry(occurrence.kind) {
            Entry::Vacant(entry) => {
                entry.insert(Incident::begin(occurrence.kind, now));
                true
            }
            Entry::Occupied(mut entry) => {
                entry.get_mut().add(&occurrence, now);
                false
            }
        };
        let resource = occurrence.resource;
        let reason = occurrence.reason.map(tracing::field::display);
        if is_first {
            tracing::warn!(target: TARGET, resource, reason, "{}", occurrence.message);
        } else {
            tracing::debug!(target: TARGET, resource, reason, "{}", occurrence.message);
        }
    }

    /// Notes that a quorum has voted, and returns whether that is news.
    pub(crate) fn record_quorum(&self) -> bool {
        self.lacks_quorum.load(Relaxed) && self.lacks_quorum.swap(false, Relaxed)
    }

    /// The task that logs counts and ends, unless it is running. It ends when no line can come due.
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

    /// Logs what was only counted so far, because the process is about to end.
    pub(crate) fn flush(&self, now: Moment) {
        let counts: Vec<_> = lock(&self.state)
            .open
            .values_mut()
            .filter_map(|incident| incident.take_count(now))
            .collect();
        counts.iter().for_each(Incident::log_count);
    }

    /// Returns whether more lines can come due.
    fn log_due(&self, now: Moment) -> bool {
        let mut ends = Vec::new();
        let mut counts = Vec::new();
        let mut has_more = false;
        let mut state = lock(&self.state);
        state.open.retain(|kind, incident| {
            let can_end = *kind != NO_QUORUM || !self.lacks_quorum.load(Relaxed);
            if can_end && now.since(incident.latest) >= INCIDENT_QUIET {
                ends.push(incident.clone());
                return false;
            }
            if now.since(incident.logged_at) >= INCIDENT_COUNT {
                counts.extend(incident.take_count(now));
            }
            has_more |= can_end || !incident.unlogged.is_empty();
            true
        });
        state.has_reporter = has_more;
        // A subscriber may block.
        drop(state);
        counts.iter().for_each(Incident::log_count);
        ends.iter().for_each(Incident::log_end);
        has_more
    }
}

impl Incident {
    fn begin(kind: IncidentKind, now: Moment) -> Self {
        Self {
            kind,
            began: now,
            latest: now,
            logged_at: now,
            count: 1,
            unlogged: Vec::new(),
            latest_reason: None,
        }
    }

    fn add(&mut self, occurrence: &Occurrence, now: Moment) {
        self.count += 1;
        self.latest = now;
        self.latest_reason.clone_from(&occurrence.reason);
        if self.unlogged.len() < MOST_NAMES && !self.unlogged.contains(&occurrence.resource) {
            self.unlogged.push(occurrence.resource.clone());
        }
    }

    /// A copy to be logged, if anything has occurred since the last line.
    fn take_count(&mut self, now: Moment) -> Option<Self> {
        if self.unlogged.is_empty() {
            return None;
        }
        let copy = self.clone();
        self.unlogged.clear();
        self.logged_at = now;
        Some(copy)
    }

    fn log_count(&self) {
        self.log(format_args!("{} so far", self.kind.0));
    }

    fn log_end(&self) {
        let counted = self.kind.0;
        if self.kind == NO_QUORUM {
            self.log(format_args!("a quorum is back; {counted} in all"));
        } else if self.count > 1 {
            self.log(format_args!(
                "{counted} in all, and no new one for {}",
                Rounded(INCIDENT_QUIET)
            ));
        }
    }

    /// An end is a warning too, or a filter that shows the start would hide it and its count.
    fn log(&self, text: std::fmt::Arguments<'_>) {
        let resources = (!self.unlogged.is_empty()).then_some(&self.unlogged);
        tracing::warn!(
            target: TARGET,
            count = self.count,
            first_to_last = %Rounded(self.latest.since(self.began)),
            including = resources.map(tracing::field::debug),
            last_reason = self.latest_reason.as_ref().map(tracing::field::display),
            "{text}"
        );
    }
}
