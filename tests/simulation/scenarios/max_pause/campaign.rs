//! What clients with `max_pause` are still promised when all masters restart, or the only one fails
//! over.
//!
//! The lease history allows no second holder at all, so these runs have checks of their own:
//!
//! - A lock has a second holder only if the first could not reach the new server within the limit.
//!   That counts from when the server first accepts writes, up to 6 s after its start.
//! - A holder that could reach it keeps its lock, plain or auto-extended, unless it meets a former
//!   holder's key.
//! - Fencing tokens rise, if the clocks differ by less than the limit.
//! - New locks are granted soon after the limit, also to a process that starts during the pause,
//!   and also if the new server lacks their last release.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use redquorum::{Guard, Redlock};
use redquorum_test_support::rng::Rng;
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::engine::clock::{ms, now};
use crate::engine::faults::Kind;
use crate::engine::harness::{LATENCY, healthy};
use crate::engine::master::{Kept, Master};
use crate::engine::network::Health;
use crate::engine::network::socket::{self, ENDPOINT};
use crate::engine::runner;
use crate::engine::scheduler::Scheduler;
use crate::engine::server::Next;
use crate::engine::world::World;
use crate::workload::setting::{DEFAULT_TTL, Planted, Setting};

/// The variable `SEEDS` sets another number.
const SEEDS: u64 = 12;

/// The first client may be paused, and the last ones start after the incident has begun.
const CLIENTS: usize = 5;

/// The time that a client needs to notice the new server, connect and write there.
const REACTION: Duration = ms(1300);

/// What a new server does before it accepts writes.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Startup {
    Unreachable,
    Silent,
    Loading,
    AwaitsReplica,
}

impl Startup {
    fn set(self, world: &World, master: &Master, is_on: bool) {
        let health = |bad| if is_on { bad } else { Health::Up };
        match self {
            Self::Unreachable => world.set_health(master.index, health(Health::Down)),
            Self::Silent => world.set_health(master.index, health(Health::Stalled)),
            Self::Loading => master.server().is_loading = is_on,
            Self::AwaitsReplica => master.server().options.needs_replica = is_on,
        }
    }
}

/// All times of a run, which the seed fixes in advance.
#[derive(Clone, Copy, Debug)]
struct Plan {
    seed: u64,
    max_pause: Duration,
    /// Without a failover, so many independent masters restart.
    masters: usize,
    is_failover: bool,
    begins: Duration,
    /// When the new servers start, or the replica is promoted.
    replaced: Duration,
    startup: Startup,
    /// When they accept writes.
    ready: Duration,
    /// When each client starts.
    starts: [Duration; CLIENTS],
    /// The new server lacks the writes of this time. `None` if it has no keys at all.
    lag: Option<Duration>,
    /// When the old primary stops granting locks.
    demoted: Duration,
    /// The first client is paused from the beginning of the incident until then.
    resumed: Duration,
    /// The planted fault: the first client has no `max_pause`, so it does not monitor the guards
    /// that expire.
    is_unmonitored: bool,
}

impl Plan {
    fn of(seed: u64) -> Self {
        let mut dice = Rng::of(seed);
        let max_pause = ms(*dice.pick(&[2000, 3000]));
        let is_failover = seed.is_multiple_of(2);
        // Events happen at whole ticks.
        let mut up_to = |most: Duration| ms(dice.below(most.as_millis() as u64));
        let begins = ms(1000) + up_to(ms(1000));
        let replaced = begins + ms(1) + up_to(ms(1000));
        let demoted = up_to(max_pause - REACTION);
        let in_time = up_to(max_pause - REACTION);
        let too_late = max_pause + up_to(ms(2000));
        let ready = replaced + up_to(ms(6000)) * u32::from(!seed.is_multiple_of(5));
        let mut starts = [ms(0); CLIENTS];
        starts[CLIENTS - 2] = begins + up_to(ready + max_pause - begins);
        starts[CLIENTS - 1] = ready + up_to(ms(50));
        let startups = [
            Startup::Unreachable,
            Startup::Silent,
            Startup::Loading,
            Startup::AwaitsReplica,
        ];
        let has_keys = is_failover || dice.chance(30);
        Self {
            seed,
            max_pause,
            masters: if is_failover { 2 } else { *dice.pick(&[1, 3]) },
            is_failover,
            begins,
            replaced,
            startup: if is_failover {
                Startup::AwaitsReplica
            } else {
                startups[seed as usize / 2 % 4]
            },
            ready,
            starts,
            lag: has_keys.then(|| ms(*dice.pick(&[50, 1000, 5000]))),
            demoted: replaced + demoted,
            resumed: match seed % 3 {
                0 => begins,
                1 => ready + in_time,
                _ => ready + too_late,
            },
            is_unmonitored: false,
        }
    }

    fn is_late(&self, client: usize) -> bool {
        client == 0 && self.resumed + REACTION > self.ready + self.max_pause
    }

    /// A release at this time reaches the old servers, and not the new ones.
    fn last_release(&self) -> Duration {
        if self.is_failover {
            self.replaced - ms(20)
        } else {
            self.begins - ms(20)
        }
    }

    /// By then a client that is not late has counted the whole pause.
    fn grants_again(&self) -> Duration {
        self.demoted
            .max(self.starts.into_iter().max().unwrap())
            .max(self.resumed.min(self.ready + self.max_pause))
            + REACTION
            + self.max_pause
    }

    fn setting(&self) -> Setting {
        let setting = healthy(self.seed, LATENCY);
        let skews = setting.skews.iter().cycle().take(self.masters);
        Setting {
            planted: Planted::Nothing,
            masters: self.masters,
            clients: CLIENTS,
            faults: Vec::from_iter(self.is_failover.then_some(Kind::Promote)),
            durable: vec![false; self.masters],
            skews: skews.copied().collect(),
            ..setting
        }
    }

    /// Does what is due at this tick.
    fn apply(&self, world: &World) {
        if now() == self.begins {
            world.network().set_client(0, Health::Stalled);
        }
        if now() == self.resumed {
            world.network().set_client(0, Health::Up);
        }
        if self.is_failover {
            return self.fail_over(world);
        }
        for master in &world.masters {
            if now() == self.begins {
                master.kill(world, false);
            } else if now() == self.replaced {
                let kept = self.lag.map_or(Kept::Nothing, Kept::AllBut);
                master.go_on(world, Next::Restarted, kept);
            }
            self.start_up(world, master);
        }
    }

    fn start_up(&self, world: &World, master: &Master) {
        if now() == self.replaced || now() == self.ready {
            self.startup.set(world, master, now() < self.ready);
        }
    }

    /// The clients stay with the old primary until it refuses them.
    fn fail_over(&self, world: &World) {
        let old = &world.masters[0];
        let new = &world.masters[1];
        let route = |server| {
            (0..CLIENTS).for_each(|client| world.network().set_endpoint(client, &[server]))
        };
        if now().is_zero() {
            old.set_replicas(1);
            new.demote();
            route(0);
        }
        if now() == self.replaced {
            new.promote(
                world,
                old,
                now().saturating_sub(self.lag.unwrap_or_default()),
            );
            route(1);
        }
        self.start_up(world, new);
        if now() == self.demoted {
            old.demote();
        }
    }
}

/// A lock that a client relies on.
struct Holding {
    client: usize,
    resource: String,
    is_shared: bool,
    guard: Rc<Guard>,
    since: Duration,
    /// As the holder saw it last.
    until: Duration,
}

struct Trial {
    plan: Plan,
    world: Rc<World>,
    holdings: RefCell<Vec<Holding>>,
    /// The latest fencing token of each resource.
    fences: RefCell<BTreeMap<String, u64>>,
}

impl Trial {
    /// Returns how many locks got a second holder within the rules, or else the first promise that
    /// is broken.
    fn run(plan: Plan) -> Result<u64, String> {
        let (world, mut scheduler) = Scheduler::of(plan.setting(), false);
        let trial = Rc::new(Self {
            plan,
            world,
            holdings: RefCell::default(),
            fences: RefCell::default(),
        });
        while now() < plan.grants_again() {
            plan.apply(&trial.world);
            for client in 0..CLIENTS {
                if now() == plan.starts[client] {
                    scheduler.start(client, trial.clone().client(client));
                }
            }
            scheduler
                .step()
                .map_err(|broken| format!("{broken}; {plan:?}"))?;
        }
        let punctual = (0..CLIENTS).filter(|client| !plan.is_late(*client));
        if trial.world.served.get() < punctual.count() {
            return Err(format!("the pause is too long; {plan:?}"));
        }
        Ok(trial.world.coverage.borrow().count(SECOND_HOLDER))
    }

    async fn client(self: Rc<Self>, client: usize) {
        let plan = self.plan;
        let dialer = socket::dialer(&self.world, client);
        let urls = if plan.is_failover {
            vec![format!("redis://{ENDPOINT}")]
        } else {
            (0..plan.masters).map(socket::url).collect()
        };
        let mut builder = Redlock::builder().simulated_masters(urls, &dialer);
        if !(plan.is_unmonitored && client == 0) {
            builder = builder.max_pause(plan.max_pause);
        }
        let redlock = builder.build().expect("the configuration is valid");
        let mut dice = Rng::of(plan.seed << 8 | client as u64);
        for resource in 0..8 {
            spawn_local(
                self.clone()
                    .contend(redlock.clone(), client, resource, dice.split()),
            );
        }
        let own = format!("own{client}");
        if now() < plan.begins {
            let guard = redlock.lock(&own).await.expect("all is well");
            sleep(plan.last_release().saturating_sub(now())).await;
            drop(guard);
        }
        sleep((plan.demoted + ms(1)).saturating_sub(now())).await;
        if redlock.lock(own).await.is_ok() && !plan.is_late(client) {
            self.world.served.update(|count| count + 1);
        }
        pending().await
    }

    /// Half of the resources change hands often, and the others are held through the incident.
    async fn contend(
        self: Rc<Self>,
        redlock: Redlock,
        client: usize,
        resource: usize,
        mut dice: Rng,
    ) {
        let changes_hands = resource.is_multiple_of(2);
        let resource = format!("r{resource}");
        loop {
            sleep(dice.millis(1, 300)).await;
            let request = redlock.lock(&resource);
            let kind = dice.below(4);
            let expiring = request.clone().ttl(DEFAULT_TTL);
            let guard = match kind {
                0 => expiring.shared().await,
                1 => expiring.fenced().await.map(Guard::from),
                2 => request.await,
                _ => expiring.await,
            };
            let Ok(guard) = guard.map(Rc::new) else {
                continue;
            };
            let ends = now()
                + if changes_hands {
                    dice.millis(1, 700)
                } else {
                    ms(9000)
                };
            self.grant(Holding {
                client,
                resource: resource.clone(),
                is_shared: kind == 0,
                guard: guard.clone(),
                since: now(),
                until: now() + guard.remaining(),
            });
            while now() < ends && self.look(&guard) {
                sleep(ms(10)).await;
            }
            // The new server may have a former holder's key only if it has keys at all.
            let may_be_occupied = self.plan.lag.is_some() && changes_hands;
            if !guard.is_valid() && !self.plan.is_late(client) && !may_be_occupied {
                self.world
                    .breaks(format!("c{client} lost {resource}: {:?}", guard.loss()));
            }
            self.holdings
                .borrow_mut()
                .retain(|holding| !Rc::ptr_eq(&holding.guard, &guard));
        }
    }

    /// Records the lease as its holder sees it now, and returns whether it is valid.
    fn look(&self, guard: &Rc<Guard>) -> bool {
        let mut holdings = self.holdings.borrow_mut();
        let own = holdings
            .iter_mut()
            .find(|holding| Rc::ptr_eq(&holding.guard, guard));
        own.expect("it was granted").until = now() + guard.remaining();
        guard.is_valid()
    }

    fn grant(&self, new: Holding) {
        let mut holdings = self.holdings.borrow_mut();
        let conflicts = |old: &&Holding| {
            old.resource == new.resource && old.until > now() && !(old.is_shared && new.is_shared)
        };
        for old in holdings.iter().filter(conflicts) {
            // A late client may also read a grant of the old server only after its pause.
            let is_excused = |holding: &Holding| {
                self.plan.is_late(holding.client) && holding.since <= self.plan.resumed + ms(1)
            };
            if is_excused(old) || is_excused(&new) {
                self.world.saw(SECOND_HOLDER);
            } else {
                let resource = &new.resource;
                let first = old.client;
                let second = new.client;
                self.world
                    .breaks(format!("two holders of {resource}: c{first} and c{second}"));
            }
        }
        self.check_fence(&new);
        holdings.push(new);
    }

    fn check_fence(&self, new: &Holding) {
        let applies = self.world.setting.clock_spread() < self.plan.max_pause * 9 / 10
            && !self.plan.is_late(new.client);
        if let Some(fence) = new.guard.lease().fencing_token().filter(|_| applies)
            && self.fences.borrow_mut().insert(new.resource.clone(), fence) >= Some(fence)
        {
            let resource = &new.resource;
            self.world
                .breaks(format!("S16: the fencing token of {resource} went back"));
        }
    }
}

const SECOND_HOLDER: &str = "the lock of a late holder got a second one";

#[test]
fn a_holder_that_reaches_the_new_server_in_time_stays_alone() {
    runner::hear_of_panics();
    let seeds = std::env::var("SEEDS").map_or(SEEDS, |seeds| seeds.parse().unwrap_or(SEEDS));
    let outcomes = (0..seeds).map(|seed| Trial::run(Plan::of(seed)));
    let (sound, broken): (Vec<_>, Vec<_>) = outcomes.partition(Result::is_ok);
    assert!(broken.is_empty(), "{broken:#?}");
    let second_holders: u64 = sound.into_iter().flatten().sum();
    assert!(
        second_holders > 0,
        "no run has reached the limit of the promise"
    );
}

#[test]
fn expiring_guards_that_are_not_monitored_are_found() {
    let finds = |seed| {
        let plan = Plan {
            is_unmonitored: true,
            ..Plan::of(seed)
        };
        Trial::run(plan).is_err_and(|broken| broken.starts_with("two holders"))
    };
    assert!((0..SEEDS).any(finds));
}
