//! The plan that a seed draws for a failover run: the set-up, and the time of each step.

use std::ops::Range;
use std::time::Duration;

use redquorum_test_support::rng::Rng;

use super::setting::{DEFAULT_TTL, ENDPOINT_OVERLAP, Planted};
use crate::engine::clock::ms;
use crate::engine::world::World;

pub(crate) const SERVERS: usize = 3;
pub(crate) const SENTINELS: [usize; 3] = [3, 4, 5];
const CLIENTS: usize = 3;

/// The time of a step that is not taken.
pub(crate) const NEVER: Duration = Duration::from_secs(1 << 32);

/// What a promotion behind Sentinel adds to the quarantine (S13).
const SENTINEL_OVERLAP: Duration = ms(10_000);

/// From one write that a client sends to probe a primary until the next: a second and a round trip.
const PROBE_PERIOD: Duration = ms(1100);

/// S13: a client may miss a shorter hang, and then has no sign that a lost replica was promoted.
const SHORTEST_NOTICED_HANG: Duration = ms(2000);

/// Seeds take these in turn, so that a few seeds have them all. Without a route, the seed picks
/// one.
const SCENARIOS: [(Option<Route>, Kind); 8] = [
    (Some(Route::Sentinel), Kind::Forced),
    (Some(Route::Sentinel), Kind::CutOff),
    (Some(Route::Endpoint), Kind::Forced),
    (Some(Route::Endpoint), Kind::Coordinated),
    (None, Kind::Crash),
    (Some(Route::Sentinel), Kind::CutOff),
    (Some(Route::Endpoint), Kind::CutOff),
    (None, Kind::Forced),
];

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) route: Route,
    /// The servers have `min-replicas-to-write 1` and `min-replicas-max-lag 3`.
    pub(crate) needs_replica: bool,
    /// One, or two within one quarantine.
    pub(crate) failovers: Vec<Failover>,
    pub(crate) relapse: Option<Relapse>,
    pub(crate) clients: Vec<Client>,
    pub(crate) client_fault: Option<ClientFault>,
    /// A partition makes connections hang. Otherwise it loses their packets, and refuses new ones.
    pub(crate) partition_hangs: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Sentinel,
    Endpoint,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// `SENTINEL FAILOVER`: the old primary hears of it up to 11 s later.
    Forced,
    /// `FAILOVER`, or Valkey's coordinated Sentinel failover: the old primary pauses until the
    /// replica has caught up, and steps down.
    Coordinated,
    Crash,
    /// The old primary is cut off for ever, with the first sentinel and some clients.
    CutOff,
    /// The old primary hangs, and resumes after the endpoint has moved. Nobody demotes it, and it
    /// does not hear that the promoted replica has left.
    Freeze,
}

#[derive(Clone, Debug)]
pub(crate) struct Failover {
    pub(crate) kind: Kind,
    pub(crate) old: usize,
    pub(crate) new: usize,
    pub(crate) begins: Duration,
    /// The new primary lacks the writes after this time.
    pub(crate) replicated: Duration,
    pub(crate) promoted: Duration,
    /// When each sentinel names the new primary. The second leads the failover.
    pub(crate) named: [Duration; 3],
    /// When the endpoint leads to it.
    pub(crate) routed: Duration,
    /// The endpoint leads to both until the old one is demoted, as a check for `role:master` does.
    pub(crate) is_balanced: bool,
    /// When the old primary has no replica any more, and when the new one has its first.
    pub(crate) abandoned: Duration,
    pub(crate) followed: Duration,
    /// When a frozen primary resumes.
    pub(crate) thawed: Duration,
    pub(crate) demoted: Duration,
    /// Sentinel closes the connections of a server that it demotes; `REPLICAOF` and `FAILOVER`
    /// don't.
    pub(crate) disconnects: bool,
    /// From then on the old primary has the keys of the new.
    pub(crate) resynced: Duration,
}

/// Before a [`Kind::Freeze`], the replica that will be promoted is away, and the primary hangs.
#[derive(Clone, Debug)]
pub(crate) struct Relapse {
    pub(crate) replica_leaves: Duration,
    /// The primary still lists the replica, because the connection was not closed.
    pub(crate) is_silent: bool,
    pub(crate) hangs: Vec<Range<Duration>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Client {
    pub(crate) starts: Duration,
    /// Those that it lists.
    pub(crate) sentinels: Vec<usize>,
    pub(crate) side: Side,
}

/// Which side of a partition a client reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Old,
    New,
    Both,
}

/// A fault of one client beside the failover. No progress is promised to that client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientFault {
    pub(crate) client: usize,
    pub(crate) kind: ClientFaultKind,
    pub(crate) begins: Duration,
    pub(crate) ends: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientFaultKind {
    Pause,
    Crash,
    Partition,
}

impl Plan {
    pub(crate) fn of(seed: u64, dice: &mut Rng, planted: Planted) -> Self {
        let (route, kind) = match seed % 32 {
            14 | 20 => (Some(Route::Endpoint), Kind::Freeze),
            15 | 31 => (Some(Route::Sentinel), Kind::Coordinated),
            _ => SCENARIOS[seed as usize % SCENARIOS.len()],
        };
        let route = route.unwrap_or(*dice.pick(&[Route::Sentinel, Route::Endpoint]));
        let mut failovers = Vec::new();
        let mut old = 0;
        let mut begins = ms(500) + dice.up_to(ms(4500));
        if dice.chance(20) {
            let kind = match route {
                Route::Sentinel => Kind::Forced,
                Route::Endpoint => *dice.pick(&[Kind::Forced, Kind::Coordinated]),
            };
            let first = Failover::new(dice, route, kind, old, begins);
            (old, begins) = (first.new, first.ends() + dice.up_to(ms(6000)));
            failovers.push(first);
        }
        let has_relapse = kind == Kind::Freeze && failovers.is_empty() && dice.chance(60);
        let relapse = has_relapse.then(|| Relapse::new(dice, begins));
        if let Some(hang) = relapse.as_ref().and_then(|relapse| relapse.hangs.last()) {
            begins = Relapse::next_hang(dice, hang);
        }
        let mut last = Failover::new(dice, route, kind, old, begins);
        if has_relapse {
            last.thawed = last.thawed.max(begins + SHORTEST_NOTICED_HANG);
        }
        if planted == Planted::NoDemotion && last.kind == Kind::Forced {
            (last.abandoned, last.demoted, last.resynced) = (NEVER, NEVER, NEVER);
        }
        failovers.push(last);
        // Nothing else stops a primary that is cut off behind an endpoint.
        let needs_replica = dice.chance(40) || (route, kind) == (Route::Endpoint, Kind::CutOff);
        let is_unfenced = match route {
            Route::Sentinel => planted == Planted::LyingSentinel,
            Route::Endpoint => planted == Planted::NoDemotion,
        };
        let mut plan = Self {
            route,
            needs_replica: needs_replica && !is_unfenced,
            clients: (0..CLIENTS)
                .map(|index| Client::new(dice, index, begins))
                .collect(),
            client_fault: dice.chance(40).then(|| ClientFault::new(dice, begins)),
            partition_hangs: dice.chance(50),
            failovers,
            relapse,
        };
        // S13 covers only clients that have seen the replica, and a new one can't once it is gone.
        if let Some(relapse) = plan.relapse.as_ref().filter(|relapse| !relapse.is_silent) {
            for client in &mut plan.clients {
                client.starts = client.starts.min(relapse.replica_leaves - ms(300));
            }
            plan.client_fault
                .take_if(|fault| fault.kind == ClientFaultKind::Crash);
        }
        plan
    }

    /// One failover, for clients that the test starts itself. Also returns from when they can find
    /// the new primary.
    pub(crate) fn of_fleet(
        route: Route,
        kind: Kind,
        clients: usize,
        begins: Duration,
    ) -> (Self, Duration) {
        let client = Client {
            starts: NEVER,
            sentinels: SENTINELS.into(),
            side: Side::Both,
        };
        let plan = Self {
            route,
            needs_replica: false,
            failovers: vec![Failover::new(&mut Rng::of(1), route, kind, 0, begins)],
            relapse: None,
            clients: vec![client; clients],
            client_fault: None,
            partition_hangs: false,
        };
        let found = plan.found(plan.last());
        (plan, found)
    }

    pub(crate) fn of_world(world: &World) -> &Self {
        world.setting.group.as_ref().expect("it is a failover run")
    }

    pub(crate) fn nodes(&self) -> usize {
        match self.route {
            Route::Sentinel => SERVERS + SENTINELS.len(),
            Route::Endpoint => SERVERS,
        }
    }

    pub(crate) fn has_switchover(&self) -> bool {
        self.failovers
            .iter()
            .any(|failover| failover.kind == Kind::Coordinated)
    }

    pub(crate) fn overlap(&self) -> Duration {
        match self.route {
            Route::Sentinel => SENTINEL_OVERLAP,
            Route::Endpoint => ENDPOINT_OVERLAP,
        }
    }

    /// When the last quarantine is over for all clients, and their locks have been extended once
    /// more.
    pub(crate) fn ends(&self) -> Duration {
        let last = self.last();
        // Behind an endpoint, a client stays with the old primary until that refuses it.
        let left = match self.route {
            Route::Endpoint if last.kind == Kind::Freeze => last.promoted + self.overlap(),
            Route::Endpoint if self.shows_abandonment() && !last.is_balanced => {
                last.abandoned.min(last.demoted)
            }
            Route::Endpoint => last.demoted,
            Route::Sentinel => NEVER,
        };
        let left = if left < NEVER { left } else { Duration::ZERO };
        let back = self.client_fault.map_or(left, |fault| left.max(fault.ends));
        let starts = self.clients.iter().map(|client| client.starts);
        let met = starts.fold(self.found(last).max(back), Duration::max);
        met + self.overlap() + DEFAULT_TTL + ms(4000)
    }

    /// Whether clients can tell that the replicas have left the last old primary. One that they
    /// never saw accept a write looks like a new primary that waits for its first replica.
    fn shows_abandonment(&self) -> bool {
        let was_seen_writable = match &*self.failovers {
            [first, last] => first.followed + PROBE_PERIOD < last.abandoned,
            _ => true,
        };
        self.needs_replica && was_seen_writable
    }

    pub(crate) fn last(&self) -> &Failover {
        self.failovers.last().expect("there is one")
    }

    /// The primary that was promoted last by this time.
    pub(crate) fn primary(&self, time: Duration) -> usize {
        let mut failovers = self.failovers.iter();
        let latest = failovers.rfind(|failover| failover.promoted <= time);
        latest.map_or(0, |failover| failover.new)
    }

    /// From when each lookup on the side of the new primary leads there.
    pub(crate) fn found(&self, failover: &Failover) -> Duration {
        let named = failover.named.into_iter().filter(|time| *time < NEVER);
        match self.route {
            Route::Sentinel => named.fold(Duration::ZERO, Duration::max),
            Route::Endpoint if failover.is_balanced && failover.demoted < NEVER => failover.demoted,
            Route::Endpoint => failover.routed,
        }
    }

    /// Whether progress is promised without further conditions: the failover is planned, and no
    /// endpoint leads new connections to an old primary that refuses writes. No client could choose
    /// the other server.
    pub(crate) fn is_orderly(&self, failover: &Failover) -> bool {
        let is_planned = matches!(failover.kind, Kind::Forced | Kind::Coordinated);
        is_planned && !(failover.is_balanced && self.needs_replica)
    }

    /// The failover that has split the network, or will.
    pub(crate) fn partition(&self) -> Option<&Failover> {
        Some(self.last()).filter(|failover| failover.kind == Kind::CutOff)
    }

    pub(crate) fn has_fault(&self, client: usize) -> bool {
        self.client_fault
            .is_some_and(|fault| fault.client == client)
    }

    /// Whether the client can find and reach the last primary. If it lists only a sentinel that it
    /// no longer reaches, it must have learned of the others before.
    pub(crate) fn can_recover(&self, index: usize) -> bool {
        let client = &self.clients[index];
        self.partition().is_none_or(|partition| match client.side {
            Side::Old => false,
            Side::New if self.route == Route::Sentinel && client.sentinels == SENTINELS[..1] => {
                client.starts + ms(500) < partition.begins && !self.has_fault(index)
            }
            Side::New | Side::Both => true,
        })
    }
}

impl Failover {
    fn new(dice: &mut Rng, route: Route, kind: Kind, old: usize, begins: Duration) -> Self {
        let promoted = match kind {
            Kind::Forced => begins,
            Kind::Coordinated => begins + ms(1) + dice.up_to(ms(300)),
            // `down-after-milliseconds`, or less if an operator forces it.
            Kind::Crash | Kind::CutOff => begins + dice.up_to(ms(5000)),
            Kind::Freeze => begins + dice.up_to(ms(12_000)),
        };
        // The leader sees the promotion in its next `INFO`. Then it moves the other replica, and
        // says hello.
        let led = promoted + ms(1) + dice.up_to(ms(1000));
        let mut named = [led + dice.up_to(ms(2000)), led, led + dice.up_to(ms(2000))];
        // A replica that has diverged needs a full sync, which Redis 7 delays by 5 s.
        let mut sync = || *dice.pick(&[ms(0), ms(5000)]) + dice.up_to(ms(300));
        let first_sync = sync();
        let second_sync = sync();
        let lag = *dice.pick(&[ms(0), ms(50), ms(1000)]);
        let mut failover = Self {
            kind,
            old,
            new: (old + 1 + dice.index(SERVERS - 1)) % SERVERS,
            begins,
            replicated: begins.saturating_sub(dice.up_to(lag)),
            promoted,
            named,
            routed: promoted + dice.up_to(ms(2000)),
            is_balanced: false,
            abandoned: NEVER,
            followed: led + first_sync,
            thawed: NEVER,
            demoted: NEVER,
            disconnects: route == Route::Sentinel || dice.chance(60),
            resynced: NEVER,
        };
        match kind {
            Kind::Forced => {
                let early = *dice.pick(&[ms(1000), ms(8000)]);
                failover.abandoned = led;
                failover.demoted = promoted + ms(11_000) - dice.up_to(early);
                failover.resynced = failover.demoted + second_sync;
                failover.is_balanced = dice.chance(30) && route == Route::Endpoint;
            }
            Kind::Coordinated => {
                (failover.replicated, failover.followed) = (promoted, promoted);
                (failover.demoted, failover.resynced) = (promoted, promoted);
                failover.disconnects = route == Route::Sentinel;
            }
            Kind::Crash => {}
            Kind::Freeze => failover.thawed = failover.routed + ms(1) + dice.up_to(ms(12_000)),
            Kind::CutOff => {
                named[0] = NEVER;
                failover.named = named;
                failover.abandoned = begins + ms(3000) + dice.up_to(ms(1000));
            }
        }
        failover
    }

    /// When the group is whole again after a planned failover.
    fn ends(&self) -> Duration {
        self.resynced.max(self.followed).max(self.routed) + ms(1)
    }
}

impl Relapse {
    /// S13 lets a client postpone a check after three in a row have run into a hang. So before two
    /// earlier hangs, there is time for the check that follows the loss.
    fn new(dice: &mut Rng, replica_leaves: Duration) -> Self {
        let hang = |dice: &mut Rng, begins| begins..begins + ms(600) + dice.up_to(ms(2000));
        let is_repeated = dice.chance(50);
        let begins = replica_leaves + ms(15_000) * u32::from(is_repeated) + dice.up_to(ms(8000));
        let mut hangs = vec![hang(dice, begins)];
        if is_repeated {
            let begins = Self::next_hang(dice, &hangs[0]);
            hangs.push(hang(dice, begins));
        }
        Self {
            replica_leaves,
            is_silent: dice.chance(50),
            hangs,
        }
    }

    /// P1 needs a server that works for 2.7 s between two outages.
    fn next_hang(dice: &mut Rng, last: &Range<Duration>) -> Duration {
        last.end + ms(2700) + dice.up_to(ms(8000))
    }
}

impl Client {
    /// The first client is on the old side from the start, and the second reaches the new.
    fn new(dice: &mut Rng, index: usize, failover: Duration) -> Self {
        let (side, latest) = match index {
            0 => (Side::Old, Duration::ZERO),
            1 => (*dice.pick(&[Side::New, Side::Both]), ms(300)),
            _ => (
                *dice.pick(&[Side::Old, Side::New, Side::Both]),
                failover + ms(10_000),
            ),
        };
        Self {
            starts: dice.up_to(latest),
            sentinels: match dice.below(10) {
                0..=4 => vec![SENTINELS[0]],
                5 => vec![SENTINELS[2]],
                _ => SENTINELS.to_vec(),
            },
            side,
        }
    }
}

impl ClientFault {
    /// It hits one of the clients that run from the start.
    fn new(dice: &mut Rng, failover: Duration) -> Self {
        use ClientFaultKind::*;
        let begins = (failover + dice.up_to(ms(8000))).saturating_sub(ms(3000));
        let begins = begins.max(ms(400));
        Self {
            client: dice.index(2),
            kind: *dice.pick(&[Pause, Crash, Partition]),
            begins,
            ends: begins + ms(1) + dice.up_to(ms(9000)),
        }
    }
}
