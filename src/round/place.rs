//! One task's place in the [local queue](LocalQueue) of a lock. The queue decides who is next; this
//! file sends the commands that follow from it.

use std::sync::Arc;

use tokio::time::timeout_at;

use crate::coordinator::Masters;
use crate::coordinator::local_queue::{Access, LocalQueue, Successor, Task, Turn, WakeSource};
use crate::core::Lease;
use crate::format::permits;
use crate::format::token::Token;
use crate::master::{Action, Command};

/// A place in a local queue. Dropping it lets the next task go ahead, or else the next process.
pub(crate) struct Place {
    masters: Arc<Masters>,
    key: Arc<[u8]>,
    task: Task,
    has_left: bool,
}

impl Place {
    /// Enters at the end of the queue, or at the old position of `arrival`. Also returns whether
    /// the task may try at once: it wants an exclusive lock, there was no queue, and no other
    /// process has waited recently.
    pub(crate) fn enter(
        masters: &Arc<Masters>,
        key: &Arc<[u8]>,
        access: Access,
        arrival: Option<u64>,
    ) -> (Self, bool) {
        let (task, is_first) = masters
            .local_queues
            .enter(key, masters.name, access, arrival);
        let place = Self {
            masters: masters.clone(),
            key: key.clone(),
            task,
            has_left: false,
        };
        (place, is_first)
    }

    pub(crate) fn arrival(&self) -> u64 {
        self.task.arrival
    }

    pub(crate) fn is_head(&self) -> bool {
        self.with_queue(|queue| queue.is_head(self.task.arrival)) != Some(false)
    }

    /// Waits until this task is the head, or the queue is overdue.
    pub(crate) async fn turn(&self) -> Turn {
        loop {
            let turn = self.with_queue(|queue| queue.take_turn(self.task.arrival));
            match turn.unwrap_or(Ok(Turn::AlreadyHead)) {
                Ok(turn) => return turn,
                Err(overdue_at) => drop(timeout_at(overdue_at, self.woken()).await),
            }
        }
    }

    /// Waits for a notification that the lock may be free.
    pub(crate) async fn woken(&self) {
        self.task.wake_up.notified().await;
    }

    /// See [`LocalQueue::take_offer`].
    pub(crate) fn take_offer(&self, permits: u16) -> Option<u16> {
        self.with_queue(|queue| queue.take_offer(self.task.arrival, permits))?
    }

    /// Records that the task holds the exclusive lock. The place then stays with the task's claim,
    /// so that the release decides who is next.
    pub(crate) fn become_holder(&self, lease: Lease) {
        let validity = lease.validity(self.masters.clock.now());
        self.with_queue(|queue| queue.become_holder(&self.task, validity));
    }

    /// See [`LocalQueue::forgo_turn`].
    pub(crate) fn forgo_turn(&self) {
        self.with_queue(|queue| queue.forgo_turn(self.task.arrival));
    }

    /// Leaves the queue after acquiring a read lock, and lets the next waiter try, who may be a
    /// reader too.
    pub(crate) fn admit_next(mut self) {
        let successor = self.choose_successor();
        self.leave(successor == Successor::WokenByMaster);
    }

    fn choose_successor(&self) -> Successor {
        self.with_queue(|queue| queue.choose_successor(&self.task))
            .unwrap_or(Successor::WokenByMaster)
    }

    /// Leaves the local queue. The last task to leave also takes this process out of the masters'
    /// queues, and passes unused offers of permits on to other processes.
    fn leave(&mut self, must_wake_next: bool) {
        self.has_left = true;
        let queues = &self.masters.local_queues;
        let remainder = queues
            .leave(&self.key, self.task.arrival)
            .unwrap_or_default();
        if !must_wake_next && !remainder.others_may_wait && remainder.offered_permits.is_empty() {
            return;
        }
        match self.task.access {
            Access::OneOf(_) => {
                self.notify_masters(Action::Leave(self.task.client), self.key.clone());
                for number in remainder.offered_permits {
                    self.wake_next_process(permits::permit(&self.key, number));
                }
            }
            Access::Exclusive | Access::Shared => self.wake_next_process(self.key.clone()),
        }
        if !must_wake_next {
            // Another thread may have started a new local queue and joined a master's queue before
            // the commands above were sent. They cancel that join, so wake the new head to repeat
            // it.
            let has_joined = |source| source != WakeSource::NotJoined;
            queues.notify(&self.key, has_joined, has_joined);
        }
    }

    /// Wakes the next process, by sending a release with a token that no lock has. That deletes
    /// nothing.
    fn wake_next_process(&self, key: Arc<[u8]>) {
        self.notify_masters(Action::ReleaseAndWake(self.task.client), key);
    }

    fn notify_masters(&self, action: Action, key: Arc<[u8]>) {
        let command = Command::new(action, key, Token::none(false));
        for master in &self.masters.all {
            let has_queue = || {
                master
                    .queue_server()
                    .is_some_and(|its| !its.is_only_for_fair_requests)
            };
            if matches!(action, Action::ReleaseAndWake(_)) || has_queue() {
                master.send_unawaited(&command);
            }
        }
    }

    /// Calls `visit` with the lock's local queue. The queue may be gone if this task was dropped
    /// from it as a former holder.
    pub(crate) fn with_queue<T>(&self, visit: impl FnOnce(&mut LocalQueue) -> T) -> Option<T> {
        self.masters.local_queues.with_queue(&self.key, visit)
    }

    /// Called before the release is sent. Returns whether the release must wake another process.
    /// `was_refused`: some master did not grant the lock to this holder.
    pub(super) fn prepare_release(&self, was_refused: bool) -> bool {
        let wakes = match self.choose_successor() {
            Successor::LocalTask => false,
            Successor::WokenByMaster => true,
            // A waiter finds the holder through the token in the key. A master that refused this
            // holder lacks its token, so waiters that queue there could not announce themselves.
            Successor::Nobody => was_refused,
        };
        // Waiters for a semaphore don't notify the holders of its permits, so a permit's release
        // always wakes.
        wakes || permits::parse_key(&self.key).is_some()
    }

    /// Called once the release is queued on all connections. Lets the next task try.
    pub(super) fn finish_release(mut self, is_min_hold: bool) {
        // Such a release wakes nobody, but the next process must learn when the minimum hold ends.
        if is_min_hold && self.with_queue(LocalQueue::take_wake_up_due) == Some(true) {
            self.wake_next_process(self.key.clone());
        }
        self.leave(false);
        if permits::parse_key(&self.key).is_some() {
            let has_no_queue = |source| source == WakeSource::Backoff;
            self.masters
                .local_queues
                .notify(&self.key, |_| false, has_no_queue);
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // After a fork, a thread of the parent may have had the queue locked.
        if !self.has_left && !self.masters.is_forked() {
            self.leave(false);
        }
    }
}
