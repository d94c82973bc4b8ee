//! A bounded queue in which tasks wait, in order of arrival, until there is room for more work.
//!
//! Unlike with a semaphore, futures that are no longer polled can't block others. A task that is
//! woken holds nothing, and takes its [pass](super::passes) itself.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::mutex::lock;
use super::passes::Passes;
use crate::settings::timing::ADMISSION_TICK;

#[derive(Default)]
pub(crate) struct Gate {
    /// Each waiter with the time of its arrival.
    queue: Mutex<VecDeque<(Instant, oneshot::Sender<()>)>>,
    /// The length of the queue, to be read without its lock.
    waiting: AtomicUsize,
    pub(crate) passes: Passes,
}

impl Gate {
    pub(crate) fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Queues a caller that arrived at `since`, or returns `None` if `max_waiting` tasks already
    /// wait. The receiver completes when there may be room for the caller.
    ///
    /// `room` maps the number of active tasks to the number of waiters that may be woken. A task on
    /// `runtime` calls it periodically until the queue is empty.
    pub(crate) fn join(
        self: &Arc<Self>,
        since: Instant,
        max_waiting: usize,
        runtime: &Handle,
        room: impl Fn(usize) -> usize + Send + 'static,
    ) -> Option<oneshot::Receiver<()>> {
        let mut queue = lock(&self.queue);
        if queue.len() >= max_waiting {
            return None;
        }
        let (wake, woken) = oneshot::channel();
        let position = queue.partition_point(|(arrived, _)| *arrived <= since);
        queue.insert(position, (since, wake));
        self.waiting.store(queue.len(), Ordering::Relaxed);
        if queue.len() == 1 {
            runtime.spawn(self.clone().run(room));
        }
        Some(woken)
    }

    async fn run(self: Arc<Self>, room: impl Fn(usize) -> usize) {
        while self.wake(room(self.passes.tick())) > 0 {
            sleep(ADMISSION_TICK).await;
        }
    }

    /// Wakes up to `room` tasks, skipping cancelled ones. Returns how many still wait.
    fn wake(&self, mut room: usize) -> usize {
        let mut queue = lock(&self.queue);
        while queue
            .front()
            .is_some_and(|(_, first)| room > 0 || first.is_closed())
        {
            let (_, first) = queue.pop_front().expect("the queue is not empty");
            let is_woken = first.send(()).is_ok();
            if is_woken {
                room -= 1;
            }
        }
        self.waiting.store(queue.len(), Ordering::Relaxed);
        queue.len()
    }
}
