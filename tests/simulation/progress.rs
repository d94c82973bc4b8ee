//! The progress rules P1 to P4, checked during the faults.
//!
//! A rule applies while a quorum works. The library's opinion on that does not count: [`View`] reads it from the network's record.

pub(crate) mod holding;
pub(crate) mod outage;
pub(crate) mod results;
pub(crate) mod waiting;

use std::time::Duration;

use super::clock::{ms, now};
use super::master::Master;
use super::network::{HANDSHAKE_TRIPS, Health, Set, Status};
use super::world::World;

pub(crate) const RULES: [&str; 4] = ["P1", "P2", "P3", "P4"];

/// The longest pause before a client dials a master that it needs.
const REDIAL: Duration = ms(100);

/// The same for a master that it can do without.
const LONGEST_REDIAL: Duration = ms(500);

/// What it takes to tell a dead connection from a stalled server: a new one answers, and the old one still does not.
const PROBE_TRIPS: u32 = 5;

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
    /// From its start to the end of its last stall.
    unsteady: Duration,
    broke: bool,
}

impl Span {
    /// The time that the client is allowed for connecting.
    fn connecting(&self) -> Duration {
        match self.worst {
            Status {
                is_connected: true, ..
            } => Duration::ZERO,
            Status {
                is_half_open: true,
                round_trip,
                ..
            } => REDIAL + (PROBE_TRIPS + HANDSHAKE_TRIPS) * round_trip,
            Status {
                breaks: 0,
                round_trip,
                ..
            } => HANDSHAKE_TRIPS * round_trip,
            Status { round_trip, .. } => REDIAL + (HANDSHAKE_TRIPS + 1) * round_trip,
        }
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
        let (mut worst, mut stalled, mut broke) = (*history.at(from), Duration::ZERO, false);
        let mut unsteady = Duration::ZERO;
        for (start, end, status) in history.during(from, to) {
            worst.health = worst.health.max(status.health);
            worst.round_trip = worst.round_trip.max(status.round_trip);
            worst.is_half_open |= status.is_half_open;
            worst.votes &= status.votes;
            broke |= status.breaks != worst.breaks;
            if status.health == Health::Stalled {
                stalled += end - start;
                unsteady = end - from;
            }
        }
        if !worst.is_connected {
            // An attempt to connect that times out is a break. It may have begun earlier.
            let connect_timeout = self.world.setting.connect_timeout;
            let stalls = history
                .during(from.saturating_sub(connect_timeout), to)
                .filter(|(.., status)| status.health == Health::Stalled);
            let stalled: Duration = stalls.map(|(start, end, _)| end - start).sum();
            broke |= stalled + 2 * worst.round_trip >= connect_timeout;
        }
        Span {
            worst,
            stalled,
            unsteady,
            broke,
        }
    }

    /// Whether the master votes, and its stalls, a handshake if one is needed, so many round trips and `extra` fit into one timeout.
    pub(crate) fn serves(
        self,
        master: &Master,
        from: Duration,
        trips: u32,
        extra: Duration,
    ) -> bool {
        let span = self.span(master, from, from + self.timeout());
        let Status {
            health,
            round_trip,
            is_half_open,
            votes,
            ..
        } = span.worst;
        // A master that has just been silent or unreachable is asked only when the others are late.
        let before = self
            .span(master, from.saturating_sub(self.timeout()), from)
            .worst;
        let was_skipped = before.health == Health::Stalled
            || before.round_trip > round_trip
            || self.has_slowed_down(master, from)
            || before.breaks > 0 && !before.is_connected;
        let short = self
            .world
            .setting
            .master_timeout
            .unwrap_or(ms(50).max(2 * round_trip + ms(10)));
        let skipped = u32::from(was_skipped) * short.min(self.timeout() / 2);
        // Each round needs the whole quorum, so the stalls of its masters must not alternate.
        let stalled = if trips > 1 {
            span.unsteady
        } else {
            skipped
                + self
                    .span(master, from + skipped, from + self.timeout())
                    .stalled
        };
        let needed =
            stalled.max(skipped) + span.connecting() + trips * round_trip + extra + ROUNDING;
        let is_sound = health != Health::Down && !span.broke && !is_half_open;
        votes && is_sound && needed <= self.timeout().min(self.ttl / 2)
    }

    /// Whether a fault delays replies beyond the short timeout. The master is then silent until the client has measured it again.
    fn has_slowed_down(self, master: &Master, time: Duration) -> bool {
        let setting = &self.world.setting;
        let short = setting.master_timeout.unwrap_or(ms(50));
        self.span(master, time, time).worst.round_trip > short.max(2 * setting.latency.1)
    }

    /// The master's status, if it answers within the timeout all that time, on new connections at least.
    fn answers(self, master: &Master, from: Duration, to: Duration) -> Option<Span> {
        let span = self.span(master, from, to);
        let slowest = span.stalled + span.worst.round_trip + ROUNDING;
        let is_fast = slowest <= self.timeout();
        (span.worst.health != Health::Down && !span.broke && is_fast).then_some(span)
    }

    /// Whether the master answers without a stall all that time, and no connection to it fails.
    pub(crate) fn is_steady(self, master: &Master, from: Duration, to: Duration) -> bool {
        self.answers(master, from, to)
            .is_some_and(|span| !span.worst.is_half_open && span.stalled.is_zero())
    }

    /// Whether it also answers within the short timeout, and has done so for long enough that the client knows.
    pub(crate) fn is_prompt(self, master: &Master, from: Duration, to: Duration) -> bool {
        let from = from.saturating_sub(self.timeout() + REDIAL);
        let worst = self.span(master, from, to).worst;
        let started = self.world.network().set_started_at(self.client, self.set);
        self.is_steady(master, from, to)
            && started <= from
            && worst.is_connected
            && worst.round_trip + ROUNDING <= ms(50)
    }

    /// Whether its stalls, a handshake and a round trip fit into the time that a request gives it to show a marker (S25). The
    /// client must have had the time to notice the end of an earlier fault.
    pub(crate) fn is_reachable(self, master: &Master, from: Duration, to: Duration) -> bool {
        let limit = self.world.setting.marker_timeout();
        let started = self.world.network().started_at[self.client];
        let before = from.saturating_sub(limit + LONGEST_REDIAL).max(started);
        let (span, latest) = (self.span(master, before, to), self.span(master, from, to));
        let needed = span.stalled + latest.connecting() + span.worst.round_trip + ROUNDING;
        let is_sound = span.worst.health != Health::Down && !span.worst.is_half_open && !span.broke;
        is_sound && needed <= limit
    }

    /// Counts this seed for a rule whose condition held, if a fault affected the client at that time.
    pub(crate) fn applied(self, rule: &'static str, from: Duration, to: Duration) {
        let is_faulty = |master| {
            let Span { worst, broke, .. } = self.span(master, from, to.min(now()));
            worst.health != Health::Up || worst.is_half_open || !worst.votes || broke
        };
        if self.world.masters.iter().any(is_faulty) {
            self.world.sightings.borrow_mut().saw_once(rule);
        }
    }

    fn is_counted(self, rule: &'static str) -> bool {
        self.world.sightings.borrow().count(rule) > 0
    }
}
