//! One connection to one master: whether it has a vote, and in which form it takes commands.

pub(super) mod batch;
pub(super) mod capabilities;
mod denied_queues;
pub(super) mod encoding;
pub(super) mod exchange;
pub(super) mod handshake;
pub(super) mod sender;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use ::redis::{RedisResult, Value, cmd};
use tokio::sync::Notify;
use tokio::time::Instant;

use self::batch::Batching;
use self::capabilities::Capabilities;
use self::denied_queues::DeniedQueues;
use crate::core::{Moment, Term, Ttl};
use crate::events::Topic;
use crate::format::key;
use crate::master::redis::link::address;
use crate::master::redis::link::silence::Silence;
use crate::master::redis::route::{Connection, Endpoint};
use crate::master::redis::server_info::{ServerRecord, ServerStatus};
use crate::master::redis::wire::permissions;
use crate::master::redis::wire::protocol;
use crate::master::redis::wire::refusal;
use crate::master::redis::wire::server_error::ServerError;
use crate::master::{Action, Command, Fault, ForServer, Reply, ReplyTo};
use crate::runtime::mutex::lock;
use crate::timing::{
    CONFIRMED_FOR, LONGEST_ROUND_TRIPS, SCHEDULING_DELAY, SHORT_TIMEOUT, SWITCHOVER_POLL,
};

/// A command that is to be sent, and where the reply goes.
pub(crate) struct Queued {
    pub(crate) command: Arc<Command>,
    pub(crate) reply: ReplyTo,
}

/// A connection that is ready for commands.
pub(crate) struct Session {
    pub(crate) record: Arc<ServerRecord>,
    pub(crate) connection: Connection,
    pub(crate) endpoint: Endpoint,
    pub(crate) capabilities: Capabilities,
    pub(crate) batching: Batching,
    /// The server refuses the keys of different locks in one command.
    pub(crate) is_sharded: AtomicBool,
    /// The server has lost the scripts that are called by hash.
    pub(crate) has_lost_scripts: AtomicBool,
    pub(crate) denied_queues: DeniedQueues,
    pub(crate) troubles: Mutex<Troubles>,
    /// The hash tag before all keys, in a cluster.
    pub(crate) tag: Option<Arc<str>>,
    /// When the server was last confirmed as the master. `None` at a fixed address.
    pub(crate) confirmed: Option<Mutex<Moment>>,
    /// Whether the server has a vote.
    pub(crate) status: ServerStatus,
    /// Its term, if a switchover was proved after the connection was made (S27).
    pub(crate) continued: OnceLock<Term>,
    /// A switchover may be proved any moment.
    pub(crate) expects_switchover: AtomicBool,
    /// The server has replied that it is not the master.
    pub(crate) is_demoted: AtomicBool,
    /// A hash that identifies the server, the same in all clients.
    pub(crate) server: u64,
    /// How long the server takes to answer, in microseconds.
    pub(crate) round_trip: AtomicU64,
    /// The connection failed, or the server is no longer the master. `broken` notifies the supervisor.
    pub(crate) is_broken: AtomicBool,
    pub(crate) broken: Notify,
    pub(crate) silence: Silence,
}

/// What is wrong on a connection that stays open.
#[derive(Default)]
pub(crate) struct Troubles {
    /// Why the server refused a write. Commands are still sent, so it votes again as soon as it recovers.
    pub(crate) writes: Option<Fault>,
    /// Why the login could not be renewed.
    pub(crate) renewal: Option<Arc<str>>,
}

impl Session {
    /// Marks the connection as broken, so that nothing more is sent on it.
    pub(crate) fn mark_broken(&self) {
        self.is_broken.store(true, Ordering::Relaxed);
        self.broken.notify_one();
    }

    pub(crate) fn is_sharded(&self) -> bool {
        self.is_sharded.load(Ordering::Relaxed)
    }

    /// The handshake misses a service that is sharded later, or whose ACL forbids the probe.
    pub(crate) fn note_sharding(&self, error: ServerError) {
        if error == ServerError::CrossSlot {
            self.is_sharded.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn wakes(&self) -> bool {
        self.capabilities.wakes && !self.denied_queues.has_all()
    }

    /// Measures the round trip. A slow one is measured again, because the server may have been stalled. Calls `answered` at the
    /// first reply.
    pub(crate) async fn measure(&self, answered: impl FnOnce()) -> RedisResult<()> {
        let mut took = ping(&self.connection).await?;
        answered();
        if took > self.reply_timeout() {
            took = ping(&self.connection).await?;
        }
        let micros = took.as_micros() as u64;
        self.round_trip.store(micros, Ordering::Relaxed);
        Ok(())
    }

    /// A far quicker reply shows that the round trip was measured in a stall, or on a path that has recovered. Returns whether
    /// it replaces the measurement.
    pub(crate) fn correct_round_trip(&self, took: Duration) -> bool {
        let measured = Duration::from_micros(self.round_trip.load(Ordering::Relaxed));
        let is_outdated = measured > SHORT_TIMEOUT.max(2 * took);
        if is_outdated {
            self.round_trip
                .store(took.as_micros() as u64, Ordering::Relaxed);
        }
        is_outdated
    }

    /// The longest that a reply normally takes.
    pub(crate) fn reply_timeout(&self) -> Duration {
        let round_trip = Duration::from_micros(self.round_trip.load(Ordering::Relaxed));
        (SCHEDULING_DELAY + 2 * round_trip).min(LONGEST_ROUND_TRIPS)
    }

    /// Strips the cluster's hash tag from a key on the server.
    pub(crate) fn without_tag<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        let tag = self.tag.as_deref().unwrap_or_default();
        key.strip_prefix(tag.as_bytes()).unwrap_or(key)
    }

    pub(crate) fn term(&self) -> Term {
        let term = *self.continued.get().unwrap_or(&self.status.term);
        match self.record.eligibility.quarantine.max_pause() {
            Some(_) => term.with_pause(self.status.pause.state()),
            None => term,
        }
    }

    pub(crate) fn is_demoted(&self) -> bool {
        self.is_demoted.load(Ordering::Relaxed)
    }

    /// Whether the server is in a quarantine that the proof of a switchover would shorten. Tickets wait for it even with `max_pause`.
    pub(crate) fn may_be_switchover(&self) -> bool {
        let (term, eligibility) = (self.term(), &self.record.eligibility);
        !term.is_continued()
            && self.record.may_be_switchover(&self.status.replication)
            && !eligibility
                .full_quarantine(Ttl::MIN, term, eligibility.clock.now())
                .is_zero()
    }

    pub(crate) fn expect_switchover(&self, is_near: bool) {
        self.expects_switchover.store(is_near, Ordering::Relaxed);
    }

    pub(crate) fn continue_term(&self, term: Term) {
        self.continued.get_or_init(|| term);
        // It has stored the proof, so it has the replicas that it may have lacked at first.
        lock(&self.troubles).writes = None;
    }

    /// Records that the server is still the master.
    pub(crate) fn confirm(&self, now: Moment) {
        if let Some(confirmed) = &self.confirmed {
            *lock(confirmed) = now;
        }
    }

    /// Whether the last confirmation is so old that another server may be the master now. If this process or the server was paused,
    /// the server may not know that either.
    pub(crate) fn is_outdated(&self, now: Moment) -> bool {
        let confirmed = self.confirmed.as_ref();
        confirmed.is_some_and(|confirmed| now.since(*lock(confirmed)) > CONFIRMED_FOR)
    }

    /// The fault that keeps this action from being sent, if any. While a switchover may be proved any moment, the reported
    /// quarantine is cut short, so that a request neither sleeps through it nor gives up.
    pub(crate) fn refusal(&self, action: Action, now: Moment) -> Option<Fault> {
        let is_near =
            || self.expects_switchover.load(Ordering::Relaxed) && !self.term().is_continued();
        Some(match self.action_fault(action, now)? {
            Fault::Quarantined { remaining } if is_near() => Fault::Quarantined {
                remaining: remaining.min(SWITCHOVER_POLL),
            },
            fault => fault,
        })
    }

    /// Why the server has no vote on this action (S13, S14).
    fn action_fault(&self, action: Action, now: Moment) -> Option<Fault> {
        if self.status.disqualified.is_some() {
            return self.status.disqualified.clone();
        }
        if self.is_outdated(now) {
            self.mark_broken();
            return Some(Fault::Unreachable {
                cause: "it has not been seen as the master lately".into(),
            });
        }
        if action.uses_counter() && self.status.generation.is_none() {
            return Some(Fault::NoGeneration);
        }
        if !self.capabilities.takes_scripts()
            && matches!(action, Action::Extend { fixed: None, .. })
        {
            return Some(Fault::Rejected {
                cause: "without scripts, it can't extend a lock to more than its first TTL".into(),
            });
        }
        let eligibility = &self.record.eligibility;
        eligibility.refusal(action, self.term(), now)
    }

    /// Why the server would not grant a free lock with this TTL, as far as is known without asking.
    pub(crate) fn vote_fault(&self, ttl: Ttl, now: Moment) -> Option<Fault> {
        self.action_fault(Action::Take(ttl), now)
            .or_else(|| self.write_refusal())
    }

    pub(crate) fn write_refusal(&self) -> Option<Fault> {
        lock(&self.troubles).writes.clone()
    }

    /// [`vote_fault`](Self::vote_fault) for the default TTL. Any shorter TTL has the same quarantine.
    pub(crate) fn default_vote_fault(&self) -> Option<Fault> {
        self.vote_fault(Ttl::MIN, self.record.eligibility.clock.now())
    }

    /// Acts on an error that is about the server rather than one command.
    pub(crate) fn note_refusal(&self, error: ServerError, cause: &str) {
        address::note_refusal(self, error);
        if let Some(target) = refusal::moved_to(cause) {
            self.record.redirected(self.status.term, target);
        }
        if error.is_not_master() {
            self.is_demoted.store(true, Ordering::Relaxed);
            self.mark_broken();
        } else if error == ServerError::NoAuth {
            self.mark_broken();
        } else if error == ServerError::NoLua && self.capabilities.takes_scripts() {
            // The next connection extends and releases locks without scripts.
            self.mark_broken();
        } else if let Some(fault) = refusal::unusable(cause) {
            lock(&self.troubles).writes = Some(fault);
        }
    }

    /// Adapts the command to this server: adds its generation, hash tag and margin, and drops the queue if that can't be used.
    pub(crate) fn bind_to_server(&self, command: &mut Arc<Command>) {
        let is_denied = || self.denied_queues.has(&command.key);
        let lacks_queue = match command.action {
            Action::ReleaseAndWake(_) => !self.capabilities.wakes || is_denied(),
            Action::TakeShared(..) => is_denied(),
            _ => false,
        };
        if lacks_queue || self.is_sharded() && !key::shares_slot_with_helpers(&command.key) {
            *command = command.without_queue();
        }
        let generation = self.status.generation.as_ref();
        let server = ForServer {
            generation: generation
                .filter(|_| command.action.uses_counter())
                .cloned(),
            tag: self.tag.clone(),
            margin: match command.wants_margin() {
                true => self.record.in_effect(self.status.overlaps).planned,
                false => Duration::ZERO,
            },
        };
        if server.generation.is_some() || server.tag.is_some() || !server.margin.is_zero() {
            *command = command.for_server(server);
        }
    }

    /// The command to send instead if the server refused a script. A plain `SET NX` is never sent twice, whatever the error.
    /// Releasing or extending twice is harmless (S7).
    pub(crate) fn fallback(
        &self,
        command: &Arc<Command>,
        answer: &RedisResult<Value>,
        in_full: bool,
    ) -> Option<Arc<Command>> {
        let error = ServerError::of_answer(answer)?;
        if error.is_denial()
            && let Err(error) = answer.clone().and_then(Value::extract_error)
        {
            let warning = format!("its ACL lacks a permission: {}", protocol::describe(&error));
            self.record.notices.warn(Topic::Permissions, &warning);
        }
        if !in_full && error == ServerError::NoScript && command.action.is_called_by_hash() {
            self.has_lost_scripts.store(true, Ordering::Relaxed);
            return Some(command.clone());
        }
        // A new primary refuses writes until a replica has synced, but a replicated key that covers the lease needs no write. Once
        // the server has stored its mark, or after the overlap, the same refusal may mean that it is cut off, and must end all
        // extensions (S22).
        if matches!(command.action, Action::Extend { .. })
            && command.wants_margin()
            && self.status.lacks_mark
            && error == ServerError::NoReplicas
            && self
                .term()
                .is_in_overlap(self.record.eligibility.clock.now())
        {
            return Some(command.without_margin());
        }
        let may_be_queue = match command.action {
            Action::ReleaseAndWake(_) => true,
            // The server checks a script's keys before it runs the script.
            Action::TakeShared(_, Some(_)) => error == ServerError::DeniedKey,
            _ => false,
        };
        if !may_be_queue {
            return None;
        }
        if error == ServerError::DeniedKey {
            self.denied_queues.add(&command.key);
        } else if error == ServerError::DeniedCommand {
            self.denied_queues.add_all();
            self.record.notices.log_no_wake_ups();
        }
        Some(command.without_queue())
    }

    pub(crate) fn read(
        &self,
        command: &Command,
        answer: RedisResult<Value>,
        asked: Moment,
    ) -> Reply {
        let (eligibility, error) = (&self.record.eligibility, ServerError::of_answer(&answer));
        let mut reply = protocol::read(command, answer);
        match (&reply, error) {
            (Err(Fault::Broken { .. }), _) => self.mark_broken(),
            (Err(Fault::Rejected { cause }), Some(error)) => {
                self.note_refusal(error, cause);
                let remedy = permissions::remedy(error, command, &eligibility.key_prefix)
                    .or_else(|| refusal::remedy(error).map(str::to_owned));
                reply = Err(Fault::rejected(cause, remedy));
            }
            _ => {}
        }
        eligibility.mark_quarantine(command.action, reply, self.term(), asked)
    }
}

/// Measures one round trip. A refusal is an answer too.
pub(crate) async fn ping(connection: &Connection) -> RedisResult<Duration> {
    let asked = Instant::now();
    protocol::allowed(connection.ask(cmd("PING")).await)?;
    Ok(asked.elapsed())
}
