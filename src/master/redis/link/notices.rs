//! Log lines about one master, written once per `Redlock` however many connections it has.

use std::collections::HashSet;
use std::mem;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use crate::events::{Event, Observer, Topic};
use crate::master::{Eligibility, Fault};
use crate::runtime::mutex::lock;
use crate::runtime::per_process::{Inherited, PerProcess};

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
    is_logged_as_lost: bool,
    /// Whether it has been in quarantine since it last voted.
    was_quarantined: bool,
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
        let is_lost = vote.failing > 0;
        let was_lost = mem::replace(&mut vote.is_logged_as_lost, is_lost);
        let is_new_quarantine = matches!(fault, Some(Fault::Quarantined { .. }))
            && !mem::replace(&mut vote.was_quarantined, true);
        let Notices {
            master,
            is_quarantine_logged,
            ..
        } = self.notices;
        match fault {
            Some(fault) if !was_lost => tracing::warn!(%master, %fault, "the master has no vote"),
            // Without a line, a quarantine would look like more of the outage before it. Masters
            // that fail together return together, so one line stands for all.
            Some(fault) if is_new_quarantine && !is_quarantine_logged.swap(true, Relaxed) => {
                tracing::warn!(%master, %fault, "a first master is back, but may not vote yet");
            }
            None if was_lost && !is_lost => {
                vote.was_quarantined = false;
                is_quarantine_logged.store(false, Relaxed);
                tracing::info!(%master, "the master votes again");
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
