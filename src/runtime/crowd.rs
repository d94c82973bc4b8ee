//! Counts the *active* requests: those that were admitted, and have no result yet.
//!
//! A future that nobody polls stays active for ever, and must stop counting. Time alone does not
//! reveal it, because a task may wait long for a blocked thread too. But tasks run in the order in
//! which they were woken. So if a task that was woken later runs first, the others are not polled.
//!
//! Only the *watched* requests can show progress: those that were active when the watch began. Their
//! number can only fall, so requests that come and go later can't hide that they are idle.

use std::mem;
use std::sync::{Arc, Mutex};

use tokio::time::Instant;

use super::mutex::lock;

#[derive(Default)]
pub(crate) struct ActiveRequests(Mutex<State>);

#[derive(Default)]
struct State {
    /// Each new [`Active`] gets a clone.
    counter: Arc<()>,
    /// The earlier counters, whose clones belong to the watched requests.
    watched: Vec<Arc<()>>,
    /// When the watched requests were found idle, and how many they were.
    idle: Option<(Instant, usize)>,
}

/// Counts one request as active, until it is dropped.
pub(crate) struct Active {
    _counter: Arc<()>,
}

fn clones(counter: &Arc<()>) -> usize {
    Arc::strong_count(counter) - 1
}

impl State {
    fn count(&self) -> usize {
        clones(&self.counter) + self.watched()
    }

    fn watched(&self) -> usize {
        self.watched.iter().map(clones).sum()
    }

    fn idle_since(&self) -> Option<Instant> {
        let (since, count) = self.idle?;
        (count == self.watched()).then_some(since)
    }
}

impl ActiveRequests {
    pub(crate) fn add(&self) -> Active {
        let _counter = lock(&self.0).counter.clone();
        Active { _counter }
    }

    pub(crate) fn count(&self) -> usize {
        lock(&self.0).count()
    }

    /// Watches all requests that are active now, and returns their number.
    pub(crate) fn watch(&self) -> usize {
        let mut state = lock(&self.0);
        let counter = mem::take(&mut state.counter);
        state.watched.push(counter);
        state.watched.retain(|counter| clones(counter) > 0);
        state.idle = None;
        state.watched()
    }

    /// How many of the watched requests are still active.
    pub(crate) fn watched(&self) -> usize {
        lock(&self.0).watched()
    }

    /// Records that `count` watched requests have their replies, but that none has ended for a while.
    pub(crate) fn mark_idle(&self, count: usize) {
        lock(&self.0).idle = Some((Instant::now(), count));
    }

    pub(crate) fn are_idle(&self) -> bool {
        lock(&self.0).idle_since().is_some()
    }

    /// Records that a task which was woken at this time is running. If the watched requests have
    /// been idle since before then, no active request waits for the CPU, so none counts any longer.
    pub(crate) fn record_running(&self, woken: Instant) {
        let mut state = lock(&self.0);
        match state.idle_since() {
            Some(since) if since <= woken => *state = State::default(),
            Some(_) => {}
            None => state.idle = None,
        }
    }
}
