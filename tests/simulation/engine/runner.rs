//! Runs one seed: its faults, the recovery, and the final checks. Some seeds then have a second
//! run, beside a sick minority of masters (`sickness.rs`).

use std::rc::Rc;
use std::time::Duration;

use super::clock::now;
use super::failover;
use super::faults::FaultInjector;
use super::master::Master;
use super::scheduler::{PANIC, Scheduler};
use super::sickness;
use super::world::World;
use crate::checks::coverage::Coverage;
use crate::checks::leaks;
use crate::workload::contention::Plan;
use crate::workload::setting::{Planted, Setting};

/// What became of a run.
pub(crate) struct Outcome {
    pub(crate) seed: u64,
    pub(crate) broken: Option<String>,
    pub(crate) coverage: Coverage,

    pub(crate) simulated: Duration,
    pub(crate) log: Vec<String>,
}

/// With this added to it, a seed runs on masters that keep evicting keys.
pub(crate) const EVICTING: u64 = 1_000_000_000_000;

/// Runs a seed, with or without a log.
pub(crate) fn run(seed: u64, planted: Planted, logs: bool) -> Outcome {
    PANIC.set(None);
    if let Some(plain) = seed.checked_sub(EVICTING) {
        let (world, result);
        if failover::has_seed(plain) {
            world = World::new(Setting::of_failover(plain, planted).with_eviction(), logs);
            result = failover::run(&world);
        } else {
            world = World::new(Setting::of(plain, planted).with_eviction(), logs);
            result = Runner::new(&world).until_over();
        }
        return Outcome {
            seed,
            ..Outcome::of(&world, result)
        };
    }
    if failover::has_seed(seed) {
        let world = World::new(Setting::of_failover(seed, planted), logs);
        return Outcome::of(&world, failover::run(&world));
    }
    let world = World::new(Setting::of(seed, planted).with_some_min_validity(), logs);
    let result = Runner::new(&world).until_over();
    let first = Outcome::of(&world, result);
    if first.broken.is_some() || planted != Planted::Nothing || !sickness::has_seed(seed) {
        return first;
    }
    let plan = Plan::of_seed(seed);
    let world = World::new(sickness::setting_of(seed, &plan), logs);
    let mut both = Outcome::of(&world, sickness::run(&world, &plan).map(drop));
    both.coverage.add(&first.coverage);
    both.simulated += first.simulated;
    if both.broken.is_none() {
        both.log.splice(..0, first.log);
    }
    both
}

impl Outcome {
    fn of(world: &World, result: Result<(), String>) -> Self {
        redquorum::simulation::seed(None);
        redquorum::simulation::set_wall_time(None);
        let mut log = vec![format!("{:?}", world.setting)];
        log.extend(world.log.borrow_mut().take());
        Self {
            seed: world.setting.seed,
            log,
            broken: result.err(),
            coverage: world.coverage.take(),
            simulated: now(),
        }
    }
}

struct Runner {
    world: Rc<World>,
    scheduler: Scheduler,
    injector: FaultInjector,
}

impl Runner {
    fn new(world: &Rc<World>) -> Self {
        Self {
            scheduler: Scheduler::new(world),
            injector: FaultInjector::new(world),
            world: world.clone(),
        }
    }

    fn until_over(&mut self) -> Result<(), String> {
        while now() < self.world.setting.chaos {
            self.step()?;
        }

        let setting = &self.world.setting;
        if !matches!(
            setting.planted,
            Planted::Nothing | Planted::NoQueues | Planted::RarePolls | Planted::ForgottenHandle
        ) {
            // The others show during the faults, and the rest of a run takes time.
            return Ok(());
        }

        // The tasks of the time of faults end first; their longest wait is 3 s.
        let patience = setting.patience(self.injector.memory_was_lost) + Duration::from_secs(12);
        self.within(patience, "not all had every lock", |run| {
            run.world.done.get() == run.world.setting.clients
        })?;
        let remains = self.world.setting.remains(self.injector.memory_was_lost);
        let remains = remains + Duration::from_secs(6);
        self.within(remains, "keys are left", |run| run.keys().is_empty())?;
        self.world.late_writes.borrow().check(&self.world)?;
        leaks::check(&self.world, &mut self.scheduler)
    }

    /// After this time something must be so. The time counts from when no dropped section keeps its
    /// lock any more (S17).
    fn within(
        &mut self,
        limit: Duration,
        otherwise: &str,
        so: impl Fn(&Self) -> bool,
    ) -> Result<(), String> {
        let start = now();
        while !so(self) {
            let kept_until = self.world.reservations.borrow().last_end();
            if now() >= start.max(kept_until) + limit {
                let under_way = self.world.under_way.borrow();
                let keys = self.keys();
                return Err(format!(
                    "{otherwise} after {limit:?}: under way {under_way:?}, keys {keys:?}"
                ));
            }
            (0..20).try_for_each(|_| self.step())?;
        }
        Ok(())
    }

    fn keys(&self) -> Vec<String> {
        self.world.masters.iter().flat_map(Master::keys).collect()
    }

    fn step(&mut self) -> Result<(), String> {
        self.injector.act(&mut self.scheduler);
        self.scheduler.step()
    }
}

/// From now on, panics of any task end its run.
pub(crate) fn hear_of_panics() {
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANIC.set(Some(panic.to_string()));
        usual(panic);
    }));
}
