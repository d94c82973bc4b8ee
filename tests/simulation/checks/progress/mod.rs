//! The progress rules P1 to P5 of `docs/specification.md`, checked during the faults. This comment and the
//! comments of these files say how each condition is measured:
//!
//! | rule | file |
//! |---|---|
//! | P1: a lock is kept | `holding.rs` |
//! | P2: a free lock is granted | `ties.rs` |
//! | P3: a waiter gets its turn | `waiting.rs`, and `turns.rs` beside a sick minority |
//! | P4: results are true | `results.rs` |
//! | P5: a fleet recovers | `engine/network/dial_limits.rs`, `scenarios/overload/fleet.rs` |
//! | P1 and P2 in a failover | `checks/failover.rs` |
//! | `max_outage` | `outage.rs` |
//!
//! # Conditions of all rules
//!
//! The rules hold during faults, while a quorum *works* for the client: it votes, it answers within
//! the time T, and its connections don't break. A frozen client counts as a stall.
//!
//! T is `master_timeout` if that is set. Otherwise it is a tenth of the TTL, but at least 50 ms and
//! at most 1 s, and no more than the request's `wait` unless that is zero.
//!
//! Where a rule allows time for connecting, that time is:
//!
//! - 6 round trips normally.
//! - 7 round trips plus 100 ms after a connection broke. An attempt to connect that reaches
//!   `connect_timeout` counts as a break.
//! - 11 round trips plus 750 ms after a connection died without a FIN or RST, or while the network
//!   holds that packet back. If that connection's last replies were slow, P3 allows up to 5 s.
//!
//! A master counts as down while a handshake with it is lost, because that looks like a slow one.
//!
//! For P1 and P2, the masters of the quorum must have no other value at the key. Dozens of clients
//! that poll with `try_once` can occupy a master with their failing attempts, so that a lock on a
//! bare quorum can't move to that master. Clients that wait don't have this effect. Nobody repairs
//! a ticket, or a minimum hold after its release.
//!
//! # The handshakes of P5
//!
//! One try to connect counts as one handshake, even if the client tries several logins, certificate
//! names or protocol versions.
//!
//! A handshake is *wasted* if the server refuses it, or if the new connection turns out to be
//! unnecessary, leads to the wrong server or soon breaks. The backoff after a wasted handshake
//! starts at 20 ms, and grows with each further one up to a limit of between 5 and 10 s. If the
//! server does not answer a handshake, the client waits 5 to 10 s before it starts another.
//!
//! A holder that needs the master to extend its lock ignores these waits. It tries to connect at
//! intervals of a tenth of the TTL, or a fifth of the TTL while an earlier handshake is unanswered.
//! The interval is never shorter than a second.
//!
//! # How the rules are checked
//!
//! The checks don't ask the library whether a master works. [`View`] reads that from the network's
//! history of each set of connections. P1 is judged by the connections of the library's thread, and
//! the other rules by the caller's. Each rule must apply during a fault in at least a fifth of the
//! seeds.
//!
//! Each check passes what would be a failure to [`unexcused`], and names every [`Exemption`].

pub(crate) mod backoff;
pub(crate) mod exemption;
pub(crate) mod holding;
pub(crate) mod outage;
pub(crate) mod results;
pub(crate) mod ties;
pub(crate) mod turns;
pub(crate) mod verdict;
pub(crate) mod waiting;

use std::time::Duration;

use self::exemption::Exemption;
use self::verdict::Exemptions;
use crate::engine::clock::{ms, now};
use crate::engine::master::Master;
use crate::engine::network::history::{HANDSHAKE_TRIPS, Status};
use crate::engine::network::{Health, Set};
use crate::engine::world::World;

pub(crate) const RULES: [&str; 4] = ["P1", "P2", "P3", "P4"];

/// The longest backoff before a client dials a master that it needs.
const REDIAL: Duration = ms(100);

/// The same for a master that it can do without.
const LONGEST_REDIAL: Duration = ms(500);

/// The longest silence of a connection before its trial dial, and the least grace afterwards.
const SILENCE: Duration = ms(650);

/// What it takes to tell a dead connection from a stalled server: a new one answers, and the old
/// one still does not.
const PROBE_TRIPS: u32 = 5;

/// A master that has not answered for this long is sent no attempts.
const BEHIND: Duration = ms(1_000);

/// For timers and packets that are rounded up to ticks.
const ROUNDING: Duration = ms(5);

/// The masters as they really were for one set of a client's connections, and a lock of one TTL.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    pub(crate) world: &'a World,
    pub(crate) client: usize,
    pub(crate) set: Set,
    pub(crate) ttl: Duration,
}

/// The worst of a master's statuses over some time.
struct Span {
    worst: Status,
    stalled: Duration,
    /// The longest that stalls can delay one reply.
    longest_stall: Duration,
    broke: bool,
    connect_timed_out: bool,
}

impl Span {
    /// The time that the client is allowed for connecting.
    fn connecting(&self, exempt: &Exemptions) -> Duration {
        let status = self.worst;
        if status.is_connected {
            return Duration::ZERO;
        }
        let before_handshake = if exempt.excuse(Exemption::DeadConnection, status.is_half_open) {
            SILENCE + REDIAL + PROBE_TRIPS * status.round_trip
        } else if exempt.excuse(Exemption::Reconnecting, status.breaks > 0) {
            REDIAL + status.round_trip
        } else {
            Duration::ZERO
        };
        before_handshake + exempt.allow(Exemption::Connecting, HANDSHAKE_TRIPS * status.round_trip)
    }

    /// Whether the master is down, or a connection to it breaks.
    fn fails(&self, exempt: &Exemptions) -> bool {
        exempt.excuse(Exemption::Down, self.worst.health == Health::Down)
            || exempt.excuse(Exemption::Break, self.broke)
            || exempt.excuse(Exemption::ConnectTimeout, self.connect_timed_out)
    }

    fn votes(&self, exempt: &Exemptions) -> bool {
        !exempt.excuse(Exemption::NoVote, !self.worst.votes)
    }

    fn round_trips(&self, count: u32, exempt: &Exemptions) -> Duration {
        exempt.allow(Exemption::RoundTrips, count * self.worst.round_trip)
    }
}

impl View<'_> {
    pub(crate) fn over(self, set: Set) -> Self {
        Self { set, ..self }
    }

    /// The time within which a working master answers.
    pub(crate) fn timeout(self) -> Duration {
        self.world.setting.timeout(self.ttl)
    }

    fn span(self, master: &Master, from: Duration, to: Duration) -> Span {
        let network = self.world.network();
        let history = network.history(self.client, self.set, master.index);
        let mut worst = *history.at(from);
        let mut stalled = Duration::ZERO;
        let mut broke = false;
        let mut stall_ended = from;
        let mut stall = Duration::ZERO;
        let mut longest_stall = Duration::ZERO;
        let mut connect_timed_out = false;
        for (start, end, status) in history.during(from, to) {
            worst.health = worst.health.max(status.health);
            worst.round_trip = worst.round_trip.max(status.round_trip);
            worst.is_half_open |= status.is_half_open;
            worst.votes &= status.votes;
            broke |= status.breaks != worst.breaks;
            if status.health == Health::Stalled {
                if start > stall_ended + worst.round_trip {
                    // Every reply that the last stall delayed has arrived.
                    stall = Duration::ZERO;
                }
                stall += end - start;
                longest_stall = longest_stall.max(stall);
                stalled += end - start;
                stall_ended = end;
            }
        }
        if !worst.is_connected {
            // An attempt to connect that times out is a break. It may have begun earlier.
            let connect_timeout = self.world.setting.connect_timeout;
            let stalls = history
                .during(from.saturating_sub(connect_timeout), to)
                .filter(|(.., status)| status.health == Health::Stalled);
            let stalled: Duration = stalls.map(|(start, end, _)| end - start).sum();
            connect_timed_out = stalled + 2 * worst.round_trip >= connect_timeout;
        }
        Span {
            worst,
            stalled,
            longest_stall,
            broke,
            connect_timed_out,
        }
    }

    /// Whether the master votes, and its stalls, a handshake if one is needed, so many round trips
    /// and `extra` fit into one timeout.
    pub(crate) fn serves(
        self,
        master: &Master,
        from: Duration,
        trips: u32,
        extra: Duration,
        exempt: &Exemptions,
    ) -> bool {
        let to = from + self.timeout();
        let span = self.span(master, from, to);
        if span.fails(exempt) || !span.votes(exempt) {
            return false;
        }
        let skipped = self.skipped(master, from, span.worst.round_trip, exempt);
        // A stall normally goes on while the master is skipped. But after a second of silence, the
        // time that P2 adds comes after the stall: the master must first show that it has caught up.
        let before = self.span(master, from.saturating_sub(BEHIND), from + skipped);
        let is_behind = before.stalled + before.worst.round_trip >= BEHIND;
        let overlap = if is_behind { Duration::ZERO } else { skipped };
        let stalled = self.span(master, from + overlap, to).stalled;
        let needed = skipped
            + exempt.allow(Exemption::Stall, stalled)
            + span.connecting(exempt)
            + span.round_trips(trips, exempt)
            + extra
            + exempt.allow(Exemption::Rounding, ROUNDING);
        let usable = self.ttl.saturating_sub(self.world.setting.min_validity);
        needed <= self.timeout() && !exempt.excuse(Exemption::HalfTtl, needed > usable / 2)
    }

    /// For how long, within one timeout, this master does not stall but another of the quorum does.
    pub(crate) fn stalls_of_others(
        self,
        master: &Master,
        quorum: &[usize],
        from: Duration,
    ) -> Duration {
        let to = from + self.timeout();
        let mut stalls = Vec::new();
        for index in quorum {
            let network = self.world.network();
            let statuses = network
                .history(self.client, self.set, *index)
                .during(from, to);
            let stalled = statuses.filter(|(.., status)| status.health == Health::Stalled);
            stalls.extend(stalled.map(|(start, end, _)| (start, end)));
        }
        stalls.sort_unstable();
        let mut counted_until = from;
        let mut total = Duration::ZERO;
        for (start, end) in stalls {
            total += end.saturating_sub(start.max(counted_until));
            counted_until = counted_until.max(end);
        }
        total.saturating_sub(self.span(master, from, to).stalled)
    }

    /// How long a round may go without a master that has just been silent or unreachable. It is
    /// asked only when the others are late.
    fn skipped(
        self,
        master: &Master,
        from: Duration,
        round_trip: Duration,
        exempt: &Exemptions,
    ) -> Duration {
        let before = self
            .span(master, from.saturating_sub(self.timeout()), from)
            .worst;
        let was_silent = before.health == Health::Stalled
            || before.breaks > 0 && !before.is_connected
            || before.round_trip > round_trip.max(ms(50));
        let is_skipped = exempt.excuse(Exemption::JustSilent, was_silent)
            || exempt.excuse(Exemption::SlowedDown, self.has_slowed_down(master, from));
        if !is_skipped {
            return Duration::ZERO;
        }
        ms(50).max(2 * round_trip).min(self.timeout() / 2)
    }

    /// Whether a fault delays replies beyond the short timeout. The master is then silent until the
    /// client has measured it again.
    fn has_slowed_down(self, master: &Master, time: Duration) -> bool {
        let setting = &self.world.setting;
        let short = setting.master_timeout.unwrap_or(ms(50));
        self.span(master, time, time).worst.round_trip > short.max(2 * setting.latency.1)
    }

    /// The master's status, if it answers within the timeout all that time, on new connections at
    /// least.
    fn answers(
        self,
        master: &Master,
        from: Duration,
        to: Duration,
        exempt: &Exemptions,
    ) -> Option<Span> {
        let span = self.span(master, from, to);
        let slowest = exempt.allow(Exemption::Stall, span.longest_stall)
            + span.round_trips(1, exempt)
            + exempt.allow(Exemption::Rounding, ROUNDING);
        (!span.fails(exempt) && slowest <= self.timeout()).then_some(span)
    }

    /// Whether the client may still be waiting for a dead connection, because a stall or a slow path
    /// had delayed its last replies. It then waits for almost five times as long as those took.
    fn awaits_slow_dead_connection(self, master: &Master, time: Duration) -> bool {
        let network = self.world.network();
        let history = network.history(self.client, self.set, master.index);
        let mut stall = Duration::ZERO;
        let mut waits_until = Duration::ZERO;
        for (start, end, status) in history.during(time.saturating_sub(6 * BEHIND), time) {
            let is_stalled = status.health == Health::Stalled;
            stall = (stall + end - start) * u32::from(is_stalled);
            if !status.is_half_open {
                waits_until = Duration::ZERO;
            } else if is_stalled {
                waits_until = waits_until.max(end + 5 * stall.min(BEHIND));
            } else if waits_until.is_zero() {
                waits_until = start + 5 * status.round_trip.min(BEHIND);
            }
        }
        time + SILENCE < waits_until
    }

    /// Whether one stall in this period is longer than the timeout.
    pub(crate) fn hangs(self, master: &Master, from: Duration, to: Duration) -> bool {
        self.span(master, from, to).longest_stall > self.timeout()
    }

    pub(crate) fn longest_round_trip(self, master: &Master, since: Duration) -> Duration {
        self.span(master, since, now()).worst.round_trip
    }

    /// Whether the master answers without a stall all that time, and no connection to it fails.
    pub(crate) fn is_steady(self, master: &Master, from: Duration, to: Duration) -> bool {
        self.answers(master, from, to, &Exemptions::all())
            .is_some_and(|span| !span.worst.is_half_open && span.stalled.is_zero())
    }

    /// Whether it also answers within the short timeout, and has done so for long enough that the
    /// client knows.
    pub(crate) fn is_prompt(self, master: &Master, from: Duration, to: Duration) -> bool {
        let from = from.saturating_sub(self.timeout() + REDIAL);
        let worst = self.span(master, from, to).worst;
        let started = self.world.network().set_started_at(self.client, self.set);
        self.is_steady(master, from, to)
            && started <= from
            && worst.is_connected
            && worst.round_trip + ROUNDING <= ms(50)
    }

    /// Whether its stalls, a handshake and a round trip fit into the time that a request gives it
    /// to show a marker (S25). The client must have had the time to notice the end of an earlier
    /// fault.
    pub(crate) fn is_reachable(self, master: &Master, from: Duration, to: Duration) -> bool {
        let limit = self.world.setting.marker_timeout();
        let started = self.world.network().started_at[self.client];
        let before = from.saturating_sub(limit + LONGEST_REDIAL).max(started);
        let span = self.span(master, before, to);
        let latest = self.span(master, from, to);
        let exempt = &Exemptions::all();
        let needed = span.stalled + latest.connecting(exempt) + span.worst.round_trip + ROUNDING;
        let is_sound = !span.fails(exempt) && !span.worst.is_half_open;
        is_sound && needed <= limit
    }

    /// Counts this seed for a rule whose condition held, if a fault affected the client at that
    /// time.
    pub(crate) fn applied(self, rule: &'static str, from: Duration, to: Duration) {
        let is_faulty = |master| {
            let Span { worst, broke, .. } = self.span(master, from, to.min(now()));
            worst.health != Health::Up || worst.is_half_open || !worst.votes || broke
        };
        if self.world.masters.iter().any(is_faulty) {
            self.world.coverage.borrow_mut().saw_once(rule);
        }
    }

    fn is_counted(self, rule: &'static str) -> bool {
        self.world.coverage.borrow().count(rule) > 0
    }
}
