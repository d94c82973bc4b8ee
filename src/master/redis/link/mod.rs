//! A *link* is the client's side of one master, and outlives that master's connections. Rounds put
//! commands into the link's queue (`commands.rs`), and a task writes them out (`sender.rs`). The
//! task in `supervisor.rs` opens connections (`reconnect.rs`, `handshake.rs`) and watches them
//! (`upkeep.rs`, `silence.rs`, `address/`). The state machine in `liveness.rs` decides when to
//! *dial*, which means to open a connection. A *trial* is a dial made beside an open connection.
//!
//! # A slow server
//!
//! A server that is late must get less work, and never more (P5):
//!
//! | rule | decided in |
//! |---|---|
//! | Dial late: a connection gets a trial only after half a second of silence, or 2.5 s if no round needs it. | `liveness.rs` |
//! | Make before break: a trial replaces the old connection only if that stays silent. A refused trial changes nothing. | the same |
//! | Never abandon a handshake that the server may be working on. | `route/dial_attempt.rs` |
//! | All dials of a `Redlock` to one server share a budget, which backs off after each wasted handshake. Trials of a new login back off separately. | `route/budget.rs` |
//! | Hold attempts back by the age of the oldest unanswered command. | `src/waiting/admission.rs` for requests that can wait; `Liveness::admit` for the others |
//!
//! One connection is closed without a replacement: behind Sentinel or in a cluster, that to a
//! primary which has not been confirmed for 6 s (S23).
//!
//! If a fixed address moves and nobody demotes the old primary, the only sign there is a replica
//! that has stopped acknowledging. So a `Redlock` then dials the address again, for up to an hour.
//! `address/schedule.rs` decides when. Like `Liveness` and `Budget`, it does no I/O.
//!
//! No client dials to find the cause of a fault. Only `redquorum status` dials each address of a
//! host name, to compare the servers there (`query/host_name.rs`).

mod address;
pub(super) mod backlog;
mod commands;
mod handshake;
mod ledger;
mod liveness;
mod parked;
mod reconnect;
mod sender;
mod silence;
pub(super) mod supervisor;
mod switchover;
mod upkeep;

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::Waker;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use self::backlog::Backlog;
use self::liveness::{Event, Liveness, State};
use self::parked::ParkedCommands;
use crate::core::{Moment, Term};
use crate::master::redis::route::timeouts::ConnectionTimeouts;
use crate::master::redis::route::{Dialer, Discovery, Route};
use crate::master::redis::session::{Cause, QueuedCommand, Session};
use crate::master::redis::voter::MasterInfo;
use crate::master::{
    ConnectionId, ConnectionOwner, Diagnosis, Fault, Need, RecentReleases, UnconfirmedReleases,
};
use crate::runtime::mutex::lock;
use crate::runtime::random;
use crate::runtime::receipt::Receipt;

const RUNTIME_ENDED: &str = "the runtime of the connection has ended";

pub(crate) struct Link {
    pub(crate) route: Route,
    pub(crate) dialer: Arc<Dialer>,
    /// Finds the current primary through sentinels or cluster nodes. `None` at a fixed address.
    pub(crate) discovery: Option<Arc<Discovery>>,
    pub(crate) timeouts: ConnectionTimeouts,
    pub(crate) master_info: Arc<MasterInfo>,
    pub(crate) unconfirmed: UnconfirmedReleases,
    pub(crate) recent_releases: RecentReleases,
    pub(crate) owner: ConnectionOwner,
    /// Cancelled when the master is dropped.
    pub(crate) closed: CancellationToken,
    pub(crate) backlog: Backlog,
    pub(crate) first_connected: OnceLock<Instant>,
    queue: Mutex<SendQueue>,
    /// The current connection's reply timeout, in microseconds. The value is cached because every
    /// round reads it.
    reply_timeout: AtomicU64,
    /// Notified when the liveness changes its state or its timeout, and when the oldest unanswered
    /// command of a silent connection changes.
    state_changed: Notify,
    /// The last connection that was ready for commands.
    last_connection: Mutex<Option<ConnectionId>>,
    /// The term of the most recently connected server: its period as this master.
    server_term: Mutex<Option<Term>>,
}

struct SendQueue {
    liveness: Liveness,
    /// The open connection, even if it is silent.
    session: Option<Arc<Session>>,
    /// Why the last connection was lost, or could not be made.
    last_fault: Option<Diagnosis>,
    /// The commands to send, in order, as soon as there is a connection.
    commands: Vec<QueuedCommand>,
    /// Receipts that let callers wait until their releases are written. Empty without a connection.
    receipts: Vec<Receipt>,
    /// The index in `commands` of the first command that began to wait after the latest dial began.
    first_since_dial: Option<usize>,
    /// Attempts that are held back while the master is behind.
    parked: ParkedCommands,
    /// The waker of the sending task. Taken when a command is queued.
    sender: Option<Waker>,
    /// The link's tasks have ended, so nothing would send a command.
    has_ended: bool,
}

impl SendQueue {
    /// The fault of a master that is silent or down.
    fn outage(&self) -> Option<Fault> {
        match self.liveness.state() {
            State::Up | State::Dialling => None,
            State::Silent | State::Verifying => Some(Fault::Silent {
                since: self.liveness.silent_since().elapsed(),
            }),
            State::Down => Some(self.last_fault.clone()?.fault),
        }
    }

    /// The fault to report for a command that is not sent.
    fn fault(&self) -> Fault {
        self.outage()
            .unwrap_or_else(|| Fault::unreachable("not connected yet"))
    }

    /// Fails and removes each queued command for which `refusal` returns a fault.
    fn refuse(&mut self, mut refusal: impl FnMut(&QueuedCommand) -> Option<Fault>) {
        self.commands.retain_mut(|queued| {
            let refused = refusal(queued).map(|fault| queued.reply.refuse(fault));
            refused.is_none()
        });
    }
}

impl Link {
    pub(crate) fn new(
        route: Route,
        dialer: Arc<Dialer>,
        discovery: Option<Arc<Discovery>>,
        master_info: Arc<MasterInfo>,
        owner: ConnectionOwner,
    ) -> Self {
        let liveness = Liveness::new(Instant::now(), dialer.timeouts, random::fraction());
        Self {
            master_info,
            unconfirmed: UnconfirmedReleases::new(route.address().clone()),
            route,
            timeouts: dialer.timeouts,
            dialer,
            discovery,
            recent_releases: RecentReleases::default(),
            owner,
            closed: CancellationToken::new(),
            backlog: Backlog::default(),
            first_connected: OnceLock::new(),
            queue: Mutex::new(SendQueue {
                liveness,
                session: None,
                last_fault: None,
                commands: Vec::new(),
                receipts: Vec::new(),
                first_since_dial: None,
                parked: ParkedCommands::default(),
                sender: None,
                has_ended: false,
            }),
            reply_timeout: AtomicU64::new(0),
            state_changed: Notify::new(),
            last_connection: Mutex::default(),
            server_term: Mutex::default(),
        }
    }

    /// Locks the queue. A session that has just ended is removed first, so that no command is sent
    /// on that session before the supervisor has noticed the end.
    fn queue(&self) -> MutexGuard<'_, SendQueue> {
        let mut queue = lock(&self.queue);
        if let Some(session) = &queue.session
            && let Some(&cause) = session.ended.get()
        {
            queue.last_fault = Some(Fault::unreachable(session.describe_end(cause)).into());
            queue.session = None;
            queue.receipts.clear();
            self.handle(&mut queue, Event::Lost(cause));
        }
        queue
    }

    fn report(&self, event: Event) {
        self.handle(&mut self.queue(), event);
    }

    /// Passes an event to the liveness, wakes the tasks that watch it, and unparks commands if due.
    fn handle(&self, queue: &mut SendQueue, event: Event) {
        let now = Instant::now();
        let liveness = &mut queue.liveness;
        let summary = |liveness: &Liveness| {
            (
                liveness.state(),
                liveness.timeout(now),
                liveness.round_trip(),
            )
        };
        let before = summary(liveness);
        liveness.handle(now, event);
        if before != summary(liveness) {
            let micros = liveness.reply_timeout().as_micros() as u64;
            self.reply_timeout.store(micros, Ordering::Relaxed);
            self.state_changed.notify_waiters();
        }
        if !queue.parked.is_empty() && (liveness.state() == State::Up || !liveness.is_behind(now)) {
            queue.commands.extend(queue.parked.unpark_all());
            queue.sender.iter().for_each(Waker::wake_by_ref);
        }
    }

    async fn wait_until(&self, is_met: impl Fn(&Liveness) -> bool) {
        loop {
            let state_changed = self.state_changed.notified();
            if is_met(&self.queue().liveness) {
                return;
            }
            state_changed.await;
        }
    }

    pub(crate) fn outage(&self) -> Option<Fault> {
        self.queue().outage()
    }

    pub(crate) fn is_connecting(&self) -> bool {
        self.queue().liveness.state() == State::Dialling
    }

    pub(crate) fn is_catching_up(&self, within: Duration) -> bool {
        self.queue().liveness.is_catching_up(within)
    }

    pub(crate) fn lag(&self, now: Instant) -> Duration {
        self.queue().liveness.lag(now)
    }

    pub(crate) fn shortest_round_trip(&self) -> Duration {
        self.queue().liveness.shortest_round_trip()
    }

    /// The usual upper bound on the reply time. Zero without a responsive connection.
    pub(crate) fn reply_timeout(&self) -> Duration {
        match self.reply_timeout.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            micros => Duration::from_micros(micros) + self.backlog.extra_reply_time(),
        }
    }

    /// The open connection, or a fault if there is none or the connection is silent.
    pub(crate) fn session(&self) -> Result<Arc<Session>, Fault> {
        let queue = self.queue();
        let session = queue
            .session
            .clone()
            .filter(|_| !queue.liveness.is_silent());
        session.ok_or_else(|| queue.fault())
    }

    pub(crate) fn keeps_queues(&self) -> bool {
        let session = self.queue().session.clone();
        session.is_some_and(|session| session.status.disqualified.is_none() && session.can_wake())
    }

    pub(crate) fn server_time(&self) -> Option<Duration> {
        let session = self.queue().session.clone()?;
        lock(&session.status.clock).estimate(self.master_info.eligibility.clock.now())
    }

    /// Like `session`, but waits for a connection in progress. Also waits for a silent connection,
    /// until the silence has lasted for `silence`.
    pub(crate) async fn ready(&self, silence: Duration) -> Result<Arc<Session>, Fault> {
        // Wait as long as a dial may take to get its credentials and to connect. If the dial fails,
        // the caller then gets the dial's fault, and not just a timeout.
        let connecting = self
            .timeouts
            .provider()
            .saturating_add(self.timeouts.connect);
        let began = Instant::now();
        loop {
            let state_changed = self.state_changed.notified();
            let left = match self.session() {
                Ok(session) => return Ok(session),
                Err(Fault::Silent { since }) => silence.saturating_sub(since),
                Err(_) if self.is_connecting() => connecting.saturating_sub(began.elapsed()),
                Err(_) => Duration::ZERO,
            };
            self.report(Event::Needed);
            if left.is_zero() || timeout(left, state_changed).await.is_err() {
                return self.session();
            }
        }
    }

    pub(crate) fn report_reply(&self) {
        self.report(Event::Replied);
    }

    pub(crate) fn report_overdue(&self, need: Need) {
        let mut queue = self.queue();
        if need == Need::Needed {
            self.handle(&mut queue, Event::Needed);
        }
        let is_only_busy = self.backlog.is_busy_but_replying(self.timeouts.short)
            && !queue.liveness.is_behind(Instant::now());
        if !is_only_busy {
            self.handle(&mut queue, Event::Overdue);
        }
    }

    /// Waits for the reply to one of the link's own commands, however long it takes.
    async fn await_reply<T>(&self, reply: impl Future<Output = T>) -> T {
        let mut reply = pin!(reply);
        loop {
            if let Ok(reply) = timeout(self.timeouts.behind, &mut reply).await {
                self.report(Event::Replied);
                return reply;
            }
            self.report_overdue(Need::Optional);
        }
    }

    /// Makes `session` the current connection. Commands that are already queued are sent first, or
    /// are refused if the master can't vote.
    pub(crate) fn mark_connected(&self, session: &Arc<Session>) {
        let now = self.master_info.eligibility.clock.now();
        self.first_connected.get_or_init(Instant::now);
        self.enter_term(session.server_term(), now);
        let mut queue = self.queue();
        queue.session = Some(session.clone());
        self.handle(&mut queue, Event::Measured(session.round_trip));
        self.handle(&mut queue, Event::Connected);
        // A reply that is not awaited can't count as a vote, so such a command need not be refused.
        queue.refuse(|queued| {
            let refusal = session.refusal(&queued.command, now);
            refusal.filter(|_| queued.reply.is_awaited())
        });
    }

    /// Records the term of the current server. If the server has changed, the recent releases are
    /// sent again, because the new server may have missed them.
    fn enter_term(&self, next: Term, now: Moment) {
        let mut server_term = lock(&self.server_term);
        if server_term.is_some_and(|server_term| !server_term.is_same(next)) {
            self.recent_releases.requeue(&self.unconfirmed);
        }
        *server_term =
            Some(server_term.map_or(next, |server_term| server_term.followed_by(next, now)));
    }

    pub(crate) fn server_term(&self) -> Option<Term> {
        *lock(&self.server_term)
    }

    pub(crate) fn last_connection(&self) -> Option<ConnectionId> {
        lock(&self.last_connection).clone()
    }

    /// Records that a dial is late or has failed.
    ///
    /// Fails the commands that were queued before the dial began. Later commands wait for the next
    /// dial, because the master may have come back before they were queued (P2).
    fn report_dial(&self, event: Event, mut found: Diagnosis) {
        // Certificates rotate, so a bad one is only an outage if an earlier connection has worked.
        if matches!(found.fault, Fault::Untrusted { .. }) && self.master_info.has_met_server() {
            found.fault = Fault::unreachable(found.fault.cause());
        }
        let mut queue = self.queue();
        // A trial that fails proves nothing about the open connection.
        if queue.session.is_some() {
            return self.handle(&mut queue, event);
        }
        queue.last_fault = Some(found);
        self.handle(&mut queue, event);
        let fault = queue.fault();
        let mut earlier = 0..queue.first_since_dial.take().unwrap_or(usize::MAX);
        queue.refuse(|_| earlier.next().map(|_| fault.clone()));
        self.backlog.set_queued(queue.commands.len());
    }

    /// Closes the connection and fails all commands, because the supervisor has ended.
    fn abort(&self, cause: &str) {
        if let Some(session) = &self.queue().session {
            session.end(Cause::Broken);
        }
        self.queue().first_since_dial = None;
        self.report_dial(Event::DialFailed, Fault::unreachable(cause).into());
    }

    /// Called when the link's tasks have ended. Fails all commands, so that nobody waits for them,
    /// and hands the unconfirmed releases to their successors.
    pub(crate) fn end(&self) {
        self.queue().has_ended = true;
        self.abort(RUNTIME_ENDED);
        self.unconfirmed.close(self.last_connection());
    }

    pub(crate) fn last_fault(&self) -> Option<Diagnosis> {
        self.queue().last_fault.clone()
    }
}
