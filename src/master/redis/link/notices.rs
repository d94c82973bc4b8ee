//! Log lines about one master, written once per `Redlock` however many connections it has.

use std::collections::HashSet;
use std::mem;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use tokio::time::Instant;

use crate::events::{Event, Observer, Topic};
use crate::master::{Eligibility, Fault};
use crate::rounded::Rounded;
use crate::runtime::mutex::lock;
use crate::runtime::per_process::{Inherited, PerProcess};
use crate::timing::INCIDENT_QUIET;

pub(crate) struct Notices {
    master: Arc<str>,
    observer: Observer,
    /// Shared by all masters.
    is_quarantine_logged: Arc<AtomicBool>,
    topics: Inherited<HashSet<Topic>>,
    vote: PerProcess<Mutex<Vote>>,
}

#[derive(Default)]
struct Vote {
    /// On how many connections the master has no vote.
    failing: usize,
    /// `None` while the log says that it votes.
    last_failure: Option<Instant>,
    /// What it has been through since the log last said that it votes.
    had_outage: bool,
    had_quarantine: bool,
}

/// What is worth a line.
#[derive(Debug, PartialEq)]
enum Change {
    Lost,
    QuarantineAfterOutage,
    Back,
}

impl Vote {
    /// A vote that comes and goes, as under overload, counts as lost until it has been steady.
    fn update(&mut self, fault: Option<&Fault>, now: Instant) -> Option<Change> {
        if self.failing > 0 {
            self.last_failure = Some(now);
        }
        match fault {
            Some(Fault::Quarantined { .. }) => {
                let change = if self.had_outage {
                    Change::QuarantineAfterOutage
                } else {
                    Change::Lost
                };
                (!mem::replace(&mut self.had_quarantine, true)).then_some(change)
            }
            Some(_) => (!mem::replace(&mut self.had_outage, true)).then_some(Change::Lost),
            None if now - self.last_failure? >= INCIDENT_QUIET => {
                *self = Self::default();
                Some(Change::Back)
            }
            None => None,
        }
    }
}

impl Notices {
    pub(crate) fn new(master: Arc<str>, eligibility: &Eligibility) -> Self {
        Self {
            master,
            observer: eligibility.observer,
            is_quarantine_logged: eligibility.is_quarantine_logged.clone(),
            topics: Inherited::default(),
            vote: PerProcess::new(),
        }
    }

    /// Reports the first warning on each topic.
    pub(crate) fn warn(&self, topic: Topic, text: &str) {
        if lock(&self.topics).insert(topic) {
            let master = &self.master;
            tracing::warn!(%master, %topic, "{text}");
            self.observer.emit(Event::Warning {
                master,
                topic,
                text,
            });
        }
    }

    /// Lets the next warning on this topic be reported again.
    pub(crate) fn resolve(&self, topic: Topic) {
        lock(&self.topics).remove(&topic);
    }

    pub(crate) fn log_no_wake_ups(&self) {
        if lock(&self.topics).insert(Topic::Waking) {
            tracing::info!(
                master = %self.master,
                "it can't wake this process when a lock is released: waiting by backoff alone"
            );
        }
    }

    pub(crate) fn vote_log(&self) -> VoteLog<'_> {
        VoteLog {
            notices: self,
            is_failing: false,
        }
    }
}

/// One connection's part in the log. The vote is lost when the first connection fails, and back when the last recovers.
pub(crate) struct VoteLog<'a> {
    notices: &'a Notices,
    is_failing: bool,
}

impl VoteLog<'_> {
    pub(crate) fn report(&mut self, fault: Option<&Fault>) {
        let mut vote = lock(&self.notices.vote);
        vote.failing -= usize::from(self.is_failing);
        self.is_failing = fault.is_some();
        vote.failing += usize::from(self.is_failing);
        let change = vote.update(fault, Instant::now());
        let fault = fault.map(tracing::field::display);
        let Notices {
            master,
            is_quarantine_logged,
            ..
        } = self.notices;
        match change {
            Some(Change::Lost) => tracing::warn!(%master, fault, "the master has no vote"),
            // Without a line, a quarantine would look like more of the outage before it. Masters
            // that fail together return together, so one line stands for all.
            Some(Change::QuarantineAfterOutage) if !is_quarantine_logged.swap(true, Relaxed) => {
                tracing::warn!(%master, fault, "a first master is back, but may not vote yet");
            }
            Some(Change::Back) => {
                is_quarantine_logged.store(false, Relaxed);
                tracing::info!(%master, "the master votes again, and has done so for {}", Rounded(INCIDENT_QUIET));
            }
            _ => {}
        }
    }
}

impl Drop for VoteLog<'_> {
    fn drop(&mut self) {
        lock(&self.notices.vote).failing -= usize::from(self.is_failing);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_vote_that_comes_and_goes_is_lost_once_and_back_once() {
        let start = Instant::now();
        let mut vote = Vote::default();
        let mut changes = Vec::new();
        for second in 0..100 {
            let fault = (second <= 60 && second % 2 == 0).then_some(&Fault::Replica);
            vote.failing = usize::from(fault.is_some());
            let change = vote.update(fault, start + Duration::from_secs(second));
            changes.extend(change.map(|change| (second, change)));
        }
        assert_eq!(changes, [(0, Change::Lost), (70, Change::Back)]);
    }
}
