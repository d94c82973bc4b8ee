//! Logs the warnings about one master, once per `Redlock` however many connections there are.

use std::collections::{BTreeSet, HashSet};
use std::mem;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use crate::master::{Eligibility, Fault, Topic, WarningCallback};
use crate::runtime::log::{log, text};
use crate::runtime::mutex::lock;
use crate::runtime::per_process::{Inherited, PerProcess};
use crate::settings::risk::Risk;
use crate::settings::timing::INCIDENT_ENDS_AFTER;
use crate::text::Rounded;

/// Users' log filters may name this target, so it does not follow the module's path.
const TARGET: &str = "redquorum::master::redis::server_info::log";

pub(crate) struct MasterLog {
    master: Arc<str>,
    on_warning: WarningCallback,
    accepted_risks: BTreeSet<Risk>,
    /// Whether a quarantine after an outage has been logged. All masters share this flag.
    is_quarantine_logged: Arc<AtomicBool>,
    warned_topics: Inherited<HashSet<Topic>>,
    vote: PerProcess<Mutex<LoggedVote>>,
}

#[derive(Default)]
struct LoggedVote {
    /// The number of connections on which the master has no vote.
    failing_connections: usize,
    /// When the master last had no vote. `None` before any failure, and after a logged recovery.
    last_failure: Option<Instant>,
    /// Whether the master has had an outage since its last logged recovery.
    had_outage: bool,
    /// Whether the master has been quarantined since its last logged recovery.
    had_quarantine: bool,
}

/// A change in the master's ability to vote that should be logged.
#[derive(Debug, PartialEq)]
enum VoteChange {
    Lost,
    /// The first fault is a quarantine, with this time left.
    Quarantine(Duration),
    QuarantineAfterOutage,
    Back,
}

impl LoggedVote {
    /// Returns the change to log, if any. A flapping master, as under overload, counts as failed
    /// until it has had no fault for `INCIDENT_ENDS_AFTER`.
    fn update(&mut self, fault: Option<&Fault>, now: Instant) -> Option<VoteChange> {
        if self.failing_connections > 0 {
            self.last_failure = Some(now);
        }
        match fault {
            Some(Fault::Quarantined { remaining }) => {
                let change = if self.had_outage {
                    VoteChange::QuarantineAfterOutage
                } else {
                    VoteChange::Quarantine(*remaining)
                };
                (!mem::replace(&mut self.had_quarantine, true)).then_some(change)
            }
            Some(_) => (!mem::replace(&mut self.had_outage, true)).then_some(VoteChange::Lost),
            None if now - self.last_failure? >= INCIDENT_ENDS_AFTER => {
                *self = Self::default();
                Some(VoteChange::Back)
            }
            None => None,
        }
    }
}

impl MasterLog {
    pub(crate) fn new(master: Arc<str>, eligibility: &Eligibility) -> Self {
        Self {
            master,
            on_warning: eligibility.on_warning.clone(),
            accepted_risks: eligibility.accepted_risks.clone(),
            is_quarantine_logged: eligibility.is_quarantine_logged.clone(),
            warned_topics: Inherited::default(),
            vote: PerProcess::new(),
        }
    }

    /// Reports the first warning on each topic, unless its risk is accepted.
    pub(crate) fn warn(&self, topic: Topic, warning: &str) {
        let is_accepted = topic
            .risk()
            .is_some_and(|risk| self.accepted_risks.contains(&risk));
        let is_first = lock(&self.warned_topics).insert(topic);
        if is_first && !is_accepted {
            let master = &self.master;
            log!(
                WARN,
                target: TARGET,
                master = text(master),
                topic = text(topic),
                "{warning}"
            );
            (self.on_warning)(master, topic, warning);
        }
    }

    /// Lets the next warning on this topic be reported again.
    pub(crate) fn resolve(&self, topic: Topic) {
        lock(&self.warned_topics).remove(&topic);
    }

    pub(crate) fn log_no_wake_ups(&self) {
        let is_first = lock(&self.warned_topics).insert(Topic::Waking);
        if is_first {
            log!(
                INFO,
                target: TARGET,
                master = text(&self.master),
                "it can't wake this process when a lock is released: waiting by backoff alone"
            );
        }
    }

    pub(crate) fn vote_log(&self) -> VoteLog<'_> {
        VoteLog {
            log: self,
            is_failing: false,
        }
    }
}

/// Reports to the master's log whether one connection can vote. The vote counts as lost when the
/// first connection fails, and as back when the last recovers.
pub(crate) struct VoteLog<'a> {
    log: &'a MasterLog,
    is_failing: bool,
}

impl VoteLog<'_> {
    pub(crate) fn report(&mut self, fault: Option<&Fault>) {
        let mut vote = lock(&self.log.vote);
        vote.failing_connections -= usize::from(self.is_failing);
        self.is_failing = fault.is_some();
        vote.failing_connections += usize::from(self.is_failing);
        let change = vote.update(fault, Instant::now());
        drop(vote);
        let MasterLog {
            master,
            is_quarantine_logged,
            ..
        } = self.log;
        match change {
            Some(VoteChange::Lost) => log!(
                WARN,
                target: TARGET,
                master = text(master),
                fault = fault.map(text),
                "the master has no vote"
            ),
            // On a new server, this is the first line that a user sees.
            Some(VoteChange::Quarantine(remaining)) => log!(
                WARN,
                target: TARGET,
                master = text(master),
                "the server has just started, taken over or lost its data, so it grants no locks for {}; in a test, and only there, add ?restart_quarantine=false to its URL, or with `redis_clients` call `restart_quarantine(false)`",
                Rounded(remaining)
            ),
            // Log the quarantine, or the outage would seem to go on. Masters that fail together
            // return together, so only the first master logs its quarantine.
            Some(VoteChange::QuarantineAfterOutage) => {
                let was_logged = is_quarantine_logged.swap(true, Relaxed);
                if !was_logged {
                    log!(
                        WARN,
                        target: TARGET,
                        master = text(master),
                        fault = fault.map(text),
                        "a first master is back, but may not vote yet"
                    );
                }
            }
            Some(VoteChange::Back) => {
                is_quarantine_logged.store(false, Relaxed);
                log!(
                    INFO,
                    target: TARGET,
                    master = text(master),
                    "the master votes again, and has done so for {}",
                    Rounded(INCIDENT_ENDS_AFTER)
                );
            }
            _ => {}
        }
    }
}

impl Drop for VoteLog<'_> {
    fn drop(&mut self) {
        lock(&self.log.vote).failing_connections -= usize::from(self.is_failing);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_that_comes_and_goes_is_lost_once_and_back_once() {
        let start = Instant::now();
        let mut vote = LoggedVote::default();
        let mut changes = Vec::new();
        for second in 0..100 {
            let fault = (second <= 60 && second % 2 == 0).then_some(&Fault::Replica);
            vote.failing_connections = usize::from(fault.is_some());
            let change = vote.update(fault, start + Duration::from_secs(second));
            changes.extend(change.map(|change| (second, change)));
        }
        assert_eq!(changes, [(0, VoteChange::Lost), (70, VoteChange::Back)]);
    }
}
