//! Counts the *active* requests: those that were admitted, and have no result yet.
//!
//! A future that nobody polls stays active for ever, and must stop counting. Time alone does not
//! reveal it, because a task may wait long for a blocked thread too. But tasks run in the order in
//! which they were woken. So if a task that was woken later runs first, the others are not polled.

use std::sync::{Arc, Mutex};

use tokio::time::Instant;

use super::mutex::lock;

#[derive(Default)]
pub(crate) struct ActiveRequests(Mutex<State>);

#[derive(Default)]
struct State {
    /// Each [`Active`] has a clone.
    counter: Arc<()>,
    /// When the requests were found idle, and how many they were.
    idle: Option<(Instant, usize)>,
}

/// Counts one request as active, until it is dropped.
pub(crate) struct Active {
    _counter: Arc<()>,
}

impl State {
    fn count(&self) -> usize {
        Arc::strong_count(&self.counter) - 1
    }

    fn idle_since(&self) -> Option<Instant> {
        let (since, count) = self.idle?;
        (count == self.count()).then_some(since)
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

    /// Records that the requests have their replies, but that none has ended for a while.
    pub(crate) fn mark_idle(&self) {
        let mut state = lock(&self.0);
        state.idle = Some((Instant::now(), state.count()));
    }

    pub(crate) fn are_idle(&self) -> bool {
        lock(&self.0).idle_since().is_some()
    }

    /// Records that a task which was woken at this time is running. If the requests have been idle
    /// since before then, they no longer count.
    pub(crate) fn record_running(&self, woken: Instant) {
        let mut state = lock(&self.0);
        match state.idle_since() {
            Some(since) if since <= woken => *state = State::default(),
            Some(_) => {}
            None => state.idle = None,
        }
    }
}
