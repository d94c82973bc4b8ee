//! The link to one master, across reconnections: the state of the current connection, and the commands queued for it.

pub(super) mod address;
pub(super) mod backlog;
pub(super) mod notices;
pub(super) mod silence;
pub(super) mod supervisor;
pub(super) mod switchover;
pub(super) mod upkeep;

use std::collections::HashSet;
use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::Waker;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use self::backlog::Backlog;
use crate::core::{Moment, Takeover, Term, Ttl};
use crate::master::redis::Timeouts;
use crate::master::redis::route::{Dialer, Discovery, Route};
use crate::master::redis::server_info::ServerRecord;
use crate::master::redis::session::{Queued, Session};
use crate::master::{
    Caller, Command, ConnectionId, Fault, Need, RecentReleases, ReplyTo, UnconfirmedRelease,
    UnconfirmedReleases,
};
use crate::runtime::mutex::lock;
use crate::timing::LONGEST_TIMEOUT;

const ENDED: &str = "the runtime of the connection has ended";

/// The connection state and command queue of one master. Only the supervisor changes the state.
pub(crate) struct Link {
    pub(crate) route: Route,
    pub(crate) dialer: Arc<Dialer>,
    /// Finds the master, if it can move.
    pub(crate) discovery: Option<Arc<Discovery>>,
    pub(crate) timeouts: Timeouts,
    pub(crate) record: Arc<ServerRecord>,
    pub(crate) unconfirmed: UnconfirmedReleases,
    pub(crate) recent: RecentReleases,
    pub(crate) caller: Caller,
    /// Notified when a verdict needs the master and there is no connection.
    pub(crate) needed: Notify,
    /// Cancelled when the master is dropped.
    pub(crate) closed: CancellationToken,
    pub(crate) backlog: Backlog,
    pub(crate) first_connected: OnceLock<Instant>,
    queue: Mutex<SendQueue>,
    /// The current connection's reply timeout, in microseconds. Cached because every round reads it: looking it up in the state, and
    /// using a `CancellationToken` for a broken session, costs 5 % of the throughput with 512 tasks.
    reply_timeout: AtomicU64,
    /// Notified when the state changes.
    changed: Notify,
    /// The last connection that was ready for commands.
    last: Mutex<Option<ConnectionId>>,
    /// The term of the latest connection's server.
    term: Mutex<Option<Term>>,
    /// Why the last connection was lost, or could not be made.
    last_error: Mutex<Option<Arc<str>>>,
}

struct SendQueue {
    state: State,
    /// The commands to send, in order, as soon as there is a connection.
    commands: Vec<Queued>,
    /// The waker of the sending task. Taken when a command is queued.
    sender: Option<Waker>,
    /// The link's tasks have ended, so nothing would send a command.
    has_ended: bool,
}

fn enqueue(
    backlog: &Backlog,
    mut queue: MutexGuard<'_, SendQueue>,
    command: &Arc<Command>,
    reply: ReplyTo,
) {
    queue.commands.push(Queued {
        command: command.clone(),
        reply,
    });
    backlog.set_queued(queue.commands.len());
    let sender = queue.sender.take();
    drop(queue);
    if let Some(sender) = sender {
        sender.wake();
    }
}

#[derive(Clone)]
pub(crate) enum State {
    /// Connecting for the first time, or reconnecting right after a loss.
    Connecting,
    /// Commands are answered.
    Up(Arc<Session>),
    /// The connection is open, but commands get no reply.
    Silent {
        session: Arc<Session>,
        since: Instant,
    },
    /// There is no connection.
    Down { fault: Fault },
}

impl State {
    /// Why a command is not sent in this state.
    pub(crate) fn fault(&self) -> Fault {
        match self {
            State::Connecting => Fault::Unreachable {
                cause: "not connected yet".into(),
            },
            State::Up(_) => Fault::Unreachable {
                cause: "only just connected".into(),
            },
            State::Silent { since, .. } => Fault::Silent {
                since: since.elapsed(),
            },
            State::Down { fault } => fault.clone(),
        }
    }
}

impl Link {
    pub(crate) fn new(
        route: Route,
        dialer: Arc<Dialer>,
        discovery: Option<Arc<Discovery>>,
        record: Arc<ServerRecord>,
        caller: Caller,
    ) -> Self {
        Self {
            record,
            unconfirmed: UnconfirmedReleases::new(route.address().clone()),
            route,
            timeouts: dialer.timeouts,
            dialer,
            discovery,
            recent: RecentReleases::default(),
            caller,
            needed: Notify::new(),
            closed: CancellationToken::new(),
            backlog: Backlog::default(),
            first_connected: OnceLock::new(),
            queue: Mutex::new(SendQueue {
                state: State::Connecting,
                commands: Vec::new(),
                sender: None,
                has_ended: false,
            }),
            reply_timeout: AtomicU64::new(0),
            changed: Notify::new(),
            last: Mutex::default(),
            term: Mutex::default(),
            last_error: Mutex::default(),
        }
    }

    pub(crate) fn state(&self) -> State {
        lock(&self.queue).state.clone()
    }

    pub(crate) fn set(&self, state: State) {
        let reply_timeout = match &state {
            State::Up(session) => session.reply_timeout(),
            _ => Duration::ZERO,
        };
        self.reply_timeout
            .store(reply_timeout.as_micros() as u64, Ordering::Relaxed);
        lock(&self.queue).state = state;
        self.changed.notify_waiters();
    }

    pub(crate) fn lower_reply_timeout(&self, limit: Duration) {
        self.reply_timeout
            .fetch_min(limit.as_micros() as u64, Ordering::Relaxed);
    }

    /// The usual upper bound on the reply time. Zero without a responsive connection.
    pub(crate) fn reply_timeout(&self) -> Duration {
        match self.reply_timeout.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            micros => Duration::from_micros(micros) + self.backlog.allowance(),
        }
    }

    /// The connection that commands are sent on, if it is known to answer.
    pub(crate) fn session(&self) -> Result<Arc<Session>, Fault> {
        match self.state() {
            State::Up(session) => Ok(session),
            other => Err(other.fault()),
        }
    }

    /// Like `session`, but waits for a connection in progress, and for a silent one until it has been silent for `silence`.
    pub(crate) async fn ready(&self, silence: Duration) -> Result<Arc<Session>, Fault> {
        // By this time the attempt to connect has timed out, and the supervisor reports why.
        let connecting = self
            .timeouts
            .provider()
            .saturating_add(self.timeouts.connect);
        let began = Instant::now();
        loop {
            let changed = self.changed.notified();
            let left = match self.state() {
                State::Connecting => connecting.saturating_sub(began.elapsed()),
                State::Silent { since, .. } => silence.saturating_sub(since.elapsed()),
                State::Up(_) | State::Down { .. } => Duration::ZERO,
            };
            if left.is_zero() || timeout(left, changed).await.is_err() {
                return self.session();
            }
        }
    }

    /// The timeout for the connection's own commands.
    pub(crate) fn internal_timeout(&self) -> Duration {
        self.timeouts.verdict.max(LONGEST_TIMEOUT)
    }

    /// Queues a command, unless the master has no vote, or can't be reached.
    pub(crate) fn send(&self, command: &Arc<Command>, now: Moment, need: Need, mut reply: ReplyTo) {
        let queue = lock(&self.queue);
        let refusal = match &queue.state {
            _ if queue.has_ended => Some(Fault::unreachable(ENDED)),
            State::Connecting => None,
            // The supervisor is about to reconnect, so the command waits for the next connection.
            State::Up(session) if session.is_broken.load(Ordering::Relaxed) => None,
            State::Up(session) => session.refusal(command.action, now),
            State::Silent { session, .. } if need == Need::Needed => {
                session.refusal(command.action, now)
            }
            State::Down { .. } if need == Need::Needed => {
                self.needed.notify_one();
                None
            }
            // A release must follow the commands that wait for the next connection (S7).
            State::Down { .. } if command.action.is_release() && !queue.commands.is_empty() => None,
            State::Silent { .. } | State::Down { .. } => Some(queue.state.fault()),
        };
        match refusal.or_else(|| self.backlog.refusal(command.action)) {
            None => enqueue(&self.backlog, queue, command, reply),
            Some(fault) => reply.refuse(fault),
        }
    }

    /// Queues a release without awaiting its reply. A stopped server executes it when it resumes, even if this process has exited.
    pub(crate) fn send_unawaited(&self, release: &Arc<Command>) {
        let queue = lock(&self.queue);
        if !matches!(queue.state, State::Down { .. })
            && self.backlog.refusal(release.action).is_none()
        {
            enqueue(&self.backlog, queue, release, ReplyTo::nobody());
        }
    }

    /// Drops the queued commands that these releases are about to overtake. Otherwise one could set a released key again (S12).
    pub(crate) fn drop_overtaken(&self, releases: &[UnconfirmedRelease]) {
        if releases.is_empty() {
            return;
        }
        let tokens: HashSet<&str> = releases
            .iter()
            .map(|release| release.token.as_str())
            .collect();
        let mut queue = lock(&self.queue);
        let fault = queue.state.fault();
        queue.commands.retain_mut(|Queued { command, reply }| {
            let is_overtaken =
                !command.action.is_release() && tokens.contains(command.token.as_str());
            if is_overtaken {
                reply.refuse(fault.clone());
            }
            !is_overtaken
        });
        self.backlog.set_queued(queue.commands.len());
    }

    /// Takes the queued commands, unless `session` has ended. The empty vector `spare` becomes the new queue. `sender` is woken when
    /// another command is queued.
    pub(crate) fn take_queued(
        &self,
        session: &Arc<Session>,
        sender: &Waker,
        spare: &mut Vec<Queued>,
    ) -> Vec<Queued> {
        let mut queue = lock(&self.queue);
        let is_current = match &queue.state {
            State::Up(current)
            | State::Silent {
                session: current, ..
            } => Arc::ptr_eq(current, session) && !session.is_broken.load(Ordering::Relaxed),
            State::Connecting | State::Down { .. } => false,
        };
        if !is_current {
            return Vec::new();
        }
        match &mut queue.sender {
            Some(before) => before.clone_from(sender),
            none => *none = Some(sender.clone()),
        }
        self.backlog.set_queued(0);
        match queue.commands.is_empty() {
            true => Vec::new(),
            false => mem::replace(&mut queue.commands, mem::take(spare)),
        }
    }

    /// Makes `session` the current connection. Commands already queued are sent first, or refused if the master can't vote.
    pub(crate) fn mark_connected(&self, session: &Arc<Session>) {
        let now = self.record.eligibility.clock.now();
        self.first_connected.get_or_init(Instant::now);
        self.enter_term(session.term(), now);
        self.set(State::Up(session.clone()));
        let refuse = |queued: &mut Queued| match session.refusal(queued.command.action, now) {
            // A reply that is not awaited can't count as a vote, so such a command need not be refused.
            Some(fault) if queued.reply.is_awaited() => {
                queued.reply.refuse(fault);
                false
            }
            _ => true,
        };
        lock(&self.queue).commands.retain_mut(refuse);
    }

    fn enter_term(&self, next: Term, now: Moment) {
        let mut term = lock(&self.term);
        if term.is_some_and(|term| !term.is_same(next)) {
            self.recent.repeat(&self.unconfirmed);
        }
        *term = Some(term.map_or(next, |term| term.followed_by(next, now)));
    }

    /// When the server of the latest connection took over (S20).
    pub(crate) fn takeover(&self) -> Option<Takeover> {
        lock(&self.term).and_then(|term| term.takeover(self.record.eligibility.quarantine))
    }

    pub(crate) fn full_quarantine(&self, time: Ttl) -> Option<Duration> {
        let (eligibility, term) = (&self.record.eligibility, *lock(&self.term));
        let now = eligibility.clock.now();
        term.map(|term| eligibility.full_quarantine(time, term, now))
    }

    /// The last connection that was ready for commands.
    pub(crate) fn last_connection(&self) -> Option<ConnectionId> {
        lock(&self.last).clone()
    }

    /// Records the connection that is now ready, so that it can be killed at the server once it is lost (S7).
    pub(crate) fn set_last_connection(&self, connection: Option<ConnectionId>) {
        *lock(&self.last) = connection;
    }

    /// Records that the connection was lost or could not be made. With `reconnects_at_once`, new commands wait for the next one.
    pub(crate) fn mark_disconnected(&self, fault: Fault, reconnects_at_once: bool) {
        *lock(&self.last_error) = Some(fault.cause());
        if reconnects_at_once {
            self.set(State::Connecting);
        } else {
            self.set(State::Down { fault });
            if self.backlog.has_queued() {
                self.needed.notify_one();
            }
        }
        #[cfg(feature = "metrics")]
        crate::metrics::not_connected(self.route.address());
        self.caller.listener.on_disconnected();
    }

    /// Fails the queued commands after a failed attempt to connect. A lost connection, in contrast, leaves them queued.
    pub(crate) fn refuse_queued(&self, fault: &Fault) {
        *lock(&self.last_error) = Some(fault.cause());
        // Empty the queue before the state changes: a command sent in reaction to that must wait for the next attempt.
        let mut queue = lock(&self.queue);
        let queued = mem::take(&mut queue.commands);
        self.backlog.set_queued(0);
        drop(queue);
        self.set(State::Down {
            fault: fault.clone(),
        });
        for mut queued in queued {
            queued.reply.refuse(fault.clone());
        }
    }

    /// Called when the link's tasks have ended. Fails all commands, so that nobody waits for them, and passes the releases on.
    pub(crate) fn end(&self) {
        lock(&self.queue).has_ended = true;
        self.refuse_queued(&Fault::unreachable(ENDED));
        self.unconfirmed.close(self.last_connection());
    }

    /// Why the last connection was lost, or could not be made.
    pub(crate) fn last_error(&self) -> Option<Arc<str>> {
        lock(&self.last_error).clone()
    }
}
