//! The settings that a seed draws: the masters, the clients, and the kinds of fault.

use std::time::Duration;

use redquorum_test_support::rng::Rng;

use super::failover_plan::Plan;
use crate::engine::clock::{ms, now};
use crate::engine::faults::Kind;
use crate::engine::master::Skew;
use crate::engine::server::{Options, Policy};

pub(crate) const DEFAULT_TTL: Duration = ms(10_000);
pub(crate) const CLOCK_ORIGIN: Duration = Duration::from_secs(1_800_000_000);
const DEFAULT_CONNECT_TIMEOUT: Duration = ms(1000);

/// What a promotion at a fixed address adds to the quarantine (S13).
pub(crate) const ENDPOINT_OVERLAP: Duration = ms(15_000);

#[derive(Clone, Debug)]
pub(crate) struct Setting {
    pub(crate) seed: u64,
    pub(crate) planted: Planted,
    pub(crate) masters: usize,
    pub(crate) clients: usize,
    /// Callers have their own connections beside the library's, as in a multi-thread runtime.
    pub(crate) has_two_sets: bool,
    /// Callers' runtimes end during the faults, and their processes go on.
    pub(crate) ends_runtimes: bool,
    /// Tasks of each client.
    pub(crate) workers: usize,
    pub(crate) resources: usize,
    /// Of each resource.
    pub(crate) permits: usize,
    /// What locks are asked for with; all clients know the longest.
    pub(crate) ttls: Vec<Duration>,
    pub(crate) latency: (Duration, Duration),
    pub(crate) master_timeout: Option<Duration>,
    pub(crate) connect_timeout: Duration,
    pub(crate) min_validity: Duration,
    /// For how long there are faults.
    pub(crate) chaos: Duration,
    pub(crate) faults: Vec<Kind>,
    /// The most that passes between two faults, unless the second waits for an event.
    pub(crate) peace: Duration,
    /// This fault hits one minority after another, each as soon as the one before has recovered.
    pub(crate) rolling: Option<Kind>,
    pub(crate) no_kill: bool,
    pub(crate) old: bool,
    pub(crate) policy: Policy,
    /// The masters evict before one command in so many, or never if this is 0.
    pub(crate) evicts_once_in: u32,
    /// Of each master, in bytes.
    pub(crate) max_memory: Option<usize>,
    /// An [application](super::application) keeps the masters full.
    pub(crate) has_application: bool,
    /// So many clients, from the first on, accept `Risk::Eviction`.
    pub(crate) accepting_eviction: usize,
    pub(crate) durable: Vec<bool>,
    pub(crate) skews: Vec<Skew>,
    /// If there is one, all `masters` are the servers and sentinels of a single master that fails
    /// over.
    pub(crate) group: Option<Plan>,
}

/// A fault that is planted, to see that it is found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Planted {
    Nothing,
    /// Masters that have lost their memory vote at once.
    NoQuarantine,
    /// Masters that evict keys report `noeviction`, so the clients keep no ledger.
    DeniedEviction,
    /// Clocks of masters run fast, and nobody allows for it.
    NoDrift,
    /// Masters take no notice of `NX`.
    NoNx,
    /// Masters take no notice of `NX` where a lock is shared.
    NoSharedNx,
    /// A client thinks that there is one permit more.
    OnePermitMore,
    /// A minimum hold is asked for, and the request says nothing of it.
    NoMinHold,
    /// What masters say of the holders of a lock is told late.
    OldNews,
    /// One lock is asked for, and two are expected.
    OneOfTwo,
    /// Servers that wake nobody are expected to have an order.
    NoQueues,
    /// What takes a master's place says that it is the same process.
    Disguise,
    /// Masters don't raise their fencing counters.
    NoRaise,
    /// Masters don't let a holder set its key again.
    NoRepair,
    /// Clients give up on a master after 50 ms.
    ShortTimeout,
    /// Servers wake nobody, and waiters pause for seconds.
    RarePolls,
    /// Servers wake nobody, and waiters don't pause.
    BusyPolls,
    /// A release that was not confirmed is reported as a success.
    HastyRelease,
    /// So is a shutdown that did not wait.
    HastyShutdown,
    /// A drain stops all sections at once.
    ShutdownForDrain,
    /// A section beats, and its request asks for no heartbeat.
    NoHeartbeat,
    /// The warning has half the margin.
    LateWarning,
    /// A holder only checks its lease where it should reserve time.
    EnsureForReserve,
    /// A guard's request has a TTL, and the guard is expected to be extended.
    ExpiringGuard,
    /// A section relies on time that it has only checked, and not reserved.
    UnreservedWrite,
    /// A worker leads once, and does not campaign again.
    OneTerm,
    /// A job counts as done whenever masters refuse its marker.
    RefusalMeansRan,
    /// Clients turn `survive_failover` off.
    NoMargin,
    /// An old primary behind an endpoint is never demoted, and shows no loss of a replica.
    NoDemotion,
    /// A sentinel that is cut off says that it hears the others, and its primary needs no replica.
    LyingSentinel,
    /// A client never drops the handles of its leases.
    ForgottenHandle,
}

impl Setting {
    pub(crate) fn of(seed: u64, planted: Planted) -> Self {
        let mut dice = Rng::of(seed);
        let masters = *dice.pick(&[1, 1, 3, 3, 3, 3, 3, 4, 5, 5]);
        let ttls = ttls(&mut dice);
        let is_long = ttls[0] > DEFAULT_TTL;
        let mut faults = Kind::some(&mut dice);
        if is_long {
            // Otherwise most of the run is quarantine, or waiting for keys to expire.
            let lasts = [
                Kind::Kill,
                Kind::Replace,
                Kind::Promote,
                Kind::Crash,
                Kind::Shutdown,
            ];
            faults.retain(|kind| !lasts.contains(kind));
        }
        if faults.contains(&Kind::Crash) || faults.contains(&Kind::Shutdown) {
            // A client that has never been there can't know that another was before.
            faults.retain(|kind| *kind != Kind::Replace);
        }
        let (fastest, slowest) = if ttls[0] >= ms(4000) && dice.chance(30) {
            (20, 30)
        } else {
            (1, *dice.pick(&[2, 3, 6, 16]))
        };
        let (master_timeout, connect_timeout) = match dice.below(10) {
            0 => (Some(ms(50).max(ms(3 * slowest))), ms(200)),
            1 => (Some(ms(100)), DEFAULT_CONNECT_TIMEOUT),
            2 | 3 => (Some(ms(500)), DEFAULT_CONNECT_TIMEOUT),
            _ => (None, DEFAULT_CONNECT_TIMEOUT),
        };
        let scale = time_scale(ttls[0]);
        let outage = *dice.pick(&[Kind::Kill, Kind::Stall, Kind::Hold, Kind::Partition]);
        let clock_spread = *dice.pick(&[50, 2000]);
        let (has_two_sets, ends_runtimes) = layout(seed);
        Self {
            seed,
            planted,
            has_two_sets,
            ends_runtimes,
            masters,
            clients: 2 + dice.index(3),
            workers: 1 + dice.index(3),
            resources: 1 + dice.index(3),
            permits: 1 + dice.index(3),
            ttls,
            latency: (ms(fastest), ms(slowest)),
            master_timeout,
            connect_timeout,
            min_validity: Duration::ZERO,
            chaos: ms(2000) + dice.up_to(ms(3000)) + scale * 3 / 2,
            faults,
            peace: ms(*dice.pick(&[150, 500, 1500])).max(scale / 5),
            rolling: (masters > 1 && !is_long && dice.chance(40)).then_some(outage),
            no_kill: dice.chance(10),
            policy: Policy::NoEviction,
            evicts_once_in: 0,
            max_memory: None,
            has_application: false,
            accepting_eviction: 0,
            old: dice.chance(10)
                || matches!(
                    planted,
                    Planted::NoQueues | Planted::RarePolls | Planted::BusyPolls
                ),
            durable: (0..masters).map(|_| dice.chance(10)).collect(),
            skews: (0..masters)
                .map(|_| skew(&mut dice, clock_spread, planted))
                .collect(),
            group: None,
        }
    }

    /// Gives the clients of one seed in five a `min_validity`, if that leaves more than a round's
    /// timeout. The larger one is above what an auto-extended lease falls to.
    pub(crate) fn with_some_min_validity(mut self) -> Self {
        let shortest = self.ttls[self.ttls.len() - 1];
        let needed = self.timeout(self.longest_ttl()) + 4 * self.latency.1 + shortest / 50;
        let mut shares = [85, 45].into_iter().map(|percent| shortest * percent / 100);
        if self.planted == Planted::Nothing && Rng::of(self.seed ^ 0x0076_616c_6964).chance(20) {
            let fitting = shares.find(|least| *least + needed < shortest);
            self.min_validity = fitting.unwrap_or_default();
        }
        self
    }

    /// One master that fails over, and clients with default settings.
    pub(crate) fn of_failover(seed: u64, planted: Planted) -> Self {
        let mut dice = Rng::of(seed);
        let plan = Plan::of(seed, &mut dice, planted);
        let masters = plan.nodes();
        let clock_spread = *dice.pick(&[50, 2000]);
        let mut skews: Vec<_> = (0..masters)
            .map(|_| skew(&mut dice, clock_spread, planted))
            .collect();
        if plan.has_switchover() {
            // S27 leaves half of the drift to the rates of the clocks. Many clocks must be close,
            // or nothing is proved in time.
            let closer = 2 << (seed / 16 % 4 * 3);
            for skew in &mut skews {
                skew.offset = CLOCK_ORIGIN + (skew.offset - CLOCK_ORIGIN) / closer;
                skew.parts_per_million /= i64::from(closer);
            }
        }
        Self {
            seed,
            masters,
            clients: plan.clients.len(),
            has_two_sets: layout(seed).0,
            ends_runtimes: false,
            ttls: vec![DEFAULT_TTL],
            master_timeout: None,
            connect_timeout: DEFAULT_CONNECT_TIMEOUT,
            chaos: plan.ends(),
            faults: Vec::new(),
            rolling: None,
            durable: vec![false; masters],
            skews,
            group: Some(plan),
            ..Self::of(dice.number(), planted)
        }
    }

    /// How many masters must have a key. In a group, one server speaks for all.
    pub(crate) fn quorum(&self) -> usize {
        match self.group {
            Some(_) => 1,
            None => self.masters / 2 + 1,
        }
    }

    /// How many masters a client is configured with.
    pub(crate) fn voters(&self) -> usize {
        if self.group.is_some() {
            1
        } else {
            self.masters
        }
    }

    /// Clients run once in so many ticks. A failover or the run of a fleet is long and mostly idle,
    /// and its times are seconds.
    pub(crate) fn scheduling_period(&self) -> u32 {
        match self.clients {
            100.. => 20,
            _ if self.group.is_some() => 5,
            _ => 1,
        }
    }

    /// Whether clients need no settings, apart from a master timeout.
    pub(crate) fn is_default(&self) -> bool {
        self.ttls == [DEFAULT_TTL] && self.connect_timeout == DEFAULT_CONNECT_TIMEOUT
    }

    /// What the lengths of faults and sections go by: the TTL, unless that outlasts the run.
    pub(crate) fn time_scale(&self) -> Duration {
        time_scale(self.ttls[0])
    }

    /// How long a round waits for a master that its verdict needs.
    pub(crate) fn timeout(&self, ttl: Duration) -> Duration {
        self.master_timeout
            .unwrap_or((ttl / 10).clamp(ms(50), ms(1000)))
    }

    /// How long a request waits for a master that may have the only copy of a marker, whatever the
    /// TTL.
    pub(crate) fn marker_timeout(&self) -> Duration {
        self.timeout(DEFAULT_TTL)
    }

    /// The same on masters that an application keeps full, and that keep evicting all locks and
    /// markers. A quarter of their memory has room for the markers of any seed.
    pub(crate) fn with_eviction(self) -> Self {
        Self {
            policy: [Policy::Volatile, Policy::Hidden][self.seed as usize / 3 % 2],
            evicts_once_in: [4, 16, 64][self.seed as usize % 3],
            max_memory: Some(256 << 10),
            has_application: true,
            // The ledger needs `PTTL`.
            old: false,
            ..self
        }
    }

    pub(crate) fn options(&self, master: usize) -> Options {
        Options {
            durable: self.durable[master],
            old: self.old,
            no_kill: self.no_kill,
            followed: self.faults.contains(&Kind::Promote) || self.group.is_some(),
            needs_replica: self.group.as_ref().is_some_and(|plan| plan.needs_replica),
            facade: None,
            policy: self.policy,
            max_memory: self.max_memory,
            evicts_once_in: self.evicts_once_in,
            denies_eviction: self.planted == Planted::DeniedEviction,
            no_tracking: false,
            ignores_nx: self.planted == Planted::NoNx,
            overwrites_sets: self.planted == Planted::NoSharedNx,
            disguised: self.planted == Planted::Disguise,
            ignores_raises: self.planted == Planted::NoRaise,
        }
    }

    /// The random numbers of a client's process that starts now.
    pub(crate) fn dice_of_process(&self, client: usize) -> Rng {
        let life = ((now().as_millis() as u64) << 8) + client as u64 + 1;
        Rng::of(self.seed ^ (life << 32))
    }

    /// How far the masters' clocks are apart now.
    pub(crate) fn clock_spread(&self) -> Duration {
        let clocks = || self.skews.iter().map(|skew| skew.read(now()));
        ms(clocks().max().unwrap() - clocks().min().unwrap())
    }

    pub(crate) fn longest_ttl(&self) -> Duration {
        self.ttls.iter().copied().max().unwrap_or_default()
    }

    pub(crate) fn masters_can_restart(&self) -> bool {
        let mut faults = self.faults.iter().chain(&self.rolling);
        faults.any(|kind| matches!(kind, Kind::Kill | Kind::Replace | Kind::Promote))
    }

    /// Whether those who wait for a lock have it in order. Old servers wake nobody.
    pub(crate) fn has_queues(&self) -> bool {
        !self.old || self.planted == Planted::NoQueues
    }

    /// How long it may take after the last fault until every client has had every
    /// lock. A client may have to notice that a connection is silent, and to
    /// connect again; where memory was lost, the quarantine and the keys' time to
    /// live have to pass, and the overlap of a promotion.
    pub(crate) fn patience(&self, memory_was_lost: bool) -> Duration {
        let reconnected = Duration::from_secs(4) + self.connect_timeout * 2;
        let contended = Duration::from_secs(2);
        let was_promoted = memory_was_lost && self.faults.contains(&Kind::Promote);
        let overlap = ENDPOINT_OVERLAP * u32::from(was_promoted);
        reconnected + contended + overlap + self.remains(memory_was_lost)
    }

    /// How long a key may stay that nobody holds.
    pub(crate) fn remains(&self, memory_was_lost: bool) -> Duration {
        // A ticket's TTL must exceed `min_validity`, so tickets stay that much longer. Whole seconds,
        // because a wait's milliseconds choose the options of its request.
        let tickets = Duration::from_secs_f64(self.min_validity.as_secs_f64().ceil());
        if memory_was_lost || self.no_kill {
            tickets + self.longest_ttl() * 2 + Duration::from_secs(2)
        } else {
            tickets
        }
    }
}

/// Whether clients have two sets of connections (three seeds in four), and whether their runtimes
/// end (a third of those).
fn layout(seed: u64) -> (bool, bool) {
    let choice = Rng::of(seed ^ 0x006c_6179_6f75_7400).below(4);
    (choice > 0, choice == 3)
}

fn time_scale(ttl: Duration) -> Duration {
    if ttl > DEFAULT_TTL { ms(1500) } else { ttl }
}

fn ttls(dice: &mut Rng) -> Vec<Duration> {
    let longest = *dice.pick(&[
        150, 300, 700, 700, 1500, 1500, 1500, 2500, 4000, 4000, 10_000, 30_000,
    ]);
    let shorter = longest / 2;
    let ttls = if dice.chance(30) {
        vec![longest, shorter]
    } else {
        vec![longest]
    };
    ttls.into_iter().map(Duration::from_millis).collect()
}

/// Within a drift of one per cent.
fn skew(dice: &mut Rng, spread: u64, planted: Planted) -> Skew {
    let parts_per_million = match planted {
        Planted::NoDrift => 9_000,
        _ => dice.below(17_001) as i64 - 8_500,
    };
    Skew {
        offset: CLOCK_ORIGIN + dice.millis(0, spread),
        parts_per_million,
    }
}
