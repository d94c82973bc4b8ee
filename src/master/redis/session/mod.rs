//! A [`Session`] is one open connection whose handshake is done. This file decides whether a
//! command may be sent, and adapts the command to the server. `exchange.rs` writes commands and
//! delivers their replies, with the help of `batch.rs` and `encoding.rs`.

pub(super) mod batch;
pub(super) mod capabilities;
mod cause;
mod denied_queues;
pub(super) mod encoding;
pub(super) mod exchange;
mod ledger;
pub(super) mod write_probe;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use ::redis::{RedisResult, Value, cmd};
use tokio::sync::SetOnce;
use tokio::time::Instant;

use self::batch::BatchPolicy;
use self::capabilities::Capabilities;
pub(crate) use self::cause::Cause;
use self::denied_queues::DeniedQueues;
use crate::core::{Moment, Term, Ttl};
use crate::format::key;
use crate::master::redis::route::Endpoint;
use crate::master::redis::voter::{MasterInfo, ServerStatus};
use crate::master::redis::wire::connection::Connection;
use crate::master::redis::wire::faults;
use crate::master::redis::wire::permissions;
use crate::master::redis::wire::protocol;
use crate::master::redis::wire::server_error::ServerError;
use crate::master::{Action, Command, ConnectionId, Fault, Reply, ReplyTo, ServerParams, Topic};
use crate::runtime::mutex::lock;
use crate::settings::timing::{CONFIRMED_FOR, SWITCHOVER_POLL};

/// A command that is to be sent, and where the reply goes.
pub(crate) struct QueuedCommand {
    pub(crate) command: Arc<Command>,
    pub(crate) reply: ReplyTo,
}

pub(crate) struct Session {
    /// `None` if the server does not report its `run_id` or the connection's `CLIENT ID`.
    pub(crate) id: Option<ConnectionId>,
    pub(crate) master_info: Arc<MasterInfo>,
    pub(crate) connection: Connection,
    pub(crate) endpoint: Endpoint,
    pub(crate) capabilities: Capabilities,
    pub(crate) batch_policy: BatchPolicy,
    /// The server refuses the keys of different locks in one command.
    pub(crate) is_sharded: AtomicBool,
    /// The server has replied `NOSCRIPT`, so the scripts must be loaded again.
    pub(crate) has_lost_scripts: AtomicBool,
    /// How many of the connection's reported flushes are known to have spared this database.
    pub(crate) harmless_flushes: AtomicU64,
    pub(crate) denied_queues: DeniedQueues,
    pub(crate) warnings: Mutex<ConnectionWarnings>,
    /// The hash tag that prefixes all keys, if the master is a cluster slot.
    pub(crate) tag: Option<Arc<str>>,
    /// When the server was last confirmed as the master. `None` at a fixed address.
    pub(crate) confirmed_at: Option<Mutex<Moment>>,
    /// What the handshake found out about the server, which decides whether the server may vote.
    pub(crate) status: ServerStatus,
    /// Replaces the term in `status` if, after the handshake, the server is proved to have taken
    /// over without losing a write (S27).
    pub(crate) continued_term: OnceLock<Term>,
    /// The proof that a failover lost no write is expected soon, and would end the quarantine.
    pub(crate) expects_switchover: AtomicBool,
    /// The server has replied that it is not the master.
    pub(crate) is_demoted: AtomicBool,
    /// A hash that identifies the server, the same in all clients.
    pub(crate) server_hash: u64,
    /// How long the server took to answer in the handshake.
    pub(crate) round_trip: Duration,
    /// Why the session ended. Once this is set, nothing more is sent, and the link reconnects.
    pub(crate) ended: SetOnce<Cause>,
}

/// What is wrong on a connection that stays open.
#[derive(Default)]
pub(crate) struct ConnectionWarnings {
    /// Why the server refused a write. Commands are still sent, so the server votes again as soon
    /// as it recovers.
    pub(crate) write_refusal: Option<Fault>,
    /// Why the login could not be renewed.
    pub(crate) login_renewal: Option<Arc<str>>,
}

impl Session {
    /// Ends the session. Only the first cause is kept.
    pub(crate) fn end(&self, cause: Cause) {
        let _ = self.ended.set(cause);
    }

    /// Whether the server is a node of a cluster, but is listed as an independent master.
    pub(crate) fn is_cluster_node_used_alone(&self) -> bool {
        self.status.is_cluster_node && self.tag.is_none()
    }

    /// The message for a session that has ended with this cause.
    pub(crate) fn describe_end(&self, cause: Cause) -> String {
        match cause {
            Cause::NotMaster if self.is_cluster_node_used_alone() => {
                Fault::cluster_node().to_string()
            }
            cause => cause.to_string(),
        }
    }

    pub(crate) fn is_sharded(&self) -> bool {
        self.is_sharded.load(Ordering::Relaxed)
    }

    /// Remembers that the server is sharded if the error is `CROSSSLOT`. The handshake misses the
    /// sharding if the service is sharded later, or if the ACL forbids the probe.
    pub(crate) fn note_sharding(&self, error: ServerError) {
        if error == ServerError::CrossSlot {
            self.is_sharded.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn can_wake(&self) -> bool {
        self.capabilities.can_wake && !self.denied_queues.are_all_denied()
    }

    fn has_queue_for(&self, lock: &[u8]) -> bool {
        self.capabilities.can_wake
            && !self.denied_queues.is_denied(lock)
            && (!self.is_sharded() || key::shares_slot_with_helpers(lock))
    }

    /// Strips the cluster's hash tag from a key on the server.
    pub(crate) fn without_tag<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        let tag = self.tag.as_deref().unwrap_or_default();
        key.strip_prefix(tag.as_bytes()).unwrap_or(key)
    }

    pub(crate) fn server_term(&self) -> Term {
        let server_term = *self
            .continued_term
            .get()
            .unwrap_or(&self.status.server_term);
        match self.master_info.eligibility.quarantine.max_pause() {
            Some(_) => server_term.with_pause(self.status.pause.state()),
            None => server_term,
        }
    }

    pub(crate) fn is_demoted(&self) -> bool {
        self.is_demoted.load(Ordering::Relaxed)
    }

    /// Whether the server is in a quarantine that the proof of a switchover would shorten. This
    /// ignores `max_pause`, because hand-over tickets wait for the full quarantine anyway.
    pub(crate) fn may_be_switchover(&self) -> bool {
        let server_term = self.server_term();
        let eligibility = &self.master_info.eligibility;
        !server_term.is_continued()
            && self.master_info.may_be_switchover(&self.status.replication)
            && !eligibility
                .full_quarantine(Ttl::MIN, server_term, eligibility.clock.now())
                .is_zero()
    }

    pub(crate) fn expect_switchover(&self, is_proof_imminent: bool) {
        self.expects_switchover
            .store(is_proof_imminent, Ordering::Relaxed);
    }

    /// Adopts the term that a proved switchover gives the server (S27).
    pub(crate) fn continue_term(&self, server_term: Term) {
        self.continued_term.get_or_init(|| server_term);
        // The server has stored the proof, so an earlier `NOREPLICAS` error no longer applies.
        lock(&self.warnings).write_refusal = None;
    }

    /// Records that the server is still the master.
    pub(crate) fn confirm(&self, now: Moment) {
        if let Some(confirmed_at) = &self.confirmed_at {
            *lock(confirmed_at) = now;
        }
    }

    /// Whether the last confirmation is so old that another server may be the master now. After a
    /// pause of this process or of the server, the server itself may not know of a failover.
    pub(crate) fn is_confirmation_stale(&self, now: Moment) -> bool {
        let confirmed_at = self.confirmed_at.as_ref();
        confirmed_at.is_some_and(|confirmed_at| now.since(*lock(confirmed_at)) > CONFIRMED_FOR)
    }

    /// The fault that keeps this command from being sent, if any. While the proof of a switchover is
    /// expected, only a short quarantine is reported. A request then retries soon, instead of
    /// sleeping or giving up over a quarantine that is about to end.
    pub(crate) fn refusal(&self, command: &Command, now: Moment) -> Option<Fault> {
        let action = command.action;
        if self.status.ignores_other_types
            && command.token.is_shared()
            && matches!(action, Action::TakeShared(..) | Action::Restore(_))
        {
            return Some(Fault::no_read_locks());
        }
        if command.demands.order
            && !self.has_queue_for(&command.key)
            && let Some(fault) = self.master_info.refusal_of_order(&self.status)
        {
            return Some(fault);
        }
        if (command.demands.lasting_key || action == Action::ReadMarker)
            && let Some(fault) = self.master_info.refusal_of_lasting_key(&self.status)
        {
            return Some(fault);
        }
        if matches!(action, Action::Join(_)) && !self.has_queue_for(&command.key) {
            return Some(Fault::rejected("it keeps no queue for this lock", None));
        }
        // Read this before the fault. Otherwise a proof that arrives between the two reads would
        // leave the full quarantine in the fault.
        let is_proof_imminent =
            self.expects_switchover.load(Ordering::Relaxed) && !self.server_term().is_continued();
        Some(match self.action_fault(action, now)? {
            Fault::Quarantined { remaining } if is_proof_imminent => Fault::Quarantined {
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
        if self.is_confirmation_stale(now) {
            self.end(Cause::Unconfirmed);
            return Some(Fault::unreachable(Cause::Unconfirmed.to_string()));
        }
        if let Some(hazard) = self.master_info.hazard_refusal(&self.status, action) {
            return Some(hazard);
        }
        if action.uses_counter() && self.status.generation.is_none() {
            return Some(Fault::NoGeneration);
        }
        if !self.capabilities.runs_scripts() && matches!(action, Action::Extend { fixed: None, .. })
        {
            return Some(Fault::Rejected {
                cause: "without scripts, it can't extend a lock to more than its first TTL".into(),
            });
        }
        let eligibility = &self.master_info.eligibility;
        eligibility.quarantine_refusal(action, self.server_term(), now)
    }

    /// Why the server would not grant a free lock with this TTL, as far as is known without asking.
    pub(crate) fn vote_fault(&self, ttl: Ttl, now: Moment) -> Option<Fault> {
        self.action_fault(Action::Take(ttl), now)
            .or_else(|| self.write_refusal())
    }

    pub(crate) fn write_refusal(&self) -> Option<Fault> {
        lock(&self.warnings).write_refusal.clone()
    }

    /// [`vote_fault`](Self::vote_fault) for the default TTL. `Ttl::MIN` has the same quarantine.
    pub(crate) fn default_vote_fault(&self) -> Option<Fault> {
        self.vote_fault(Ttl::MIN, self.master_info.eligibility.clock.now())
    }

    /// Acts on an error that is about the server rather than one command.
    pub(crate) fn handle_server_error(&self, error: ServerError, cause: &str) {
        self.request_address_check(error);
        if let Some(target) = faults::moved_to(cause) {
            self.master_info
                .record_redirect(self.status.server_term, target);
        }
        if error.is_not_master() {
            self.is_demoted.store(true, Ordering::Relaxed);
            self.end(Cause::NotMaster);
        } else if error == ServerError::NoAuth {
            self.end(Cause::Broken);
        } else if error == ServerError::NoLua && self.capabilities.runs_scripts() {
            // The next connection extends and releases locks without scripts.
            self.end(Cause::Broken);
        } else if let Some(fault) = faults::unusable_fault(cause) {
            lock(&self.warnings).write_refusal = Some(fault);
        }
    }

    /// Requests a check of the master's address, if the error may mean that the server refuses all
    /// locks. An operator may move the address away from such a server, and this connection would
    /// stay with the old one. Errors about a single key need no check. Nor do errors that end the
    /// connection, because the next dial follows the address anyway.
    fn request_address_check(&self, error: ServerError) {
        let is_general = match error {
            ServerError::Busy
            | ServerError::DeniedCommand
            | ServerError::Loading
            | ServerError::Misconf
            | ServerError::OutOfMemory
            | ServerError::Other => true,
            // A newly promoted primary gives this error until its first replica has synced, which
            // is no reason for a check. So for a master that can fail over, `watch_for_failover`
            // in `link/upkeep.rs` requests the check instead, unless the primary is that new.
            ServerError::NoReplicas => self.status.overlaps.is_none(),
            _ => false,
        };
        if is_general {
            self.master_info.address_checks.request();
        }
    }

    /// Adapts the command to this server. Adds the generation for fencing counters, the cluster's
    /// hash tag, the ledger, and the margin by which the key outlives the lease (S22). Leaves out the
    /// lock's queue if the server can't use that queue.
    pub(crate) fn adapt_to_server(&self, command: &mut Arc<Command>) {
        let is_denied = || self.denied_queues.is_denied(&command.key);
        let lacks_queue = match command.action {
            Action::ReleaseAndWake(_) => !self.capabilities.can_wake || is_denied(),
            Action::TakeShared(..) => is_denied(),
            _ => false,
        };
        if lacks_queue || self.is_sharded() && !key::shares_slot_with_helpers(&command.key) {
            *command = command.without_queue();
        }
        let generation = self.status.generation.as_ref();
        let server = ServerParams {
            generation: generation
                .filter(|_| command.action.uses_counter())
                .cloned(),
            tag: self.tag.clone(),
            margin: if command.wants_margin() {
                self.master_info
                    .effective_overlaps(self.status.overlaps)
                    .planned
            } else {
                Duration::ZERO
            },
            ledger: self.ledger_params(command),
        };
        if server.generation.is_some()
            || server.tag.is_some()
            || !server.margin.is_zero()
            || server.ledger.is_some()
        {
            *command = command.for_server(server);
        }
    }

    /// The command to send instead if the server refused a script. A plain `SET NX` is never sent
    /// twice, whatever the error. Releasing or extending twice is harmless (S7).
    pub(crate) fn fallback(
        &self,
        command: &Arc<Command>,
        answer: &RedisResult<Value>,
        sends_source: bool,
    ) -> Option<Arc<Command>> {
        let error = ServerError::of_answer(answer)?;
        if error.is_denial()
            && let Err(error) = answer.clone().and_then(Value::extract_error)
        {
            let warning = format!("its ACL lacks a permission: {}", protocol::describe(&error));
            self.master_info.log.warn(Topic::Permissions, &warning);
        }
        let is_plain_set =
            matches!(command.action, Action::Take(_)) && command.server.ledger.is_none();
        let is_by_hash = !sends_source && command.is_called_by_hash() && !is_plain_set;
        if is_by_hash && error == ServerError::NoScript {
            self.has_lost_scripts.store(true, Ordering::Relaxed);
            return Some(command.clone());
        }
        // A new primary refuses writes until a replica has synced. Retry the extension without the
        // TTL margin: if the replicated key already covers the lease, no write is needed. Once the
        // server has stored its stamp, or after the failover's overlap, `NOREPLICAS` may mean that
        // the server is cut off, so extensions must fail (S22).
        if matches!(command.action, Action::Extend { .. })
            && command.wants_margin()
            && self.status.lacks_stamp
            && error == ServerError::NoReplicas
            && self
                .server_term()
                .is_in_overlap(self.master_info.eligibility.clock.now())
        {
            return Some(command.without_margin());
        }
        let may_be_queue_error = match command.action {
            // A server that refuses every write would refuse the plain release too.
            Action::ReleaseAndWake(_) => !matches!(
                error,
                ServerError::Busy | ServerError::Misconf | ServerError::NoReplicas
            ),
            // The server checks a script's keys before it runs the script.
            Action::TakeShared(_, Some(_)) => error == ServerError::DeniedKey,
            _ => false,
        };
        if !may_be_queue_error {
            return None;
        }
        if error == ServerError::DeniedKey {
            self.denied_queues.deny(&command.key);
        } else if error == ServerError::DeniedCommand {
            self.denied_queues.deny_all();
            self.master_info.log.log_no_wake_ups();
        }
        Some(command.without_queue())
    }

    /// Parses the reply to a command that was sent at `asked`, and flags an extension that was
    /// granted in quarantine. An error gets a remedy, and may end the session.
    pub(crate) fn interpret_reply(
        &self,
        command: &Command,
        answer: RedisResult<Value>,
        asked: Moment,
    ) -> Reply {
        if let (Action::ReadMarker, Some(_), Ok(Value::Int(size @ 0..))) =
            (command.action, &command.server.ledger, &answer)
        {
            return self.reply_without_room(*size as u64);
        }
        let eligibility = &self.master_info.eligibility;
        let error = ServerError::of_answer(&answer);
        let mut reply = protocol::parse_reply(command, answer);
        match (&reply, error) {
            (Err(Fault::Broken { .. }), _) => self.end(Cause::Broken),
            (Err(Fault::Rejected { cause }), Some(ServerError::Moved))
                if self.is_cluster_node_used_alone() =>
            {
                self.handle_server_error(ServerError::Moved, cause);
                reply = Err(Fault::rejected(
                    cause,
                    Some(Fault::cluster_node().to_string()),
                ));
            }
            (Err(Fault::Rejected { cause }), Some(error)) => {
                self.handle_server_error(error, cause);
                let remedy = permissions::remedy(error, command, &eligibility.key_prefix)
                    .or_else(|| faults::remedy(error).map(str::to_owned));
                reply = Err(Fault::rejected(cause, remedy));
            }
            _ => {}
        }
        eligibility.flag_quarantined_extension(command.action, reply, self.server_term(), asked)
    }
}

/// Measures one round trip with `PING`. An error reply serves as well as `PONG`.
pub(crate) async fn ping(connection: &Connection) -> RedisResult<Duration> {
    let asked = Instant::now();
    protocol::none_if_refused(connection.ask(cmd("PING")).await)?;
    Ok(asked.elapsed())
}
