//! The server side of an in-process master, which executes commands in order and expires keys.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::clients::Clients;
use super::counter::{self, Fields};
use super::queue::Queue;
use crate::core::Ttl;
use crate::format::token::ClientName;
use crate::format::{failure, key, value};
use crate::master::read::{Content, Share};
use crate::master::{Action, Answer, Command, Fault, Reply, UnconfirmedRelease};

/// The server's keys, pending commands and injected faults.
pub(super) struct MemoryServer {
    /// When the server was created, as an `Instant` and as Unix time.
    created: (Instant, Duration),
    /// The highest fencing count so far. The simulated clock is kept ahead of this count. A real
    /// clock is always ahead, because each increment takes time.
    highest_count: u64,
    pub(super) kills: usize,
    pub(super) keys: HashMap<Vec<u8>, StoredKey>,
    /// The evicted keys that the ledger of a real server would have.
    pub(super) evicted: HashMap<Vec<u8>, StoredKey>,
    /// The last snapshot, which the server restores after a kill.
    pub(super) saved: HashMap<Vec<u8>, StoredKey>,
    /// Commands that were sent and are not executed yet, in order.
    pub(super) inbox: VecDeque<QueuedCommand>,
    /// Reply channels of lost commands and replies, kept open until the connection breaks.
    lost_replies: Vec<oneshot::Sender<TimedReply>>,
    pub(super) unconfirmed: Vec<UnconfirmedRelease>,
    pub(super) clients: Clients,
    /// By the key that a real server has for each.
    pub(super) queues: HashMap<Vec<u8>, Queue>,
    /// The last time that a client has read from the clock.
    time_read: Duration,
    pub(super) reachability: Reachability,
    /// When the server last resumed. Commands that arrived during a stall run at this time.
    pub(super) resumed_at: Instant,
    /// When the server was last flushed, or restarted after a kill.
    pub(super) restarted_at: Option<Instant>,
    /// The lowest `max_pause` of any client.
    pub(super) lowest_max_pause: Duration,
    pub(super) killed: bool,
    /// When a client first reported that the stalled server does not answer.
    pub(super) silent_since: Option<Instant>,
    pub(super) delay: Duration,
    pub(super) requests_to_lose: usize,
    pub(super) replies_to_lose: usize,
    pub(super) rejects: bool,
    pub(super) executed: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reachability {
    Healthy,
    Stalled,
    CutOff,
}

#[derive(Clone)]
pub(super) struct StoredKey {
    pub(super) value: Value,
    pub(super) expires: Option<Instant>,
}

#[derive(Clone)]
pub(super) enum Value {
    Text(String),
    Hash(Fields),
    /// The tokens of a read lock, each with its expiry.
    Shares(BTreeMap<String, Instant>),
}

impl StoredKey {
    pub(super) fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Text(text) => Some(text),
            Value::Hash(_) | Value::Shares(_) => None,
        }
    }
}

pub(super) struct QueuedCommand {
    pub(super) arrives: Instant,
    command: Arc<Command>,
    answer: oneshot::Sender<TimedReply>,
}

/// A reply, and when the server sent it.
pub(super) type TimedReply = (Reply, Instant);

/// The error for a counter that is not a hash.
const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

/// Whether the action fails if the key exists.
fn needs_free_key(action: Action) -> bool {
    matches!(
        action,
        Action::Take(_) | Action::TakeFenced(_) | Action::Restore(_)
    )
}

/// Whether `executed`, `lose_requests` and `lose_replies` apply to this command. Background reads
/// and the commands of queues are exempt, because a test can't control when they are sent.
fn is_visible_to_tests(command: &Command) -> bool {
    command.action != Action::Check && !command.token.is_none()
}

impl MemoryServer {
    pub(super) fn new(now: Instant) -> Self {
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH);
        Self {
            created: (now, since_1970.unwrap_or_default()),
            highest_count: 0,
            kills: 0,
            keys: HashMap::new(),
            evicted: HashMap::new(),
            saved: HashMap::new(),
            inbox: VecDeque::new(),
            lost_replies: Vec::new(),
            unconfirmed: Vec::new(),
            clients: Clients::default(),
            queues: HashMap::new(),
            time_read: Duration::ZERO,
            reachability: Reachability::Healthy,
            resumed_at: now,
            restarted_at: None,
            lowest_max_pause: Duration::MAX,
            killed: false,
            silent_since: None,
            delay: Duration::ZERO,
            requests_to_lose: 0,
            replies_to_lose: 0,
            rejects: false,
            executed: 0,
        }
    }

    /// Executes the commands that have arrived, each as of its time of arrival.
    pub(super) fn execute_arrived(&mut self, now: Instant) {
        while self.reachability == Reachability::Healthy
            && self
                .inbox
                .front()
                .is_some_and(|delivery| delivery.arrives <= now)
            && let Some(delivery) = self.inbox.pop_front()
        {
            let executed = delivery.arrives.max(self.resumed_at);
            let answer = self.reply(&delivery.command, executed);
            if self.replies_to_lose > 0 && is_visible_to_tests(&delivery.command) {
                self.replies_to_lose -= 1;
                self.lost_replies.push(delivery.answer);
            } else {
                // The receiver may be gone.
                let _ = delivery.answer.send((answer, executed));
            }
        }
    }

    /// Removes all keys that have a TTL, and remembers those that the library has written (S29).
    pub(super) fn evict(&mut self) {
        let evicted = Vec::from_iter(self.keys.extract_if(|_, stored| stored.expires.is_some()));
        for (key, stored) in evicted {
            self.clients.notify_changed(&key);
            if !stored.text().is_some_and(value::Value::is_foreign) {
                self.evicted.insert(key, stored);
            }
        }
    }

    pub(super) fn put_back(&mut self, key: &[u8]) {
        if !self.evicted.is_empty()
            && let Some((key, stored)) = self.evicted.remove_entry(key)
        {
            self.keys.entry(key).or_insert(stored);
        }
    }

    pub(super) fn rejection(&self) -> Option<Fault> {
        self.rejects.then(|| Fault::Rejected {
            cause: "ERR it rejects everything".into(),
        })
    }

    fn reply(&mut self, command: &Command, now: Instant) -> Reply {
        match self.rejection() {
            Some(fault) => Err(fault),
            None => self.execute(command, now),
        }
    }

    /// Executes a command, and then those with which clients answer its messages.
    pub(super) fn execute(&mut self, command: &Command, now: Instant) -> Reply {
        self.executed += usize::from(is_visible_to_tests(command));
        self.put_back(&command.key);
        if command.action.uses_counter() {
            self.put_back(&command.counter());
        }
        let mut answer = self.apply(command, now)?;
        let is_released = command.action.is_release()
            && answer == Answer::Yes
            && self.unexpired(&command.key, now).is_none();
        if is_released {
            self.clients.notify_changed(&command.key);
        }
        if let Action::ReleaseAndWake(process) = command.action
            && (is_released || !command.token.is_shared())
            && self.pass_on(command, process, is_released, now)
            && is_released
        {
            answer = Answer::WokeAnother;
        }
        while let Some(leave) = self.clients.answers.pop() {
            self.execute(&leave, now)?;
        }
        Ok(answer)
    }

    fn apply(&mut self, command: &Command, now: Instant) -> Reply {
        if command.token.is_shared() {
            return Ok(self.apply_to_read_lock(command, now));
        }
        let held = self.unexpired(&command.key, now);
        match command.action {
            Action::Join(join) => return Ok(self.join(&command.key, join, now)),
            Action::TakeShared(..) => return Ok(Answer::No),
            Action::ReadMarker => {
                let is_committed = |text: &str| value::Value::is_committed(text.as_bytes());
                return Ok(match held {
                    None => Answer::Yes,
                    Some(held) if held.text().is_some_and(is_committed) => Answer::Committed,
                    Some(_) => Answer::No,
                });
            }
            action if held.is_some() && needs_free_key(action) => {
                return Ok(Answer::No);
            }
            Action::TakeFenced(ask) => {
                let count = self.increment(&command.counter(), ask.life, now)?;
                self.set(&command.key, command.token.as_str(), ask.ttl, now);
                return Ok(Answer::Counted(count));
            }
            Action::Take(ttl) | Action::Restore(ttl) => {
                self.set(&command.key, command.token.as_str(), ttl, now);
            }
            Action::CountFailure(ttl) => {
                let record = held.map(|held| held.text().and_then(failure::parse));
                let count = match record {
                    None => 1,
                    Some(Some((_, earlier))) => earlier.saturating_add(1),
                    Some(None) => return Ok(Answer::No),
                };
                let value = failure::value(command.token.as_str(), count);
                self.set(&command.key, &value, ttl, now);
            }
            Action::Swap(ttl, swap) => {
                let (old, new) = swap.values(&command.token);
                if held.and_then(StoredKey::text) != Some(&old) {
                    return Ok(Answer::No);
                }
                self.set(&command.key, &new, swap.life(ttl), now);
            }
            _ if held.and_then(StoredKey::text) != Some(command.token.as_str()) => {
                return Ok(Answer::No);
            }
            Action::Extend { ttl, .. } => {
                if let Some(entry) = self.keys.get_mut(&*command.key) {
                    let asked = now.checked_add(ttl.as_duration());
                    // A key without an expiry gets none. An expiry that overflows is removed.
                    entry.expires = entry.expires.and_then(|old| Some(old.max(asked?)));
                }
            }
            Action::KeepFor(ttl) => {
                let kept = command.token.min_hold_value();
                self.set(&command.key, &kept, ttl, now);
            }
            Action::Check => {}
            Action::Raise { count, life } => {
                return self.raise(&command.counter(), count, life, now);
            }
            Action::Release | Action::ReleaseAndWake(_) => {
                self.keys.remove(&*command.key);
            }
        }
        Ok(Answer::Yes)
    }

    /// Does what the scripts in `scripts/shared/` do.
    fn apply_to_read_lock(&mut self, command: &Command, now: Instant) -> Answer {
        if let Action::TakeShared(_, Some(reader)) = command.action
            && let Some(queue) = self.queues.get(&key::queue(&command.key))
            && queue.has_rival_of(reader, now)
        {
            return Answer::No;
        }
        let mut shares = match self.unexpired(&command.key, now).map(|entry| &entry.value) {
            None => BTreeMap::new(),
            Some(Value::Shares(shares)) => shares.clone(),
            Some(_) => return Answer::No,
        };
        shares.retain(|_, ends| *ends > now);
        let token = command.token.as_str();
        let before = shares.remove(token);
        let is_taken = matches!(command.action, Action::TakeShared(..) | Action::Restore(_));
        if let Some(ttl) = command.action.ttl()
            && (is_taken || before.is_some())
        {
            let ends = now.checked_add(ttl.as_duration());
            // If the expiry overflows, use one that is over a century away.
            let ends = ends.unwrap_or(now + Duration::from_secs(1 << 32));
            shares.insert(token.to_owned(), before.unwrap_or(ends).max(ends));
        }
        if let Action::KeepFor(hold) = command.action
            && let Some(before) = before
        {
            let ends = now.checked_add(hold.as_duration());
            shares.insert(token.to_owned(), ends.unwrap_or(before));
        }
        let last = shares.values().max().copied();
        match last {
            None => self.keys.remove(&*command.key),
            Some(_) => {
                let value = Value::Shares(shares);
                self.keys.insert(
                    command.key.to_vec(),
                    StoredKey {
                        value,
                        expires: last,
                    },
                )
            }
        };
        if is_taken || before.is_some() {
            Answer::Yes
        } else {
            Answer::No
        }
    }

    /// Does what `read.lua` does.
    pub(super) fn content(&self, key: &[u8], now: Instant) -> Content {
        let Some(entry) = self.unexpired(key, now) else {
            let waiters = self.queues.get(key).map(Queue::processes);
            let channels = waiters.map(|all| all.map(ClientName::channel).collect());
            return channels.map_or(Content::Free, Content::Queue);
        };
        let share = |(token, ends): (&String, &Instant)| Share {
            token: token.clone(),
            remaining: *ends - now,
            is_copy: false,
        };
        match (&entry.value, &entry.expires) {
            (Value::Text(token), Some(ends)) if token.len() <= value::MAX_VALUE_LEN => {
                Content::Exclusive(share((token, ends)))
            }
            (Value::Shares(shares), _) => Content::Shared(
                shares
                    .iter()
                    .filter(|(_, ends)| **ends > now)
                    .map(share)
                    .collect(),
            ),
            (Value::Text(_), None) => Content::NoExpiry,
            _ => Content::Data,
        }
    }

    fn set(&mut self, key: &[u8], value: &str, ttl: Ttl, now: Instant) {
        let entry = StoredKey {
            value: Value::Text(value.to_owned()),
            expires: now.checked_add(ttl.as_duration()),
        };
        self.keys.insert(key.to_vec(), entry);
    }

    /// Increments a counter, as `take_fenced.lua` does.
    fn increment(&mut self, counter: &[u8], life: Ttl, now: Instant) -> Result<u64, Fault> {
        let generation = self.generation();
        let micros = self.micros(now);
        let counted = match &mut self.counter(counter, now).value {
            Value::Hash(fields) => counter::increment(fields, &generation, micros),
            _ => Err(WRONG_TYPE.to_owned()),
        };
        let count = counted.map_err(|cause| Fault::Counter {
            cause: cause.into(),
        })?;
        self.record_count(counter, count, life, now);
        Ok(count)
    }

    /// Raises a counter, as `raise.lua` does.
    fn raise(&mut self, counter: &[u8], count: u64, life: Ttl, now: Instant) -> Reply {
        let generation = self.generation();
        let raised = match &mut self.counter(counter, now).value {
            Value::Hash(fields) => counter::raise(fields, &generation, count),
            _ => {
                return Err(Fault::Counter {
                    cause: WRONG_TYPE.into(),
                });
            }
        };
        if !raised {
            return Ok(Answer::No);
        }
        self.record_count(counter, count, life, now);
        Ok(Answer::Yes)
    }

    /// Returns the counter's entry. A missing entry is created, as both scripts would create it.
    fn counter(&mut self, counter: &[u8], now: Instant) -> &mut StoredKey {
        if self.unexpired(counter, now).is_none() {
            self.keys.remove(counter);
        }
        let none = || StoredKey {
            value: Value::Hash(Fields::new()),
            expires: None,
        };
        self.keys.entry(counter.to_vec()).or_insert_with(none)
    }

    /// Records a new count, and resets the counter's TTL.
    fn record_count(&mut self, counter: &[u8], count: u64, life: Ttl, now: Instant) {
        self.highest_count = count.max(self.highest_count);
        self.counter(counter, now).expires = now.checked_add(life.as_duration());
    }

    /// Stands in for the replication id in a real server's `INFO`.
    fn generation(&self) -> String {
        self.kills.to_string()
    }

    /// The server's clock, in microseconds since 1970.
    fn micros(&self, now: Instant) -> u64 {
        let since = now.saturating_duration_since(self.created.0);
        let micros = (self.created.1 + since).as_micros() as u64;
        micros.max(self.highest_count + 1)
    }

    /// Reads the clock for a client. No two readings are equal, even while time is paused, so waiters
    /// arrive in the order in which they join.
    pub(super) fn read_clock(&mut self, time: Duration) -> Duration {
        self.time_read = time.max(self.time_read + Duration::from_micros(2));
        self.time_read
    }

    pub(super) fn unexpired(&self, key: &[u8], now: Instant) -> Option<&StoredKey> {
        self.keys
            .get(key)
            .filter(|entry| entry.expires.is_none_or(|expires| expires > now))
    }

    pub(super) fn break_connection(&mut self) {
        self.reachability = Reachability::CutOff;
        self.inbox.clear();
        self.lost_replies.clear();
        self.queues.clear();
        self.clients.notify_disconnected();
    }

    /// Sends the command. Returns the reply channel and the time of arrival.
    pub(super) fn enqueue(
        &mut self,
        command: &Arc<Command>,
    ) -> (oneshot::Receiver<TimedReply>, Instant) {
        let (answer, reply) = oneshot::channel();
        let arrives = Instant::now() + self.delay;
        if self.requests_to_lose > 0 && is_visible_to_tests(command) {
            self.requests_to_lose -= 1;
            self.lost_replies.push(answer);
        } else {
            self.inbox.push_back(QueuedCommand {
                arrives,
                command: command.clone(),
                answer,
            });
        }
        (reply, arrives)
    }

    /// The fault if this server is cut off or silent.
    pub(super) fn refusal(&self) -> Option<Fault> {
        match (self.reachability, self.silent_since) {
            (Reachability::CutOff, _) => Some(Fault::Unreachable {
                cause: "cut off".into(),
            }),
            (_, Some(since)) => Some(Fault::Silent {
                since: since.elapsed(),
            }),
            _ => None,
        }
    }
}
