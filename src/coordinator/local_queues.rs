//! The [local queues](LocalQueue) of all locks, and the notifications that wake their tasks.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::time::Instant;

use super::Masters;
use super::local_queue::{Access, Call, Departure, LocalQueue, Remainder, Task};
use super::throttle::{OutageRetries, Throttle};
use crate::core::fnv1a;
use crate::format::permits;
use crate::format::token::ClientName;
use crate::runtime::mutex::lock;
use crate::settings::timing::CONTENDED_FOR;

/// The length of [`QueueTable::others_waited_at`]. If two keys share a slot, a request may join a
/// master's queue needlessly, which costs one more round trip.
const CONTENTION_SLOTS: usize = 256;

/// The queues of all locks that tasks of this process want or hold.
#[derive(Default)]
pub(crate) struct LocalQueues {
    table: Mutex<QueueTable>,
    /// Each runtime's connections, by the name under which its tasks join the masters' queues.
    clients: Mutex<BTreeMap<ClientName, Weak<Masters>>>,
    /// Attempts and joins are throttled separately, so that a woken waiter's attempt does not wait
    /// behind the polls of other waiters.
    pub(crate) attempt_throttle: Throttle,
    pub(crate) outage_retries: OutageRetries,
    pub(crate) join_throttle: Throttle,
    /// How many tasks poll a master.
    pub(crate) pollers: AtomicU32,
}

struct QueueTable {
    /// The queues are boxed to save memory, because the nodes of the map are half empty.
    by_key: BTreeMap<Arc<[u8]>, Box<LocalQueue>>,
    last_arrival: u64,
    /// When other processes were last seen to wait for a key, indexed by the key's hash.
    others_waited_at: [Option<Instant>; CONTENTION_SLOTS],
}

impl LocalQueues {
    pub(super) fn add_client(&self, masters: &Arc<Masters>) {
        let mut clients = lock(&self.clients);
        clients.retain(|_, other| other.strong_count() > 0);
        clients.insert(masters.name, Arc::downgrade(masters));
    }

    /// The connections with this name, unless they are gone.
    pub(crate) fn client(&self, name: ClientName) -> Option<Arc<Masters>> {
        lock(&self.clients).get(&name)?.upgrade()
    }

    /// Adds a task to the key's queue: at the end, or at its old position if it has an `arrival`
    /// number. Also returns whether the task may try at once: it wants an exclusive lock, there was
    /// no queue, and no other process has waited recently.
    pub(crate) fn enter(
        &self,
        key: &Arc<[u8]>,
        client: ClientName,
        access: Access,
        arrival: Option<u64>,
    ) -> (Task, bool) {
        let wake_up = Arc::default();
        let mut table = lock(&self.table);
        table.last_arrival += 1;
        let task = Task {
            arrival: arrival.unwrap_or(table.last_arrival),
            wake_up,
            client,
            access,
            heir: None,
        };
        if let Some(queue) = table.by_key.get_mut(key) {
            queue.enter(&task);
            return (task, false);
        }
        // The time is cleared, so only one request defers to the processes that waited recently.
        // That request's join shows whether they still wait.
        let is_exclusive = access == Access::Exclusive;
        let others_waited_at = table.others_waited_at(key).take_if(|_| is_exclusive);
        // A `try_once` enters only after it has won, so a notice that others wait may have arrived
        // before the queue existed.
        let others_may_wait = is_recent(others_waited_at);
        let queue = LocalQueue::new(task.clone(), others_may_wait);
        table.by_key.insert(key.clone(), queue.into());
        (task, is_exclusive && !others_may_wait)
    }

    /// Removes the task. If it was the last one, also removes the queue and returns its remainder.
    pub(crate) fn leave(&self, key: &Arc<[u8]>, arrival: u64) -> Option<Remainder> {
        let mut table = lock(&self.table);
        let Entry::Occupied(mut entry) = table.by_key.entry(key.clone()) else {
            return None;
        };
        let Departure::WasLast { is_contended } = entry.get_mut().leave(arrival) else {
            return None;
        };
        let queue = entry.remove();
        if is_contended {
            // The reply to the release shows whether others wait, but a slow master's reply comes
            // after the next request.
            table.record_others_wait(key);
        } else {
            // The holder of such a permit would otherwise take it for contended, and have the next
            // request join first too, for ever.
            for number in queue.uncontended_permits() {
                *table.others_waited_at(key) = None;
                *table.others_waited_at(&permits::permit(key, number)) = None;
            }
        }
        drop(table);
        Some(queue.into_remainder())
    }

    /// Calls `visit` with the key's queue, if there is one. All queues are locked meanwhile.
    pub(crate) fn with_queue<T>(
        &self,
        key: &[u8],
        visit: impl FnOnce(&mut LocalQueue) -> T,
    ) -> Option<T> {
        let mut table = lock(&self.table);
        table.by_key.get_mut(key).map(|queue| visit(queue))
    }

    pub(crate) fn has_queue(&self, key: &[u8]) -> bool {
        lock(&self.table).by_key.contains_key(key)
    }

    /// Whether a new request has to queue behind tasks of this process, or behind other processes.
    pub(crate) fn is_contended(&self, key: &[u8]) -> bool {
        let mut table = lock(&self.table);
        table.by_key.contains_key(key) || is_recent(*table.others_waited_at(key))
    }

    /// See [`LocalQueue::has_writer_ahead`].
    pub(crate) fn has_writer_ahead(&self, key: &[u8], arrival: Option<u64>) -> bool {
        self.with_queue(key, |queue| queue.has_writer_ahead(arrival))
            .unwrap_or(false)
    }

    /// Visits the queues whose tasks can use this key, with the key's number: the key's own queue, and
    /// if it is a permit, that of its semaphore. Returns whether any visit has returned `true`.
    fn notify(&self, key: &[u8], visit: impl Fn(&mut LocalQueue, u16) -> bool) -> bool {
        let permit = permits::parse_key(key);
        let mut table = lock(&self.table);
        let mut has_waiter = false;
        if let Some((semaphore, number)) = &permit
            && let Some(queue) = table.by_key.get_mut(&**semaphore)
            && queue.can_use(*number)
        {
            has_waiter = visit(queue, *number);
        }
        // The holder of a permit is in the permit's own queue, and must not be taken for a waiter.
        if let Some(queue) = table.by_key.get_mut(key)
            && (permit.is_none() || !queue.head_holds_lock())
        {
            has_waiter |= visit(queue, 0);
        }
        has_waiter
    }

    /// See [`LocalQueue::on_called`].
    pub(crate) fn on_called(
        &self,
        client: ClientName,
        master: usize,
        key: &[u8],
        hold: Option<Duration>,
    ) -> bool {
        self.notify(key, |queue, number| {
            let call = Call::new((master, number));
            queue.on_called(client, Call { hold, ..call })
        })
    }

    /// See [`LocalQueue::on_changed`].
    pub(crate) fn on_changed(&self, client: ClientName, master: usize, key: &[u8]) {
        self.with_queue(key, |queue| queue.on_changed(client, master));
    }

    /// See [`LocalQueue::on_reminded`].
    pub(crate) fn on_reminded(&self, client: ClientName, key: &[u8]) -> bool {
        self.notify(key, |queue, _| queue.on_reminded(client))
    }

    /// Has the key's waiters join again, because `client` has just left this master's queue.
    pub(crate) fn on_left(&self, client: ClientName, master: usize, key: &[u8]) {
        if !self.on_reminded(client, key)
            && let Some((semaphore, _)) = permits::parse_key(key)
        {
            self.with_queue(&semaphore, |queue| queue.on_declined(client, master));
        }
    }

    /// Handles a reconnection: wakes the heads that are in no master's queue.
    pub(crate) fn on_connected(&self) {
        for queue in lock(&self.table).by_key.values() {
            queue.on_connected();
        }
    }

    /// Records that another client waits for a lock that was acquired under the name `holder`.
    /// Returns whether a local task will wake that client.
    pub(crate) fn on_wanted(&self, holder: ClientName, key: &[u8]) -> bool {
        let mut table = lock(&self.table);
        let Some(queue) = table.by_key.get_mut(key) else {
            *table.others_waited_at(key) = Some(Instant::now());
            return false;
        };
        queue.on_wanted(holder)
    }

    /// Handles a lost connection, which may have cost this client its places and its calls.
    pub(crate) fn on_disconnected(&self, client: ClientName) {
        for queue in lock(&self.table).by_key.values_mut() {
            queue.on_disconnected(client);
        }
    }

    /// Tells the waiters that are in no master's queue that this process has released the key.
    pub(crate) fn on_released(&self, key: &[u8]) {
        self.notify(key, |queue, number| {
            queue.on_released(number);
            true
        });
    }

    /// Records that a release has woken another process, so that new requests don't overtake it.
    pub(crate) fn on_woke_another(&self, key: &[u8]) {
        let mut table = lock(&self.table);
        table.record_others_wait(key);
        if let Some(queue) = table.by_key.get_mut(key) {
            queue.on_woke_another();
        }
    }
}

impl Default for QueueTable {
    fn default() -> Self {
        Self {
            by_key: BTreeMap::new(),
            last_arrival: 0,
            others_waited_at: [None; CONTENTION_SLOTS],
        }
    }
}

impl QueueTable {
    fn record_others_wait(&mut self, key: &[u8]) {
        let now = Some(Instant::now());
        *self.others_waited_at(key) = now;
        if let Some((semaphore, _)) = permits::parse_key(key) {
            *self.others_waited_at(&semaphore) = now;
        }
    }

    fn others_waited_at(&mut self, key: &[u8]) -> &mut Option<Instant> {
        &mut self.others_waited_at[fnv1a(key) as usize % CONTENTION_SLOTS]
    }
}

fn is_recent(time: Option<Instant>) -> bool {
    time.is_some_and(|time| time.elapsed() <= CONTENDED_FOR)
}
