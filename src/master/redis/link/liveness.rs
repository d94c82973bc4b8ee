//! Decides whether a link is alive, which commands it takes, and when it dials.
//!
//! Callers report facts as [`Event`]s, and there is no I/O: `reconnect.rs` waits for the next
//! [timeout](Liveness::timeout), then calls [`Liveness::tick`]. Whoever waits for a reply decides when
//! it is overdue, and `route/budget.rs` may defer a dial. The periodic checks of an open connection
//! have their own times, in `upkeep.rs` and `address/`.
//!
//! A server is usually late because it is busy, and a handshake costs far more than a command. So a
//! second connection, the *trial*, is dialled only after half a second of silence. The trial
//! replaces the old connection only if the trial is answered and the old connection still isn't.

#[cfg(test)]
mod tests;

use std::mem;
use std::time::Duration;

use tokio::time::Instant;

use crate::master::redis::route::Priority;
use crate::master::redis::route::timeouts::ConnectionTimeouts;
use crate::master::redis::session::Cause;
use crate::master::{Action, Need};
use crate::settings::timing::{
    FIRST_RECONNECT_DELAY, INFO_POLL_INTERVAL, LONG_TIMEOUT, LONGEST_RECONNECT_DELAY,
    REDIAL_SILENT_AFTER, SHORT_TIMEOUT, STABLE_CONNECTION, URGENT_RECONNECT_DELAY, reply_timeout,
};

/// The unit in which a silence is counted.
const TICK: Duration = SHORT_TIMEOUT;

/// For how long a link counts as needed after a round has said so, and as in use after a command.
const NEEDED_FOR: Duration = LONG_TIMEOUT;
const IN_USE_FOR: Duration = INFO_POLL_INTERVAL;

/// If not even a periodic check had a reply for this long before a silence, this process was frozen.
const FROZEN_AFTER: Duration = INFO_POLL_INTERVAL.saturating_mul(2);

/// The least time between two dials for a holder, however short its TTL is.
const SHORTEST_HOLDER_PAUSE: Duration = LONG_TIMEOUT;

/// A link that no round needs waits this many times as long for its trial.
const UNNEEDED_PATIENCE: f64 = 5.0;

/// The wait for a trial is longer by a random fraction of up to this.
const TRIAL_SPREAD: f64 = 0.2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// Connecting for the first time, or right after a loss. All commands wait for the connection.
    Dialling,
    Up,
    /// A reply is overdue. The link waits for the answer to a `PING`.
    Silent,
    /// A trial connection was answered. The silent connection has a last chance to reply.
    Verifying,
    /// There is no connection, and a dial has failed or is late.
    Down,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// The connection has delivered a reply.
    Replied,
    /// A round trip took this long.
    Measured(Duration),
    Overdue,
    /// A round can't be decided without this master.
    Needed,
    /// A holder tries to extend a lock with this TTL.
    Extending(Duration),
    /// The silent connection has answered a `PING` in time.
    CaughtUp,
    /// A new connection is ready for commands.
    Connected,
    /// A trial connection was answered, this long after its dial began.
    TrialAnswered(Duration),
    /// A dial has passed the connect timeout. The dial continues, but callers stop waiting for it.
    DialLate,
    /// The server's budget did not allow a dial.
    DialDeferred,
    DialFailed,
    Lost(Cause),
}

/// What [`Liveness::tick`] tells the link to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Dial if the server's budget allows it. If a silent connection is open, the dial is a trial.
    Dial(Priority),
    /// Close the silent connection, and use the trial connection instead.
    Replace,
}

/// What a link does with a new command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    Send,
    /// Hold the command back until the master has caught up, and send it if its round still waits.
    Park,
    Refuse,
}

/// The state machine of one link. Callers pass in the time, so tests need no clock.
pub(super) struct Liveness {
    state: State,
    timeouts: ConnectionTimeouts,
    /// A random number from 0 to 1, which keeps many clients from dialling at the same moment.
    jitter: f64,
    /// When the oldest unanswered command was queued or sent.
    oldest_unanswered: Option<Instant>,
    /// The lag at the silent connection's latest reply. `lag` stays at least this high meanwhile.
    worst_lag: Duration,
    connected_at: Instant,
    replied_at: Instant,
    /// Roughly when the latest lock command was queued.
    used_at: Instant,
    needed_at: Option<Instant>,
    silent_since: Instant,
    /// How long a silent connection has answered nothing. The time is counted in ticks, so that it
    /// does not grow while the process is paused, or too busy to read replies.
    silence: Duration,
    /// The part of `silence` that has passed since a trial became due.
    trial_time: Duration,
    round_trip: Duration,
    shortest_round_trip: Option<Duration>,
    next_tick: Instant,
    /// The number of dials since the last stable connection.
    dials: u32,
    /// When the pause before the next dial began. `None` while a dial is awaited.
    pause_began: Option<Instant>,
    holder: Option<Holder>,
}

/// A lock holder whose extension is unanswered. The link dials a few times within the holder's
/// lease, ignoring the backoff and any earlier dial, which a proxy may never answer.
#[derive(Clone, Copy)]
struct Holder {
    ttl: Duration,
    last_extension: Instant,
    /// The time of the first unanswered extension, or of the last dial for this holder.
    waits_since: Instant,
}

impl Liveness {
    pub(super) fn new(now: Instant, timeouts: ConnectionTimeouts, jitter: f64) -> Self {
        Self {
            state: State::Dialling,
            timeouts,
            jitter,
            oldest_unanswered: None,
            worst_lag: Duration::ZERO,
            connected_at: now,
            replied_at: now,
            used_at: now,
            needed_at: None,
            silent_since: now,
            silence: Duration::ZERO,
            trial_time: Duration::ZERO,
            round_trip: Duration::ZERO,
            shortest_round_trip: None,
            next_tick: now,
            dials: 0,
            pause_began: Some(now),
            holder: None,
        }
    }

    pub(super) fn state(&self) -> State {
        self.state
    }

    pub(super) fn silent_since(&self) -> Instant {
        self.silent_since
    }

    pub(super) fn replied_at(&self) -> Instant {
        self.replied_at
    }

    pub(super) fn round_trip(&self) -> Duration {
        self.round_trip
    }

    pub(super) fn shortest_round_trip(&self) -> Duration {
        self.shortest_round_trip.unwrap_or_default()
    }

    pub(super) fn is_silent(&self) -> bool {
        matches!(self.state, State::Silent | State::Verifying)
    }

    /// Whether the connection is silent, and has not even replied slowly since.
    pub(super) fn has_stopped_replying(&self) -> bool {
        self.is_silent() && self.replied_at < self.silent_since
    }

    /// Records that a command was queued. `now` is called only if no other command is unanswered.
    pub(super) fn record_command(&mut self, now: impl Fn() -> Instant) {
        self.used_at = *self.oldest_unanswered.get_or_insert_with(now);
    }

    /// Records when the oldest unanswered pipeline was sent, and returns whether that has changed.
    pub(super) fn record_in_flight(&mut self, oldest: Option<Instant>) -> bool {
        mem::replace(&mut self.oldest_unanswered, oldest) != oldest
    }

    /// Whether all commands that were queued up to this time have their replies.
    pub(super) fn has_answered_up_to(&self, time: Instant) -> bool {
        self.oldest_unanswered.is_none_or(|sent| sent > time)
    }

    /// Whether a reply that `took` this long should replace a measured round trip that raises the
    /// short timeout. That measurement dates from a stall or from a slower network path.
    pub(super) fn is_round_trip_outdated(&self, took: Duration) -> bool {
        self.round_trip > 2 * took
            && reply_timeout(self.round_trip) > self.timeouts.short.min(SHORT_TIMEOUT)
    }

    /// Whether a server that has caught up would still grant the parked attempts too late.
    pub(super) fn is_too_slow_for_parked(&self) -> bool {
        3 * self.round_trip > self.timeouts.behind
    }

    pub(super) fn handle(&mut self, now: Instant, event: Event) {
        self.state = self.next_state(now, event);
        // The commands that have waited for a lost connection or a failed dial get a fault.
        if matches!(self.state, State::Dialling | State::Down)
            && matches!(event, Event::Lost(_) | Event::DialLate | Event::DialFailed)
        {
            self.oldest_unanswered = None;
        }
        if !self.is_silent() {
            (self.silence, self.trial_time, self.worst_lag) = Default::default();
        }
    }

    fn next_state(&mut self, now: Instant, event: Event) -> State {
        use State::{Dialling, Down, Silent, Up, Verifying};
        match event {
            Event::Replied | Event::CaughtUp | Event::Connected => {
                self.worst_lag = self.lag(now);
                self.replied_at = now;
                (self.silence, self.trial_time) = Default::default();
                self.holder = None;
            }
            Event::Needed => self.needed_at = Some(now),
            Event::Extending(ttl) => self.record_extension(now, ttl),
            Event::DialLate => self.pause_began = self.pause_began.or(Some(now)),
            Event::DialDeferred | Event::DialFailed | Event::TrialAnswered(_) | Event::Lost(_) => {
                self.pause_began = Some(now)
            }
            Event::Measured(round_trip) => {
                self.round_trip = round_trip;
                let shortest = self.shortest_round_trip.unwrap_or(round_trip);
                self.shortest_round_trip = Some(shortest.min(round_trip));
            }
            Event::Overdue => {}
        }
        match (self.state, event) {
            (Dialling | Down, Event::Connected) => {
                self.connected_at = now;
                self.pause_began = Some(now);
                Up
            }
            (Dialling, Event::DialLate | Event::DialFailed) => Down,
            (Up, Event::Overdue) => {
                self.silent_since = now;
                self.next_tick = now;
                Silent
            }
            (Silent | Verifying, Event::CaughtUp) => Up,
            // Any reply since the trial began keeps the old connection, as the server is only slow.
            (Silent, Event::TrialAnswered(took)) if now - self.replied_at > took => {
                // A stall may have just ended, so the old connection gets as long as the trial took.
                self.next_tick = now + took.clamp(SHORT_TIMEOUT, REDIAL_SILENT_AFTER);
                Verifying
            }
            (Verifying, Event::Replied) => Silent,
            (Up | Silent | Verifying, Event::Lost(cause)) => self.state_after_loss(now, cause),
            (state, _) => state,
        }
    }

    /// Remembers the shortest TTL of the locks that are being extended.
    fn record_extension(&mut self, now: Instant, ttl: Duration) {
        let known = self.active_holder(now);
        if known.is_none_or(|holder| ttl <= holder.ttl) {
            let waits_since = known.map_or(now, |holder| holder.waits_since);
            self.holder = Some(Holder {
                ttl,
                last_extension: now,
                waits_since,
            });
        }
    }

    fn active_holder(&self, now: Instant) -> Option<Holder> {
        self.holder
            .filter(|holder| now - holder.last_extension < holder.ttl / 3)
    }

    /// How long the connection must be silent before a trial is dialled.
    fn trial_after(&self, now: Instant) -> Duration {
        // A firewall may have dropped the connection while this process was frozen.
        if self.silent_since - self.replied_at > FROZEN_AFTER {
            return Duration::ZERO;
        }
        // A server that is known to be slow gets more time. Otherwise the trials of some clients
        // would slow the server further, and trigger the trials of other clients.
        let usual = REDIAL_SILENT_AFTER.max(4 * self.round_trip.min(LONG_TIMEOUT));
        let patience = if self.is_needed(now) {
            1.0
        } else {
            UNNEEDED_PATIENCE
        };
        usual.mul_f64(patience * (1.0 + self.jitter * TRIAL_SPREAD))
    }

    /// The longest that a reply normally takes. Zero without a responsive connection.
    pub(super) fn reply_timeout(&self) -> Duration {
        match self.state {
            State::Up => reply_timeout(self.round_trip),
            _ => Duration::ZERO,
        }
    }

    fn state_after_loss(&mut self, now: Instant, cause: Cause) -> State {
        if now - self.connected_at >= STABLE_CONNECTION {
            self.dials = 0;
        }
        match cause {
            Cause::Silent | Cause::AddressMoved => State::Dialling,
            // Commands must not wait for a server that is known to hang.
            Cause::Unconfirmed if self.is_silent() => State::Down,
            // The first early loss of a connection is no sign of a failing server, so dial at once.
            _ if self.dials <= 1 => State::Dialling,
            _ => State::Down,
        }
    }

    /// When to call [`tick`](Self::tick). Each event may change this time.
    pub(super) fn timeout(&self, now: Instant) -> Option<Instant> {
        match self.state {
            State::Up => None,
            State::Silent | State::Verifying => Some(self.next_tick),
            State::Dialling if self.is_in_use(now) => self.pause_began,
            State::Dialling | State::Down => self.pause_ends(now),
        }
    }

    /// Returns the step that is due, if any. `has_late_dial` says that an earlier dial still runs.
    pub(super) fn tick(&mut self, now: Instant, has_late_dial: bool) -> Option<Step> {
        self.timeout(now).filter(|timeout| *timeout <= now)?;
        if self.state == State::Verifying {
            return Some(Step::Replace);
        }
        if self.state == State::Silent {
            self.silence += TICK;
            self.next_tick = now + TICK;
            if self.silence <= self.trial_after(now) {
                return None;
            }
            self.trial_time += TICK;
            if now < self.pause_ends(now)? {
                return None;
            }
        }
        self.dials = self.dials.saturating_add(1);
        self.pause_began = None;
        // A holder that waits for this master may bypass the backoff ten times per TTL. Allow only
        // five while an earlier dial is still running, because that dial may yet succeed.
        let dials_per_ttl = if has_late_dial { 5 } else { 10 };
        let is_due = |holder: &Holder| {
            now - holder.waits_since >= SHORTEST_HOLDER_PAUSE.max(holder.ttl / dials_per_ttl)
        };
        let holder = self.active_holder(now).filter(is_due);
        Some(Step::Dial(match (self.state, holder) {
            (State::Dialling, _) if self.is_in_use(now) => Priority::Urgent,
            (_, Some(mut holder)) if self.is_needed(now) => {
                holder.waits_since = now;
                self.holder = Some(holder);
                Priority::Holder
            }
            (State::Down, _) if !has_late_dial && self.is_in_use(now) => Priority::Reconnect,
            _ => Priority::Trial,
        }))
    }

    /// Whether the link was needed or used lately. Idle links reconnect last. If many clients lose
    /// all connections at once, that halves the handshakes for which lock holders must wait.
    fn is_in_use(&self, now: Instant) -> bool {
        self.is_needed(now) || now - self.used_at < IN_USE_FOR
    }

    fn is_needed(&self, now: Instant) -> bool {
        self.needed_at.is_some_and(|at| now - at < NEEDED_FOR)
    }

    /// When the backoff between two dials ends. This backoff is short, to suit dials that cost the
    /// server nothing. The server's budget adds longer pauses after wasted handshakes.
    fn pause_ends(&self, now: Instant) -> Option<Instant> {
        let bound = FIRST_RECONNECT_DELAY * 2_u32.saturating_pow(self.dials.saturating_sub(1));
        let mut pause = bound
            .min(LONGEST_RECONNECT_DELAY)
            .mul_f64(0.5 + self.jitter / 2.0);
        if self.is_needed(now) {
            pause = pause.min(URGENT_RECONNECT_DELAY);
        }
        Some(self.pause_began? + pause)
    }

    /// The age of the oldest unanswered command, which may be a `PING`. The lag does not fall until
    /// a silent connection has caught up, because a server can be overloaded and still reply late.
    pub(super) fn lag(&self, now: Instant) -> Duration {
        let age = now - self.oldest_unanswered.unwrap_or(now);
        age.max(self.silence).max(self.worst_lag)
    }

    /// Whether a caller that accepts a silence of `limit` should go on waiting. Only a trial can
    /// tell a hung server from a dead connection, so a caller with a long limit awaits the trial.
    pub(super) fn is_catching_up(&self, limit: Duration) -> bool {
        let awaits_trial = self.trial_time < limit / 3 || self.state == State::Verifying;
        self.state != State::Down && (self.silence < limit || limit >= LONG_TIMEOUT && awaits_trial)
    }

    /// Whether the lag is so high that new attempts would only time out and burden the server.
    pub(super) fn is_behind(&self, now: Instant) -> bool {
        self.lag(now) >= self.timeouts.behind
    }

    /// Decides whether to send a command. `now` is called only during an outage, to save time.
    pub(super) fn admit(&self, now: impl Fn() -> Instant, action: Action, need: Need) -> Admission {
        match self.state {
            State::Up | State::Dialling => Admission::Send,
            // A link counts as silent after `SHORT_TIMEOUT`, so that its trial comes in time. But
            // the master is not skipped until a longer `master_timeout` has passed too.
            _ if self.is_silent() && self.lag(now()).max(SHORT_TIMEOUT) < self.timeouts.short => {
                Admission::Send
            }
            _ if need == Need::Optional => Admission::Refuse,
            _ if action.is_part_of_attempt() && self.is_behind(now()) => Admission::Park,
            _ => Admission::Send,
        }
    }
}
