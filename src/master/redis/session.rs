//! One connection to one master: whether it has a vote, and in which form it takes commands.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ::redis::{Cmd, RedisResult, Value, cmd};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::comparing::Comparing;
use super::protocol;
use super::route::Connection;
use super::server_info::{ServerRecord, ServerStatus};
use crate::core::Moment;
use crate::master::{Action, Command, Fault, ForServer, Reply, ReplyTo};
use crate::runtime::mutex::lock;

/// How often a server is asked again what it is. A restart breaks the connection, but a
/// promotion doesn't, nor does a restart behind a proxy of the protocol. `INFO` takes a
/// server 41 µs, as much as seven locks: for a thousand clients it is 0.8 % of a core.
pub(super) const LOOK_AGAIN: Duration = Duration::from_secs(5);

/// By how much a look may come late.
const LATE: Duration = Duration::from_secs(1);

/// What a busy machine may add to any round trip.
const BUSY: Duration = Duration::from_millis(10);

/// The farthest server on earth answers in half a second. One that takes longer was measured while it was held up.
const LONGEST_LIMIT: Duration = Duration::from_secs(1);

/// A command that is to be sent, and where the reply goes.
pub(super) struct Queued {
    pub(super) command: Arc<Command>,
    pub(super) reply: ReplyTo,
}

/// A connection that is ready for commands.
pub(super) struct Session {
    pub(super) record: Arc<ServerRecord>,
    pub(super) connection: Connection,
    /// What the server has to delete a lock without a script.
    pub(super) comparing: Option<Comparing>,
    pub(super) takes_scripts: bool,
    /// The server has the scripts that are called by their hashes. Otherwise they are always sent in full.
    pub(super) knows_scripts: bool,
    /// The server has lost these scripts.
    pub(super) has_lost_scripts: AtomicBool,
    /// What is before all keys on the server.
    pub(super) tag: Option<Arc<str>>,
    /// Where the server is.
    pub(super) place: String,
    /// When the server was last found to be the master, if another one may take its place elsewhere.
    pub(super) confirmed: Option<Mutex<Moment>>,
    /// Whether the server has a vote.
    pub(super) status: ServerStatus,
    /// A number for the server, the same to all its clients.
    pub(super) server: u64,
    /// The server tells of changes of the keys that were checked.
    pub(super) tracks: bool,
    /// The server can wake this process from the queues of locks. Old servers can't, and an ACL or a proxy
    /// may forbid it.
    pub(super) wakes: AtomicBool,
    /// How long the server takes to answer, in microseconds.
    pub(super) round_trip: AtomicU64,
    /// A command was found broken off, or the server is no master any more. The supervisor hears of that.
    pub(super) is_broken: AtomicBool,
    pub(super) broken: Notify,
    /// A command went unanswered for the whole time-out.
    pub(super) silent: Notify,
}

impl Session {
    /// Nothing more is sent on this connection.
    pub(super) fn give_up(&self) {
        self.is_broken.store(true, Ordering::Relaxed);
        self.broken.notify_one();
    }

    pub(super) fn wakes(&self) -> bool {
        self.wakes.load(Ordering::Relaxed)
    }

    /// Measures how long the server takes to answer. If that was longer than usual it is measured again, since
    /// the server may have been stopped.
    pub(super) async fn measure(&self) -> RedisResult<()> {
        let mut took = self.ping().await?;
        if took > self.usual_limit() {
            took = self.ping().await?;
        }
        let micros = took.as_micros() as u64;
        self.round_trip.store(micros, Ordering::Relaxed);
        Ok(())
    }

    async fn ping(&self) -> RedisResult<Duration> {
        let asked = Instant::now();
        protocol::allowed(protocol::ask(self.connection.clone(), &cmd("PING")).await)?;
        Ok(asked.elapsed())
    }

    /// How long an answer takes at the most, as a rule.
    pub(super) fn usual_limit(&self) -> Duration {
        let round_trip = Duration::from_micros(self.round_trip.load(Ordering::Relaxed));
        (BUSY + 2 * round_trip).min(LONGEST_LIMIT)
    }

    /// The key of a lock that has this key on the server.
    pub(super) fn without_tag<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        let tag = self.tag.as_deref().unwrap_or_default();
        key.strip_prefix(tag.as_bytes()).unwrap_or(key)
    }

    /// The server was found to be the master still.
    pub(super) fn confirm(&self, now: Moment) {
        if let Some(confirmed) = &self.confirmed {
            *lock(confirmed) = now;
        }
    }

    /// Whether another server may have taken the master's place elsewhere since it was looked at. Where this process or the
    /// server was stopped for some time, the server may not know that either.
    pub(super) fn is_outdated(&self, now: Moment) -> bool {
        let confirmed = self.confirmed.as_ref();
        confirmed.is_some_and(|confirmed| now.since(*lock(confirmed)) > LOOK_AGAIN + LATE)
    }

    /// Why the server is not asked for that, if it is not: it has no vote (S13, S14).
    pub(super) fn refusal(&self, action: Action, now: Moment) -> Option<Fault> {
        if self.status.barred.is_some() {
            return self.status.barred.clone();
        }
        if self.is_outdated(now) {
            self.give_up();
            return Some(Fault::Unreachable {
                cause: "it has not been seen as the master lately".into(),
            });
        }
        if action.counts() && self.status.generation.is_none() {
            return Some(Fault::NoGeneration);
        }
        if !self.takes_scripts
            && let Action::Extend { ttl, taken } = action
            && ttl > taken
        {
            return Some(Fault::Rejected {
                cause: "without scripts, it can't extend a lock to more than its first TTL".into(),
            });
        }
        let eligibility = &self.record.eligibility;
        eligibility.refusal(action, self.status.age, now)
    }

    /// Makes it the command that this server alone is sent.
    pub(super) fn make_own(&self, command: &mut Arc<Command>) {
        if matches!(command.action, Action::ReleaseAndWake(_)) && !self.wakes() {
            *command = command.without_queue();
        }
        let generation = self.status.generation.as_ref();
        let server = ForServer {
            generation: generation.filter(|_| command.action.counts()).cloned(),
            tag: self.tag.clone(),
        };
        if server.generation.is_some() || server.tag.is_some() {
            *command = command.for_server(server);
        }
    }

    /// The command as this server takes it.
    pub(super) fn on_wire<'a>(&self, command: &'a Command, in_full: bool) -> Cow<'a, Cmd> {
        let in_full = || in_full.then(|| protocol::in_full(command)).flatten();
        match self.without_script(command).or_else(in_full) {
            Some(own) => Cow::Owned(own),
            None => Cow::Borrowed(command.wire()),
        }
    }

    /// The command without a script, where the server has one for it. A release takes Valkey 9 0.6 µs then,
    /// and 4.2 by a script.
    fn without_script(&self, command: &Command) -> Option<Cmd> {
        let is_needed = !self.takes_scripts || command.action == Action::Release;
        let comparing = self.comparing.filter(|_| is_needed);
        comparing?.without_script(command)
    }

    /// What else can be sent if the server has refused a script. What is not called by its hash is never sent twice, whatever
    /// a server says, and to release twice is harmless (S7).
    pub(super) fn otherwise(
        &self,
        command: &Arc<Command>,
        answer: &RedisResult<Value>,
        in_full: bool,
    ) -> Option<Arc<Command>> {
        if !protocol::is_refused(answer) {
            return None;
        }
        if !in_full && protocol::is_no_script(answer) && command.action.is_called_by_hash() {
            self.has_lost_scripts.store(true, Ordering::Relaxed);
            return Some(command.clone());
        }
        let Action::ReleaseAndWake(_) = command.action else {
            return None;
        };
        // Something is wrong with the queue.
        if protocol::is_not_allowed(answer) {
            self.wakes.store(false, Ordering::Relaxed);
        }
        Some(command.without_queue())
    }

    pub(super) fn read(
        &self,
        command: &Command,
        answer: RedisResult<Value>,
        asked: Moment,
    ) -> Reply {
        let reply = protocol::read(command, answer);
        if matches!(reply, Err(Fault::Broken { .. })) || is_by_no_master(&reply) {
            self.give_up();
        }
        let eligibility = &self.record.eligibility;
        eligibility.weigh(command.action, reply, self.status.age, asked)
    }

    /// Whether the command goes with the wish to be told of changes of the key: not for a shared lock, which changes with
    /// each of its holders.
    pub(super) fn is_tracked(&self, command: &Command) -> bool {
        let is_wished = match command.action {
            Action::Check => true,
            Action::Extend { .. } => self.takes_scripts && !command.token.is_shared(),
            _ => false,
        };
        self.tracks && is_wished
    }
}

/// A master has become a replica since it was admitted, or the slot has moved to another node of the cluster: the next
/// connection finds out (S13, S14).
fn is_by_no_master(reply: &Reply) -> bool {
    let says = |cause: &str| {
        ["READONLY", "MOVED"]
            .iter()
            .any(|sign| cause.contains(sign))
    };
    matches!(reply, Err(Fault::Rejected { cause }) if says(cause))
}
