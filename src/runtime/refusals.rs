//! Finds the work under a guard that a drain has refused a further lock.
//!
//! A request does not show whether its caller has a guard. But if the task whose request was refused
//! later gives a guard up, its work was probably left half done.

use std::collections::HashSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::thread::{self, ThreadId};

use tokio::task;

use super::mutex::lock;

/// If more callers than this were refused, each guard counts as held by one of them.
const MOST_CALLERS: usize = 100_000;

#[derive(PartialEq, Eq, Hash)]
enum Caller {
    Task(task::Id),
    Thread(ThreadId),
}

impl Caller {
    fn current() -> Self {
        task::try_id().map_or_else(|| Self::Thread(thread::current().id()), Self::Task)
    }
}

#[derive(Default)]
pub(crate) struct Refusals {
    callers: Mutex<HashSet<Caller>>,
    under_guards: AtomicUsize,
}

impl Refusals {
    /// Records that a request of the current task was refused.
    pub(crate) fn record(&self) {
        let mut callers = lock(&self.callers);
        if callers.len() < MOST_CALLERS {
            callers.insert(Caller::current());
        }
    }

    /// Records that the current task has released or dropped a guard.
    pub(crate) fn record_end_of_guard(&self) {
        let callers = lock(&self.callers);
        if callers.len() == MOST_CALLERS || callers.contains(&Caller::current()) {
            self.under_guards.fetch_add(1, SeqCst);
        }
    }

    /// How many guards were given up by a task that had been refused.
    pub(crate) fn under_guards(&self) -> usize {
        self.under_guards.load(SeqCst)
    }
}
