//! The first queue: the tasks of this process that want a lock, and the notifications that wake them.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::Notify;
use tokio::time::Instant;

use super::lock_status::LockStatus;
use super::throttle::Throttle;
use crate::core::fnv1a;
use crate::format::permits;
use crate::format::token::ProcessName;
use crate::runtime::mutex::lock;
use crate::timing::{CONTENDED_FOR, POLL_INTERVAL};

/// The number of slots in `State::others_waited`, which is indexed by the hash of the key. A collision costs one more round trip.
const CONTENTION_SLOTS: usize = 256;

/// How many can hold a lock at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Exclusive,
    Shared,
    OneOf(u16),
}

impl Access {
    /// The keys that waiters in the line for `key` can acquire: the key itself, or each permit of the semaphore.
    pub(crate) fn keys(self, key: &Arc<[u8]>) -> Vec<Arc<[u8]>> {
        match self {
            Self::OneOf(count) => (0..count)
                .map(|number| permits::permit(key, number))
                .collect(),
            Self::Exclusive | Self::Shared => vec![key.clone()],
        }
    }
}

/// The lines of all locks that tasks of this process want or hold.
pub(crate) struct LocalQueue {
    state: Mutex<State>,
    /// Retries and joins are throttled separately, so that a woken waiter does not wait behind polls.
    pub(crate) attempts: Throttle,
    pub(crate) joins: Throttle,
    /// How many tasks poll a master.
    pub(crate) pollers: AtomicU32,
}

pub(crate) struct State {
    /// Boxed, because the nodes of the map are half empty.
    pub(crate) lines: BTreeMap<Arc<[u8]>, Box<Line>>,
    pub(crate) next_ticket: u64,
    /// When other processes were last seen to wait for a key, by its hash.
    others_waited: [Option<Instant>; CONTENTION_SLOTS],
}

/// The tasks of this process that want one lock. It exists while one of them wants the lock, or holds it exclusively.
///
/// Invariants:
/// - There is always a head. When the last task leaves, the line is removed.
/// - When the head leaves, the waiting task with the lowest ticket succeeds it.
/// - Only the head can be marked as the holder. A task that wins out of turn becomes the head, so the head need not have the lowest ticket.
///
/// Example: the head is 1, and 2 and 3 wait. The line becomes overdue, and 3 tries and wins. Now 3 is the head, and 1 and 2 wait.
/// If 1 was marked as the holder, its lease must be over, so it is dropped from the line and only 2 waits.
pub(crate) struct Line {
    /// The task that talks to the masters, or holds the lock.
    pub(crate) head: Task,
    pub(crate) is_held: bool,
    /// The ticket of the last task that had the lock or took an offer.
    pub(crate) served: Option<u64>,
    /// What [`Place::turn`](crate::round::place::Place::turn) returns to the head next.
    pub(crate) turn: Turn,
    /// The other tasks, by ticket.
    pub(crate) waiting: BTreeMap<u64, Task>,
    /// When a waiting task may try out of turn, in case the head's future is not polled or its guard has outlived the lease.
    pub(crate) overdue_at: Instant,
    pub(crate) source: Source,
    /// Another process may be waiting, or this one is in a master's queue.
    pub(crate) others_wait: bool,
    /// Since when the tasks of this process have passed the lock among themselves without waking another process.
    pub(crate) run_since: Option<Instant>,
    /// Permits that were offered to this process, and that no task has tried yet.
    pub(crate) offers: Vec<u16>,
    pub(crate) status: LockStatus,
}

#[derive(Clone)]
pub(crate) struct Task {
    /// Its position in the order of arrival.
    pub(crate) ticket: u64,
    pub(crate) signal: Arc<Notify>,
    /// Identifies the connections that the task uses. Each runtime has its own.
    pub(crate) process: ProcessName,
    pub(crate) access: Access,
}

/// Why a task's wait in the line has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Turn {
    /// The task was the head already.
    #[default]
    Kept,
    /// The previous head handed it the lock, and woke no other process.
    Handed,
    /// The task has become the head, and must queue behind other processes.
    Queue,
    /// The line has not moved for too long.
    Overdue,
}

/// Where the head's wake-up will come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// The head has not joined a queue yet.
    Undecided,
    /// The queue on this master.
    Queue(u8),
    /// The queue on this master, or its tracking notification that the key has changed.
    Tracking(u8),
    /// No master: there is no quorum, or none keeps a queue for this client.
    Backoff,
}

impl Source {
    pub(crate) fn master(self) -> Option<usize> {
        match self {
            Self::Queue(master) | Self::Tracking(master) => Some(master.into()),
            Self::Undecided | Self::Backoff => None,
        }
    }
}

impl Default for LocalQueue {
    fn default() -> Self {
        Self {
            state: Mutex::new(State {
                lines: BTreeMap::new(),
                next_ticket: 0,
                others_waited: [None; CONTENTION_SLOTS],
            }),
            attempts: Throttle::default(),
            joins: Throttle::default(),
            pollers: AtomicU32::new(0),
        }
    }
}

impl LocalQueue {
    pub(crate) fn has_line(&self, key: &[u8]) -> bool {
        self.lock().lines.contains_key(key)
    }

    /// Whether a new request has to queue behind tasks of this process, or behind other processes.
    pub(crate) fn is_contended(&self, key: &[u8]) -> bool {
        let mut state = self.lock();
        state.lines.contains_key(key) || is_recent(*state.others_waited(key))
    }

    /// Whether a task waits for the exclusive lock ahead of this ticket, or at all if there is no ticket.
    pub(crate) fn has_writer_ahead(&self, key: &[u8], ticket: Option<u64>) -> bool {
        let state = self.lock();
        let line = state.lines.get(key);
        line.filter(|line| Some(line.head.ticket) != ticket)
            .is_some_and(|line| {
                let head = (!line.is_held).then_some(&line.head);
                let others = line.waiting.range(..ticket.unwrap_or(u64::MAX));
                let mut ahead = head.into_iter().chain(others.map(|(_, task)| task));
                ahead.any(|task| task.access == Access::Exclusive)
            })
    }

    /// Wakes the head of the key's line if `wakes` accepts the line's source. If the key is a permit, offers it to the semaphore's
    /// line if `offers` accepts that source. Returns whether a head was woken or can use the offer.
    pub(crate) fn notify(
        &self,
        key: &[u8],
        wakes: impl Fn(Source) -> bool,
        offers: impl Fn(Source) -> bool,
    ) -> bool {
        let permit = permits::of(key);
        let mut state = self.lock();
        let mut is_offered = false;
        if let Some((semaphore, number)) = &permit
            && let Some(line) = state.lines.get_mut(&**semaphore)
            && offers(line.source)
        {
            is_offered = line.offer(*number);
        }
        // A permit's release can be notified before its holder has left the permit's own line. That holder is no waiter.
        let line = state.lines.get(key).filter(|line| wakes(line.source));
        let line = line.filter(|line| permit.is_none() || !line.is_held);
        line.inspect(|line| line.wake()).is_some() || is_offered
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Handles a master's notification that a tracked key has changed.
    pub(crate) fn on_changed(&self, master: usize, key: &[u8]) {
        let is_tracked = |source| source == Source::Tracking(master as u8);
        self.notify(key, is_tracked, is_tracked);
    }

    /// Handles a reconnection: wakes the heads that are in no master's queue.
    pub(crate) fn on_connected(&self) {
        let state = self.lock();
        let lines = state.lines.values();
        let waiting = lines.filter(|line| !line.is_held && line.source.master().is_none());
        waiting.for_each(|line| line.wake());
    }

    /// Handles a master's notification that the lock was released. Returns whether a task waits for it.
    pub(crate) fn on_woken(&self, master: usize, key: &[u8]) -> bool {
        // Only offers from the master where this process queues count. Any other comes from a stale entry, and would race with
        // the process whose turn it is.
        self.notify(
            key,
            |_| true,
            |source| source.master().is_none_or(|own| own == master),
        )
    }

    /// Records that another process waits for a lock that was acquired under the name `holder`. Returns whether a local task will wake it.
    pub(crate) fn on_wanted(&self, holder: ProcessName, key: &[u8]) -> bool {
        let mut state = self.lock();
        let Some(line) = state.lines.get_mut(key) else {
            *state.others_waited(key) = Some(Instant::now());
            return false;
        };
        line.others_wait = true;
        // A head on other connections may be the very task that waits: its join overtook the holder's release.
        line.is_held || line.head.process == holder
    }

    /// Handles a lost connection, which also loses this process's places in that master's queues.
    pub(crate) fn on_disconnected(&self, master: usize) {
        for line in self.lock().lines.values_mut() {
            // A notice that others wait may have been lost with the connection.
            line.others_wait = true;
            if line.source.master() == Some(master) {
                line.wake();
            }
        }
    }

    /// Wakes local waiters after this process has released a lock that had no place in a line, such as a read lock.
    pub(crate) fn on_released(&self, key: &[u8]) {
        self.notify(key, |_| true, |source| source == Source::Backoff);
    }

    /// Records that a release has woken another process, so that new requests don't overtake it.
    pub(crate) fn on_woke_another(&self, key: &[u8]) {
        let mut state = self.lock();
        let now = Some(Instant::now());
        *state.others_waited(key) = now;
        if let Some((semaphore, _)) = permits::of(key) {
            *state.others_waited(&semaphore) = now;
        }
    }
}

impl State {
    pub(crate) fn others_waited(&mut self, key: &[u8]) -> &mut Option<Instant> {
        &mut self.others_waited[fnv1a(key) as usize % CONTENTION_SLOTS]
    }
}

pub(crate) fn is_recent(time: Option<Instant>) -> bool {
    time.is_some_and(|time| time.elapsed() <= CONTENDED_FOR)
}

impl Line {
    pub(crate) fn new(head: Task) -> Self {
        Self {
            head,
            is_held: false,
            served: None,
            turn: Turn::Kept,
            waiting: BTreeMap::new(),
            overdue_at: Instant::now() + POLL_INTERVAL,
            source: Source::Undecided,
            others_wait: false,
            run_since: None,
            offers: Vec::new(),
            status: LockStatus::default(),
        }
    }

    pub(crate) fn wake(&self) {
        self.head.signal.notify_one();
    }

    /// Makes this task the head. The old head goes back to waiting, unless it held the lock: then its lease is over, and it is dropped.
    pub(crate) fn promote(&mut self, task: &Task) {
        if self.head.ticket != task.ticket {
            self.waiting.remove(&task.ticket);
            let old = std::mem::replace(&mut self.head, task.clone());
            if !std::mem::take(&mut self.is_held) {
                self.waiting.insert(old.ticket, old);
            }
        }
    }

    /// Offers the head a free permit. Returns whether the number is within the head's semaphore size.
    pub(crate) fn offer(&mut self, number: u16) -> bool {
        let Access::OneOf(permits) = self.head.access else {
            return false;
        };
        let is_usable = number < permits;
        if !is_usable {
            // Passing the offer on takes this process out of the queue, so the head joins again.
            self.wake();
        } else if !self.offers.contains(&number) {
            self.offers.push(number);
            self.wake();
        }
        is_usable
    }
}
