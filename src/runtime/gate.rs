//! A bounded queue in which tasks wait until they are let in, in order of arrival. The gate is
//! *closed* while tasks wait. Unlike with a semaphore, a task that is let in holds no permit, so a
//! future that is no longer polled can't block the others.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::mutex::lock;

pub(crate) const CAPACITY: usize = 65_536;

#[derive(Default)]
pub(crate) struct Gate {
    /// Each waiter with the time of its arrival.
    queue: Mutex<VecDeque<(Instant, oneshot::Sender<Instant>)>>,
    /// Changed only while the queue is locked.
    is_closed: AtomicBool,
    passed: AtomicUsize,
}

impl Gate {
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }

    pub(crate) fn waiting(&self) -> usize {
        lock(&self.queue).len()
    }

    /// Queues a caller that arrived at `since`, or returns `None` if the queue is full. If the gate
    /// was open, calls `on_closed`, which must start a task that wakes the waiters and reopens it.
    /// The receiver gets the time at which the caller is woken.
    pub(crate) fn join(
        &self,
        since: Instant,
        on_closed: impl FnOnce(),
    ) -> Option<oneshot::Receiver<Instant>> {
        let mut queue = lock(&self.queue);
        if queue.len() >= CAPACITY {
            return None;
        }
        let (wake, woken) = oneshot::channel();
        let position = queue.partition_point(|(arrived, _)| *arrived <= since);
        queue.insert(position, (since, wake));
        if !self.is_closed.swap(true, Relaxed) {
            on_closed();
        }
        Some(woken)
    }

    /// Wakes up to `room` tasks, skipping cancelled ones. Returns how many it has woken.
    pub(crate) fn wake(&self, room: usize) -> usize {
        let mut queue = lock(&self.queue);
        let now = Instant::now();
        let mut woken = 0;
        while queue
            .front()
            .is_some_and(|(_, first)| woken < room || first.is_closed())
        {
            let (_, first) = queue.pop_front().expect("the queue is not empty");
            woken += usize::from(first.send(now).is_ok());
        }
        woken
    }

    /// Records that a task which was woken has been polled, and goes on.
    pub(crate) fn record_passed(&self) {
        self.passed.fetch_add(1, Relaxed);
    }

    /// How many woken tasks have gone on so far. The number wraps around.
    pub(crate) fn passed(&self) -> usize {
        self.passed.load(Relaxed)
    }

    /// Opens the gate if nobody waits. Returns whether the gate is open.
    pub(crate) fn try_open(&self) -> bool {
        let queue = lock(&self.queue);
        self.is_closed.store(!queue.is_empty(), Relaxed);
        queue.is_empty()
    }
}
