//! One task's place in the [local queue](LocalQueue) of a lock. The queue decides who is next; this
//! file sends the commands that follow from it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout_at;

use crate::coordinator::Masters;
use crate::coordinator::local_queue::{Access, LocalQueue, Remainder, Successor, Task, Turn};
use crate::core::Lease;
use crate::format::permits;
use crate::format::token::ClientName;
use crate::master::Command;
use crate::round::claim::Claim;
use crate::round::streak::{Heir, StreakTerms};

/// A place in a local queue. Dropping it lets the next task go ahead, or else the next process.
pub(crate) struct Place {
    masters: Arc<Masters>,
    key: Arc<[u8]>,
    task: Task,
    has_left: bool,
    /// Where the holder leaves its lease for this task.
    heir: Option<Arc<Heir>>,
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
            heir: None,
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

    /// Lets a holder on the same terms pass its lease to this task.
    pub(crate) fn accept_takeover(&mut self, terms: &StreakTerms) {
        if self.heir.is_none() {
            let heir = self.heir.insert(Heir::new(terms.clone())).clone();
            self.with_queue(|queue| queue.mark_heir(self.task.arrival, heir));
        }
    }

    /// Takes the lock that a holder has passed to this task, if any.
    pub(crate) fn take_over(&self) -> Option<(Box<Claim>, Lease)> {
        self.heir.as_ref()?.take()
    }

    /// See [`LocalQueue::heir_of`].
    pub(super) fn heir(&self, streak: Duration) -> Option<Arc<Heir>> {
        let heir = self.with_queue(|queue| queue.heir_of(&self.task, streak))??;
        heir.downcast().ok()
    }

    /// Called once the next task has been offered the lease. Wakes that task.
    pub(super) fn finish_takeover(mut self) {
        self.with_queue(|queue| queue.record_takeover(&self.task));
        self.leave(false);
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

    /// Takes this process out of the masters' queues, while the task backs off.
    pub(crate) fn leave_masters(&self) {
        let begin = |queue: &mut LocalQueue| {
            let is_head = queue.is_head(self.task.arrival);
            is_head.then(|| queue.begin_backoff())
        };
        self.pass_on(self.with_queue(begin).flatten().unwrap_or_default());
    }

    /// Leaves the local queue. The last task to leave also takes this process out of the masters'
    /// queues.
    fn leave(&mut self, must_call_next: bool) {
        self.has_left = true;
        // The release of a lease that was not taken over must come before the next task's attempt.
        if let Some(heir) = self.heir.take() {
            heir.close();
        }
        let remainder = self
            .masters
            .local_queues
            .leave(&self.key, self.task.arrival);
        let mut remainder = remainder.unwrap_or_default();
        remainder.others_may_wait |= must_call_next;
        self.pass_on(remainder);
    }

    /// Leaves the masters' queues, which then call the next process. For a semaphore they do so for each
    /// permit that they had promised to this one.
    fn pass_on(&self, remainder: Remainder) {
        self.remove_names(&remainder.former_names);
        if !remainder.others_may_wait {
            return;
        }
        let calls = remainder.calls.latest.iter();
        let mut numbers = BTreeSet::from_iter(calls.map(|call| call.number));
        if numbers.is_empty() {
            numbers.insert(0);
        }
        for number in numbers {
            let key = match self.task.access {
                Access::OneOf(_) => permits::permit(&self.key, number),
                Access::Exclusive | Access::Shared => self.key.clone(),
            };
            send_leave(&self.masters, key, self.task.client);
        }
        // Another thread may have joined for the next task just before, and has now lost that entry.
        let queues = &self.masters.local_queues;
        queues.on_reminded(self.task.client, &self.key);
    }

    /// Called once a quorum has taken this task's join, so that no other name need keep its place.
    pub(crate) fn confirm_join(&self) {
        let take = |queue: &mut LocalQueue| {
            let is_head = queue.is_head(self.task.arrival);
            is_head.then(|| queue.take_former_names())
        };
        self.remove_names(&self.with_queue(take).flatten().unwrap_or_default());
    }

    /// Each name leaves over its own connections. Over others, the command could arrive after that name's
    /// next join.
    fn remove_names(&self, names: &[ClientName]) {
        let queues = &self.masters.local_queues;
        for masters in names.iter().filter_map(|name| queues.client(*name)) {
            send_leave(&masters, self.key.clone(), masters.name);
            queues.on_reminded(masters.name, &self.key);
        }
    }

    /// Calls `visit` with the lock's local queue. The queue may be gone if this task was dropped
    /// from it as a former holder.
    pub(crate) fn with_queue<T>(&self, visit: impl FnOnce(&mut LocalQueue) -> T) -> Option<T> {
        self.masters.local_queues.with_queue(&self.key, visit)
    }

    /// Called before the release is sent. Returns who tries next, and whether the release must call
    /// another process.
    pub(super) fn prepare_release(&self) -> (Successor, bool) {
        let successor = self.choose_successor();
        // Waiters for a semaphore don't notify the holders of its permits, so a permit's release
        // always calls.
        let must_call = successor == Successor::WokenByMaster || self.is_permit();
        (successor, must_call)
    }

    /// Called once the release is queued on all connections. Lets the next task try.
    pub(super) fn finish_release(mut self, is_min_hold: bool) {
        let is_permit = self.is_permit();
        // Such a release calls nobody, but the next process must learn when the minimum hold ends.
        if is_min_hold {
            let others_may_wait = self.with_queue(LocalQueue::take_wake_up_due) == Some(true);
            self.pass_on(Remainder {
                others_may_wait: others_may_wait || is_permit,
                ..Remainder::default()
            });
        }
        // A join that comes first finds the lock held, so a call must follow the release.
        if self.with_queue(|queue| queue.may_be_overtaken(&self.task)) == Some(true) {
            send_leave(&self.masters, self.key.clone(), ClientName::NOBODY);
        }
        self.leave(false);
        if is_permit {
            self.masters.local_queues.on_released(&self.key);
        }
    }

    fn is_permit(&self) -> bool {
        permits::parse_key(&self.key).is_some()
    }
}

fn send_leave(masters: &Masters, key: Arc<[u8]>, name: ClientName) {
    let leave = Command::leave(key, name);
    for master in &masters.all {
        if master.keeps_queues() || master.is_connecting() {
            master.send_unawaited(&leave);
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
