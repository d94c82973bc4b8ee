//! The link to one master, across reconnections: the state of the current connection, and the
//! commands queued for it.

mod address;
pub(super) mod backlog;
mod handshake;
mod parked;
mod probe;
mod sender;
mod silence;
pub(super) mod supervisor;
mod switchover;
mod upkeep;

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
use self::parked::{MAX_UNANSWERED, ParkedCommands};
use self::probe::LatestProbe;
use crate::core::{Moment, Takeover, Term, Ttl};
use crate::master::redis::route::timeouts::ConnectionTimeouts;
use crate::master::redis::route::{Dialer, Discovery, Route};
use crate::master::redis::server_info::MasterInfo;
use crate::master::redis::session::{QueuedCommand, Session};
use crate::master::{
    Command, ConnectionId, ConnectionOwner, Fault, Need, RecentReleases, ReplyTo,
    UnconfirmedRelease, UnconfirmedReleases,
};
use crate::runtime::mutex::lock;
use crate::settings::timing::LONG_TIMEOUT;

const RUNTIME_ENDED: &str = "the runtime of the connection has ended";

/// The connection state and command queue of one master. Only the supervisor changes the state.
pub(crate) struct Link {
    pub(crate) route: Route,
    pub(crate) dialer: Arc<Dialer>,
    /// Finds the current primary through sentinels or cluster nodes. `None` at a fixed address.
    pub(crate) discovery: Option<Arc<Discovery>>,
    pub(crate) timeouts: ConnectionTimeouts,
    pub(crate) master_info: Arc<MasterInfo>,
    pub(crate) unconfirmed: UnconfirmedReleases,
    pub(crate) recent_releases: RecentReleases,
    pub(crate) caller: ConnectionOwner,
    /// Notified when a round can't be decided without this master and there is no connection. The
    /// supervisor then cuts its backoff short.
    pub(crate) needed: Notify,
    /// Cancelled when the master is dropped.
    pub(crate) closed: CancellationToken,
    pub(crate) backlog: Backlog,
    pub(crate) first_connected: OnceLock<Instant>,
    queue: Mutex<SendQueue>,
    /// The current connection's reply timeout, in microseconds. Cached because every round reads
    /// it: looking it up in the state, and using a `CancellationToken` for a broken session, costs
    /// 5 % of the throughput with 512 tasks.
    reply_timeout: AtomicU64,
    latest_probe: LatestProbe,
    /// Notified when the state changes.
    state_changed: Notify,
    /// The last connection that was ready for commands.
    last_connection: Mutex<Option<ConnectionId>>,
    /// The term of the latest connection's server.
    server_term: Mutex<Option<Term>>,
    /// Why the last connection was lost, or could not be made.
    last_error: Mutex<Option<Arc<str>>>,
}

struct SendQueue {
    state: LinkState,
    /// The commands to send, in order, as soon as there is a connection.
    commands: Vec<QueuedCommand>,
    /// The position of the first command that has asked for a connection since the last dial began.
    first_since_dial: Option<usize>,
    /// Empty unless the state is `Silent`.
    parked: ParkedCommands,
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
    if let Some(earlier) = queue.parked.unpark_before(command) {
        queue.commands.push(earlier);
    }
    queue.commands.push(QueuedCommand {
        command: command.clone(),
        reply,
    });
    wake_sender(backlog, queue);
}

fn wake_sender(backlog: &Backlog, mut queue: MutexGuard<'_, SendQueue>) {
    backlog.set_queued(queue.commands.len());
    let sender = queue.sender.take();
    drop(queue);
    if let Some(sender) = sender {
        sender.wake();
    }
}

#[derive(Clone)]
pub(crate) enum LinkState {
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

impl LinkState {
    /// Why a command is not sent in this state.
    pub(crate) fn fault(&self) -> Fault {
        match self {
            LinkState::Connecting => Fault::Unreachable {
                cause: "not connected yet".into(),
            },
            LinkState::Up(_) => Fault::Unreachable {
                cause: "only just connected".into(),
            },
            LinkState::Silent { since, .. } => Fault::Silent {
                since: since.elapsed(),
            },
            LinkState::Down { fault } => fault.clone(),
        }
    }
}

impl Link {
    pub(crate) fn new(
        route: Route,
        dialer: Arc<Dialer>,
        discovery: Option<Arc<Discovery>>,
        master_info: Arc<MasterInfo>,
        caller: ConnectionOwner,
    ) -> Self {
        Self {
            master_info,
            unconfirmed: UnconfirmedReleases::new(route.address().clone()),
            route,
            timeouts: dialer.timeouts,
            dialer,
            discovery,
            recent_releases: RecentReleases::default(),
            caller,
            needed: Notify::new(),
            closed: CancellationToken::new(),
            backlog: Backlog::default(),
            first_connected: OnceLock::new(),
            queue: Mutex::new(SendQueue {
                state: LinkState::Connecting,
                commands: Vec::new(),
                first_since_dial: None,
                parked: ParkedCommands::default(),
                sender: None,
                has_ended: false,
            }),
            reply_timeout: AtomicU64::new(0),
            latest_probe: LatestProbe::default(),
            state_changed: Notify::new(),
            last_connection: Mutex::default(),
            server_term: Mutex::default(),
            last_error: Mutex::default(),
        }
    }

    pub(crate) fn state(&self) -> LinkState {
        lock(&self.queue).state.clone()
    }

    pub(crate) fn set_state(&self, state: LinkState) {
        let reply_timeout = match &state {
            LinkState::Up(session) => session.reply_timeout(),
            _ => Duration::ZERO,
        };
        self.reply_timeout
            .store(reply_timeout.as_micros() as u64, Ordering::Relaxed);
        let mut queue = lock(&self.queue);
        queue.state = state;
        let parked = queue.parked.unpark_all();
        queue.commands.extend(parked);
        wake_sender(&self.backlog, queue);
        self.state_changed.notify_waiters();
    }

    pub(crate) fn lower_reply_timeout(&self, limit: Duration) {
        self.reply_timeout
            .fetch_min(limit.as_micros() as u64, Ordering::Relaxed);
    }

    /// The usual upper bound on the reply time. Zero without a responsive connection.
    pub(crate) fn reply_timeout(&self) -> Duration {
        match self.reply_timeout.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            micros => Duration::from_micros(micros) + self.backlog.extra_reply_time(),
        }
    }

    /// The connection that commands are sent on, if it is known to answer.
    pub(crate) fn session(&self) -> Result<Arc<Session>, Fault> {
        match self.state() {
            LinkState::Up(session) => Ok(session),
            other => Err(other.fault()),
        }
    }

    /// Like `session`, but waits for a connection in progress, and for a silent one until it has
    /// been silent for `silence`.
    pub(crate) async fn ready(&self, silence: Duration) -> Result<Arc<Session>, Fault> {
        // By this time the attempt to connect has timed out, and the supervisor reports why.
        let connecting = self
            .timeouts
            .provider()
            .saturating_add(self.timeouts.connect);
        let began = Instant::now();
        loop {
            let state_changed = self.state_changed.notified();
            let left = match self.state() {
                LinkState::Connecting => connecting.saturating_sub(began.elapsed()),
                // The supervisor is about to reconnect.
                LinkState::Up(session) if session.is_broken.load(Ordering::Relaxed) => {
                    connecting.saturating_sub(began.elapsed())
                }
                LinkState::Silent { since, .. } => silence.saturating_sub(since.elapsed()),
                LinkState::Up(_) | LinkState::Down { .. } => Duration::ZERO,
            };
            if left.is_zero() || timeout(left, state_changed).await.is_err() {
                return self.session();
            }
        }
    }

    /// The timeout for commands that no caller waits for, such as periodic checks and retried
    /// releases.
    pub(crate) fn housekeeping_timeout(&self) -> Duration {
        self.timeouts.long.max(LONG_TIMEOUT)
    }

    pub(crate) fn report_silence(&self, redial_after: Duration) {
        // A master without a connection has not been sent anything, so it is not silent.
        if let LinkState::Up(session) | LinkState::Silent { session, .. } = self.state()
            && !self.backlog.is_busy_but_replying(self.timeouts.short)
        {
            session.silence.report(redial_after);
        }
    }

    /// Queues a command, unless the master has no vote, or can't be reached.
    pub(crate) fn send(&self, command: &Arc<Command>, now: Moment, need: Need, mut reply: ReplyTo) {
        let mut queue = lock(&self.queue);
        let refusal = match &queue.state {
            _ if queue.has_ended => Some(Fault::unreachable(RUNTIME_ENDED)),
            LinkState::Connecting => None,
            // The supervisor is about to reconnect, so the command waits for the next connection.
            LinkState::Up(session) if session.is_broken.load(Ordering::Relaxed) => None,
            LinkState::Up(session) => session.refusal(command.action, now),
            LinkState::Silent { session, .. } if need == Need::Needed => {
                session.refusal(command.action, now)
            }
            LinkState::Down { .. } if need == Need::Needed => {
                self.needed.notify_one();
                None
            }
            // A release must follow the commands that wait for the next connection (S7).
            LinkState::Down { .. } if command.action.is_release() && !queue.commands.is_empty() => {
                None
            }
            LinkState::Silent { .. } | LinkState::Down { .. } => Some(queue.state.fault()),
        };
        if let Some(fault) = refusal.or_else(|| self.backlog.refusal(command.action)) {
            return reply.refuse(fault);
        }
        if need == Need::Needed || matches!(queue.state, LinkState::Connecting) {
            let position = queue.commands.len();
            queue.first_since_dial.get_or_insert(position);
        }
        if command.action.is_part_of_attempt() && self.is_congested(&queue) {
            let fault = queue.state.fault();
            let command = command.clone();
            queue.parked.park(QueuedCommand { command, reply }, fault);
        } else {
            enqueue(&self.backlog, queue, command, reply);
        }
    }

    /// Whether the master is silent, and has so many commands to answer that it gets only those
    /// that holders need.
    fn is_congested(&self, queue: &SendQueue) -> bool {
        matches!(queue.state, LinkState::Silent { .. }) && self.backlog.len() >= MAX_UNANSWERED
    }

    /// Queues a wake-up or a departure from a queue, without awaiting its reply. Both are hints
    /// (S19), and are dropped if the master is down or far behind.
    pub(crate) fn send_unawaited(&self, release: &Arc<Command>) {
        let queue = lock(&self.queue);
        if !matches!(queue.state, LinkState::Down { .. })
            && !self.is_congested(&queue)
            && self.backlog.refusal(release.action).is_none()
        {
            enqueue(&self.backlog, queue, release, ReplyTo::nobody());
        }
    }

    /// Drops the queued commands that these releases are about to overtake. Otherwise one could set
    /// a released key again (S12).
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
        queue.parked.refuse(&tokens, &fault);
        queue
            .commands
            .retain_mut(|QueuedCommand { command, reply }| {
                let is_overtaken =
                    !command.action.is_release() && tokens.contains(command.token.as_str());
                if is_overtaken {
                    reply.refuse(fault.clone());
                }
                !is_overtaken
            });
        self.backlog.set_queued(queue.commands.len());
    }

    /// Takes the queued commands, unless `session` has ended. The empty vector `spare` becomes the
    /// new queue. `sender` is woken when another command is queued.
    pub(crate) fn take_queued(
        &self,
        session: &Arc<Session>,
        sender: &Waker,
        spare: &mut Vec<QueuedCommand>,
    ) -> Vec<QueuedCommand> {
        let mut queue = lock(&self.queue);
        let is_current = match &queue.state {
            LinkState::Up(current)
            | LinkState::Silent {
                session: current, ..
            } => Arc::ptr_eq(current, session) && !session.is_broken.load(Ordering::Relaxed),
            LinkState::Connecting | LinkState::Down { .. } => false,
        };
        if !is_current {
            return Vec::new();
        }
        match &mut queue.sender {
            Some(before) => before.clone_from(sender),
            none => *none = Some(sender.clone()),
        }
        self.backlog.set_queued(0);
        if queue.commands.is_empty() {
            Vec::new()
        } else {
            mem::replace(&mut queue.commands, mem::take(spare))
        }
    }

    /// Makes `session` the current connection. Commands already queued are sent first, or refused
    /// if the master can't vote.
    pub(crate) fn mark_connected(&self, session: &Arc<Session>) {
        let now = self.master_info.eligibility.clock.now();
        self.first_connected.get_or_init(Instant::now);
        self.enter_term(session.server_term(), now);
        self.set_state(LinkState::Up(session.clone()));
        let refuse = |queued: &mut QueuedCommand| match session.refusal(queued.command.action, now)
        {
            // A reply that is not awaited can't count as a vote, so such a command need not be
            // refused.
            Some(fault) if queued.reply.is_awaited() => {
                queued.reply.refuse(fault);
                false
            }
            _ => true,
        };
        lock(&self.queue).commands.retain_mut(refuse);
    }

    /// Records the term of the current server. If the server has changed, recent releases are
    /// repeated, because it may have missed them.
    fn enter_term(&self, next: Term, now: Moment) {
        let mut server_term = lock(&self.server_term);
        if server_term.is_some_and(|server_term| !server_term.is_same(next)) {
            self.recent_releases.repeat(&self.unconfirmed);
        }
        *server_term =
            Some(server_term.map_or(next, |server_term| server_term.followed_by(next, now)));
    }

    /// When the server of the latest connection took over (S20).
    pub(crate) fn takeover(&self) -> Option<Takeover> {
        lock(&self.server_term)
            .and_then(|server_term| server_term.takeover(self.master_info.eligibility.quarantine))
    }

    pub(crate) fn full_quarantine(&self, time: Ttl) -> Option<Duration> {
        let eligibility = &self.master_info.eligibility;
        let server_term = *lock(&self.server_term);
        let now = eligibility.clock.now();
        server_term.map(|server_term| eligibility.full_quarantine(time, server_term, now))
    }

    /// The last connection that was ready for commands.
    pub(crate) fn last_connection(&self) -> Option<ConnectionId> {
        lock(&self.last_connection).clone()
    }

    /// Records the connection that is now ready, so that it can be killed at the server once it is
    /// lost (S7).
    pub(crate) fn set_last_connection(&self, connection: Option<ConnectionId>) {
        *lock(&self.last_connection) = connection;
    }

    /// Records that the connection was lost or could not be made. With `reconnects_at_once`, new
    /// commands wait for the next one.
    pub(crate) fn mark_disconnected(&self, fault: Fault, reconnects_at_once: bool) {
        *lock(&self.last_error) = Some(fault.cause());
        if reconnects_at_once {
            self.set_state(LinkState::Connecting);
        } else {
            self.set_state(LinkState::Down { fault });
            if self.backlog.has_queued() {
                self.needed.notify_one();
            }
        }
        #[cfg(feature = "metrics")]
        crate::metrics::not_connected(self.route.address());
        self.caller.listener.on_disconnected();
    }

    pub(crate) fn begin_dial(&self) {
        lock(&self.queue).first_since_dial = None;
    }

    /// Fails the commands that were queued before a failed dial began. Later commands wait for the
    /// next dial, because the master may have come back before they were queued (P2).
    pub(crate) fn refuse_queued_before_dial(&self, fault: &Fault) {
        let mut queue = lock(&self.queue);
        let all = queue.commands.len();
        let count = queue.first_since_dial.map_or(all, |first| first.min(all));
        let queued = queue.commands.drain(..count).collect();
        drop(queue);
        self.refuse(queued, fault);
    }

    /// Fails all queued commands. A lost connection, in contrast, leaves them queued.
    pub(crate) fn refuse_queued(&self, fault: &Fault) {
        let mut queue = lock(&self.queue);
        let mut queued = mem::take(&mut queue.commands);
        queued.extend(queue.parked.unpark_all());
        drop(queue);
        self.refuse(queued, fault);
    }

    /// The commands must leave the queue before the state changes. A command that is sent in
    /// reaction to the new state must wait for the next dial, not fail with this one.
    fn refuse(&self, queued: Vec<QueuedCommand>, fault: &Fault) {
        *lock(&self.last_error) = Some(fault.cause());
        self.set_state(LinkState::Down {
            fault: fault.clone(),
        });
        for mut queued in queued {
            queued.reply.refuse(fault.clone());
        }
    }

    /// Called when the link's tasks have ended. Fails all commands, so that nobody waits for them,
    /// and passes the releases on.
    pub(crate) fn end(&self) {
        lock(&self.queue).has_ended = true;
        self.refuse_queued(&Fault::unreachable(RUNTIME_ENDED));
        self.unconfirmed.close(self.last_connection());
    }

    /// Why the last connection was lost, or could not be made.
    pub(crate) fn last_error(&self) -> Option<Arc<str>> {
        lock(&self.last_error).clone()
    }
}
