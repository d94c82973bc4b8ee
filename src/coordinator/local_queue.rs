//! The local queue of one lock: the tasks of this process that want it, in order of arrival.
//!
//! Only the first task, the *head*, talks to the masters, so a thousand waiting tasks cost them no
//! more than one. The queue is a hint (S19): it decides who tries when, never who holds the lock.
//!
//! A task that gets an exclusive lock goes through these transitions: [`enter`](LocalQueue::enter),
//! [`take_turn`](LocalQueue::take_turn), [`become_holder`](LocalQueue::become_holder),
//! [`choose_successor`](LocalQueue::choose_successor) and [`leave`](LocalQueue::leave). Those that the
//! masters' messages cause are in `local_queue/messages.rs`.

mod messages;
mod task;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use smallvec::SmallVec;
use tokio::time::Instant;

pub(crate) use self::messages::{Call, Calls};
pub(crate) use self::task::{Access, AnyHeir, Task};
use super::lock_status::{LockStatus, RefusalKind};
use crate::core::streak::SHORTEST_STREAK;
use crate::format::token::ClientName;
use crate::settings::timing::{JOIN_TIMEOUT, POLL_INTERVAL, WAKE_REACTION};

/// The tasks of this process that want one lock. The queue exists while one of them wants the lock
/// or holds it exclusively, so it always has a head.
///
/// When the head leaves, the waiting task with the lowest arrival number succeeds it. But a task
/// that wins out of turn becomes the head at once. For example, task 1 is the head, and 2 and 3
/// wait. The queue becomes overdue, and 3 tries and wins. Now 3 is the head, and 1 and 2 wait. If 1
/// was the holder, its lease must be over, so it is dropped from the queue and only 2 waits.
pub(crate) struct LocalQueue {
    /// The task that talks to the masters, or holds the lock.
    head: Task,
    head_holds_lock: bool,
    /// What [`Self::take_turn`] returns to the head next.
    head_turn: Turn,
    /// The other tasks, by arrival number.
    waiting: BTreeMap<u64, Task>,
    /// The arrival number of the last task that had the lock, took an offer or forwent its turn.
    /// Any other task that leaves has given up waiting for a holder.
    last_served: Option<u64>,
    /// The arrival number of the last fair task. Up to that task, the queue [keeps the
    /// order](Self::keeps_order).
    last_fair: Option<u64>,
    /// When a waiting task may try out of turn, in case the head's future is not polled or its
    /// guard has outlived the lease.
    overdue_at: Instant,
    head_state: HeadState,
    /// The names under which this process may be in the masters' queues. Each runtime has its own, and
    /// that of an earlier head keeps the process's place until the present one has joined.
    names: SmallVec<[ClientName; 2]>,
    calls: Calls,
    /// Another process may be waiting for the lock, or this process is in the masters' queues.
    others_may_wait: bool,
    /// Another process has lately had the lock, or waited for it.
    has_met_others: bool,
    /// Since when the tasks of this process have passed the lock among themselves without waking
    /// another process.
    streak_began: Option<Instant>,
    /// The permits that were named as free for this process, and that no task has tried.
    offers: Vec<u16>,
    /// The master of each call for an unusable permit since the last usable one.
    declined: Vec<usize>,
    status: LockStatus,
}

/// Why a task's wait in the local queue has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Turn {
    /// The task was the head already.
    #[default]
    AlreadyHead,
    /// The previous head has left without waking another process, so the task tries at once.
    HandedOver,
    /// The task has become the head, and must join the masters' queues, behind other processes.
    MustJoin,
    /// The queue has not moved for too long, so the task may try although it is not the head.
    Overdue,
}

/// Whether the head is in the masters' queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HeadState {
    /// It has not joined yet, or holds the lock.
    NotJoined,
    Joined,
    /// No master will call it: there is no quorum, or none that keeps a queue for this client.
    BackingOff,
}

/// Who tries next when a lock is released.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Successor {
    /// A task of this process, whose attempt or fair join follows the release.
    LocalTask,
    /// A waiter that the masters have to call.
    WokenByMaster,
    /// Nobody is known to wait in the masters' queues.
    Nobody,
}

/// The result of [`LocalQueue::leave`].
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Departure {
    OthersRemain,
    /// The task was the last, so the caller must remove the queue.
    WasLast {
        /// Other processes may be waiting, and the next request must not overtake them.
        is_contended: bool,
    },
}

/// What the last task of a queue must pass on to other processes.
#[derive(Default)]
pub(crate) struct Remainder {
    pub(crate) others_may_wait: bool,
    pub(crate) calls: Calls,
    pub(crate) former_names: Vec<ClientName>,
}

// Transitions that tasks make.
impl LocalQueue {
    pub(super) fn new(head: Task, others_may_wait: bool) -> Self {
        Self {
            head,
            head_holds_lock: false,
            head_turn: Turn::AlreadyHead,
            waiting: BTreeMap::new(),
            last_served: None,
            last_fair: None,
            overdue_at: Instant::now() + POLL_INTERVAL,
            head_state: HeadState::NotJoined,
            names: SmallVec::new(),
            calls: Calls::default(),
            others_may_wait,
            has_met_others: others_may_wait,
            streak_began: None,
            offers: Vec::new(),
            declined: Vec::new(),
            status: LockStatus::default(),
        }
    }

    /// Adds a task. A task that returns with a lower arrival number than the head's becomes the
    /// head.
    pub(super) fn enter(&mut self, task: &Task) {
        let replaced = self.waiting.insert(task.arrival, task.clone());
        debug_assert!(replaced.is_none(), "a task has entered twice");
        if task.arrival < self.head.arrival {
            // It has lost its permit to another client, which has probably taken the others too.
            self.offers.clear();
            self.make_head(task);
        }
        self.debug_assert_invariants();
    }

    /// Records that the task with this arrival number is fair.
    pub(crate) fn mark_fair(&mut self, arrival: u64) {
        self.last_fair = self.last_fair.max(Some(arrival));
    }

    /// Records that the task with this arrival number would take over a lease.
    pub(crate) fn mark_heir(&mut self, arrival: u64, heir: AnyHeir) {
        let task = self.waiting.get_mut(&arrival).unwrap_or(&mut self.head);
        if task.arrival == arrival {
            task.heir = Some(heir);
        }
    }

    /// Records that the holder, which is about to leave, has passed its lease to the next task.
    pub(crate) fn record_takeover(&mut self, holder: &Task) {
        if self.is_head(holder.arrival) && self.head_holds_lock {
            self.last_served = Some(holder.arrival);
            self.head_turn = Turn::HandedOver;
        }
        self.debug_assert_invariants();
    }

    /// Gives the task its turn if it is the head, or the first to ask since the queue became
    /// overdue. Otherwise returns when to ask again.
    pub(crate) fn take_turn(&mut self, arrival: u64) -> Result<Turn, Instant> {
        let now = Instant::now();
        if self.keeps_order() {
            // A task that was replaced as overdue takes its place back as soon as it asks.
            let is_earlier = !self.head_holds_lock && arrival < self.head.arrival;
            if is_earlier || self.overdue_at <= now {
                self.replace_overdue_head(arrival);
            }
            if self.is_head(arrival) {
                self.confirm_head_is_active(POLL_INTERVAL);
            }
        }
        let turn = if self.is_head(arrival) {
            Ok(mem::take(&mut self.head_turn))
        } else if self.overdue_at <= now {
            self.overdue_at = now + POLL_INTERVAL;
            Ok(Turn::Overdue)
        } else {
            Err(self.overdue_at)
        };
        self.debug_assert_invariants();
        turn
    }

    /// Lets another task talk to the masters, where it would otherwise try out of turn. After a
    /// holder that is the next task. After a head that is not polled, it is the task that asks.
    fn replace_overdue_head(&mut self, asking: u64) {
        let next = if self.head_holds_lock {
            self.waiting.values().next()
        } else {
            self.waiting.get(&asking)
        };
        if let Some(next) = next.cloned() {
            self.make_head(&next);
            self.head_turn = Turn::MustJoin;
            self.confirm_head_is_active(POLL_INTERVAL);
            self.wake_head();
        }
    }

    /// Records that the head is about to join the masters' queues, whose replies replace all earlier
    /// calls. Returns whether the queue [keeps the order](Self::keeps_order), and its number of tasks.
    pub(crate) fn begin_join(&mut self) -> (bool, usize) {
        // The reply to a task's first join shows whether others still wait.
        self.has_met_others &= self.head_state != HeadState::NotJoined;
        self.head_state = HeadState::Joined;
        self.calls = Calls::default();
        if !self.names.contains(&self.head.client) {
            self.names.push(self.head.client);
        }
        self.others_may_wait = true;
        self.confirm_head_is_active(JOIN_TIMEOUT);
        (self.keeps_order(), 1 + self.waiting.len())
    }

    /// Returns the names of earlier heads, which the caller must take out of the masters' queues. Without
    /// fair tasks, such a name leaves by its release, or when it is called.
    pub(crate) fn take_former_names(&mut self) -> Vec<ClientName> {
        let is_former = |name: &ClientName| *name != self.head.client && self.last_fair.is_some();
        let former = self.names.iter().copied().filter(is_former).collect();
        self.names.retain(|name| *name == self.head.client);
        former
    }

    /// The calls for this task. `None` if it is no longer the head that has joined. Each report of a
    /// change is returned only once.
    pub(crate) fn read_calls(&mut self, arrival: u64) -> Option<Calls> {
        (self.is_head(arrival) && self.head_state == HeadState::Joined).then(|| Calls {
            changed: mem::take(&mut self.calls.changed),
            ..self.calls.clone()
        })
    }

    /// Records that the head is about to sleep outside the masters' queues.
    pub(crate) fn begin_backoff(&mut self) -> Remainder {
        self.head_state = HeadState::BackingOff;
        Remainder {
            others_may_wait: mem::take(&mut self.others_may_wait),
            calls: mem::take(&mut self.calls),
            former_names: self.take_former_names(),
        }
    }

    /// Records that the head's future is still being polled, and will be again within this time. No
    /// other task goes out of turn until then.
    fn confirm_head_is_active(&mut self, within: Duration) {
        self.overdue_at = Instant::now() + within.max(POLL_INTERVAL) + WAKE_REACTION;
        self.debug_assert_invariants();
    }

    /// Records that the task has won the exclusive lock for `validity`, and makes it the head.
    pub(crate) fn become_holder(&mut self, task: &Task, validity: Duration) {
        self.make_head(task);
        self.head_holds_lock = true;
        self.head_state = HeadState::NotJoined;
        let now = Instant::now();
        self.streak_began.get_or_insert(now);
        self.status.record_quorum(now);
        // The guard may outlive its lease, and must not keep the other tasks waiting then.
        self.overdue_at = now + validity.min(POLL_INTERVAL);
        self.debug_assert_invariants();
    }

    /// Records that the task will leave because of a fault. A fault is no sign that other processes
    /// wait, so the next request may try at once.
    pub(crate) fn forgo_turn(&mut self, arrival: u64) {
        self.last_served = Some(arrival);
        self.debug_assert_invariants();
    }

    /// Decides who tries after this task, which has won the lock and is about to leave.
    pub(crate) fn choose_successor(&mut self, task: &Task) -> Successor {
        self.last_served = Some(task.arrival);
        let successor = if self.has_fair_task_besides(task.arrival) {
            // The process keeps its entry in the masters' queues, until the next task's join moves it.
            self.streak_began = None;
            self.head_turn = Turn::MustJoin;
            self.others_may_wait = true;
            Successor::LocalTask
        } else if self.is_head(task.arrival) {
            self.choose_successor_of_head()
        } else {
            Successor::WokenByMaster
        };
        self.debug_assert_invariants();
        successor
    }

    /// Returns whether the holder, which is about to leave, must wake another process. The join of a
    /// fair task would do that instead.
    pub(crate) fn take_wake_up_due(&mut self) -> bool {
        self.head_holds_lock && !self.keeps_order() && mem::take(&mut self.others_may_wait)
    }

    /// Prefers the next local task, until this process has kept the lock to itself for
    /// [`SHORTEST_STREAK`].
    fn choose_successor_of_head(&mut self) -> Successor {
        if let Some((_, next)) = self.waiting.first_key_value() {
            // A reader keeps its share, so only another reader can follow it at once.
            let has_room = self.head_holds_lock || next.access == Access::Shared;
            if next.client == self.head.client {
                let streak_began = self.streak_began.get_or_insert_with(Instant::now);
                if has_room && streak_began.elapsed() <= SHORTEST_STREAK {
                    self.head_turn = Turn::HandedOver;
                    return Successor::LocalTask;
                }
            } else {
                // The next task uses other connections, so an immediate attempt could overtake the
                // release. A master has to wake that task.
                self.others_may_wait = true;
            }
        }
        self.streak_began = None;
        self.head_turn = Turn::MustJoin;
        let others_may_wait = mem::take(&mut self.others_may_wait);
        if others_may_wait {
            Successor::WokenByMaster
        } else {
            Successor::Nobody
        }
    }

    /// Removes the task. If it was the head, the earliest waiting task becomes the head and is
    /// woken.
    pub(super) fn leave(&mut self, arrival: u64) -> Departure {
        if self.is_head(arrival) {
            let Some((_, next)) = self.waiting.pop_first() else {
                let gave_up = !self.head_holds_lock && self.last_served != Some(arrival);
                let is_contended = gave_up || self.head_holds_lock && self.has_met_others;
                return Departure::WasLast { is_contended };
            };
            if self.head_turn != Turn::HandedOver {
                self.head_turn = Turn::MustJoin;
            }
            if self.head_holds_lock {
                self.status.record_released();
            }
            self.head = next;
            self.head_state = HeadState::NotJoined;
            self.head_holds_lock = false;
            self.overdue_at = Instant::now() + POLL_INTERVAL;
            self.wake_head();
        } else {
            self.waiting.remove(&arrival);
            if self.last_served == Some(arrival) {
                // The release of a former holder takes this process out of the masters' queues.
                self.calls.must_join = true;
                self.wake_head();
            }
        }
        self.debug_assert_invariants();
        Departure::OthersRemain
    }

    pub(super) fn into_remainder(mut self) -> Remainder {
        Remainder {
            former_names: self.take_former_names(),
            others_may_wait: self.others_may_wait,
            calls: self.calls,
        }
    }

    /// Makes this task the head. The old head goes back to waiting, unless it was the holder: a
    /// holder waits for nothing, so it is dropped from the queue.
    fn make_head(&mut self, task: &Task) {
        if self.is_head(task.arrival) {
            return;
        }
        self.waiting.remove(&task.arrival);
        let old_head = mem::replace(&mut self.head, task.clone());
        if !self.head_holds_lock {
            self.waiting.insert(old_head.arrival, old_head);
        }
        self.head_holds_lock = false;
        self.head_state = HeadState::NotJoined;
    }

    fn wake_head(&self) {
        self.head.wake_up.notify_one();
    }

    /// Shares the result of a refused attempt with the other tasks.
    pub(crate) fn record_refusal(&mut self, kind: RefusalKind) {
        self.status.record_refusal(kind);
        self.debug_assert_invariants();
    }

    /// Records that the masters have told the head to sleep, for at most `next_poll`.
    pub(crate) fn record_busy(&mut self, next_poll: Duration) {
        self.status.record_busy(next_poll);
        self.has_met_others = true;
        self.confirm_head_is_active(next_poll);
    }

    /// See [`LockStatus::schedule_outage_check`].
    pub(crate) fn schedule_outage_check(&mut self, since: Instant) -> Option<Instant> {
        let ask_again_at = self.status.schedule_outage_check(since);
        self.debug_assert_invariants();
        ask_again_at
    }
}

// Queries.
impl LocalQueue {
    pub(crate) fn is_head(&self, arrival: u64) -> bool {
        self.head.arrival == arrival
    }

    /// Whether a fair task waits. The tasks ahead of it must then keep this process's place in the
    /// master's queue too.
    fn keeps_order(&self) -> bool {
        if self.head_holds_lock {
            self.has_fair_task_besides(self.head.arrival)
        } else {
            Some(self.head.arrival) <= self.last_fair
        }
    }

    /// The next task, if it may take over the holder's lease in a streak of this length.
    pub(crate) fn heir_of(&self, holder: &Task, streak: Duration) -> Option<AnyHeir> {
        let (_, next) = self.waiting.first_key_value()?;
        let is_its_turn = self.is_head(holder.arrival)
            && self.head_holds_lock
            && !self.keeps_order()
            && next.client == holder.client
            && self.streak_began?.elapsed() <= streak;
        next.heir.clone().filter(|_| is_its_turn)
    }

    /// Whether the holder's successor joins over other connections, and so may overtake the release.
    pub(crate) fn may_be_overtaken(&self, holder: &Task) -> bool {
        let next = self.waiting.values().next();
        self.is_head(holder.arrival)
            && self.keeps_order()
            && next.is_some_and(|next| next.client != holder.client)
    }

    fn has_fair_task_besides(&self, arrival: u64) -> bool {
        let next = if self.is_head(arrival) {
            self.waiting.keys().next()
        } else {
            Some(&self.head.arrival)
        };
        next.is_some_and(|next| Some(*next) <= self.last_fair)
    }

    /// The permits that the head's join was offered at once, which shows that no other process waits.
    pub(super) fn uncontended_permits(&self) -> impl Iterator<Item = u16> {
        let is_uncontended = matches!(self.head.access, Access::OneOf(_))
            && self.head_state == HeadState::Joined
            && !self.has_met_others;
        let calls = self.calls.latest.iter().filter(move |_| is_uncontended);
        calls.map(|call| call.number)
    }

    pub(super) fn head_holds_lock(&self) -> bool {
        self.head_holds_lock
    }

    /// Whether the head's semaphore has the permit with this number.
    pub(super) fn can_use(&self, number: u16) -> bool {
        matches!(self.head.access, Access::OneOf(permits) if number < permits)
    }

    pub(crate) fn status(&self) -> LockStatus {
        self.status
    }

    /// Whether the lock is known to be busy, and its release is expected to wake this queue.
    pub(crate) fn expects_wake_up(&self) -> bool {
        let is_contended = self.others_may_wait || self.status.has_seen_holder();
        self.head_state != HeadState::BackingOff && self.status.is_busy(is_contended)
    }

    /// Whether a task waits for the exclusive lock ahead of the task with this arrival number.
    /// `None` stands for a task that has not entered, and so is behind all others.
    pub(super) fn has_writer_ahead(&self, arrival: Option<u64>) -> bool {
        if arrival == Some(self.head.arrival) {
            return false;
        }
        let head = (!self.head_holds_lock).then_some(&self.head);
        let others = self.waiting.range(..arrival.unwrap_or(u64::MAX));
        let mut ahead = head.into_iter().chain(others.map(|(_, task)| task));
        ahead.any(|task| task.access == Access::Exclusive)
    }

    /// Checks what holds after every transition. The cost is logarithmic in the number of tasks,
    /// because only the next task is examined.
    fn debug_assert_invariants(&self) {
        debug_assert!(
            !self.waiting.contains_key(&self.head.arrival),
            "the head is also among the waiting tasks"
        );
        debug_assert!(
            self.waiting
                .first_key_value()
                .is_none_or(|(arrival, task)| *arrival == task.arrival),
            "the next task is filed under another arrival number"
        );
        debug_assert!(
            !self.head_holds_lock || self.head.access == Access::Exclusive,
            "only an exclusive holder stays in the queue"
        );
        debug_assert!(
            !self.head_holds_lock || self.status.has_seen_holder(),
            "the head holds a lock that no quorum has granted"
        );
        debug_assert!(
            self.head_turn != Turn::Overdue,
            "the head never tries out of turn"
        );
        debug_assert!(
            self.head_turn != Turn::HandedOver || self.streak_began.is_some(),
            "a local hand-over must count towards a streak, or other processes could starve"
        );
    }
}
