//! Log lines about one master, written once per `Redlock` however many connections it has.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};

use crate::events::{Event, Observer, Topic};
use crate::master::Fault;
use crate::runtime::mutex::lock;
use crate::runtime::per_process::{Inherited, PerProcess};

pub(crate) struct Notices {
    master: Arc<str>,
    observer: Observer,
    topics: Inherited<HashSet<Topic>>,
    vote: PerProcess<Mutex<Vote>>,
}

#[derive(Default)]
struct Vote {
    /// On how many connections the master has no vote.
    failing: usize,
    is_logged_as_lost: bool,
    /// Whether a quarantine was logged since the master last voted.
    is_quarantine_logged: bool,
}

impl Notices {
    pub(crate) fn new(master: Arc<str>, observer: Observer) -> Self {
        Self {
            master,
            observer,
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
        // Without a line of its own, a quarantine would look like more of the outage before it.
        let is_new_quarantine =
            matches!(fault, Some(Fault::Quarantined { .. })) && !vote.is_quarantine_logged;
        if vote.is_logged_as_lost == (vote.failing > 0) && !is_new_quarantine {
            return;
        }
        vote.is_quarantine_logged = is_new_quarantine;
        vote.is_logged_as_lost = vote.failing > 0;
        let master = &self.notices.master;
        match fault {
            Some(fault) => tracing::warn!(%master, %fault, "the master has no vote"),
            None => tracing::info!(%master, "the master votes again"),
        }
    }
}

impl Drop for VoteLog<'_> {
    fn drop(&mut self) {
        lock(&self.notices.vote).failing -= usize::from(self.is_failing);
    }
}
