//! Runs in which the only master fails over while its old primary goes on, under clients with default settings.
//!
//! The master is a group of three servers, `m0` to `m2`. Clients find its primary at an endpoint that moves, or by three sentinels,
//! `m3` to `m5`. The seed fixes all times in advance ([`Plan`]), so the checks know the truth without asking the library.

mod backlog;
pub(crate) mod checks;
mod events;
mod plan;
mod rare;
pub(crate) mod sentinel;
mod switchover;
mod workload;

use std::rc::Rc;
use std::time::Duration;

pub(crate) use self::plan::Plan;
pub(crate) use self::workload::redlock;
use super::clock::now;
use super::run::step;
use super::sim::Sim;
use super::world::World;

/// The seeds from this one on are failovers.
pub(crate) const FIRST_SEED: u64 = 1_000_000;

/// After the end of the plan, each client that can reach the primary has this long to get a lock.
const RECOVERY: Duration = Duration::from_secs(5);

pub(crate) fn has_seed(seed: u64) -> bool {
    seed >= FIRST_SEED
}

/// The error is the first promise that is broken.
pub(crate) fn run(world: &Rc<World>) -> Result<(), String> {
    let (mut sim, plan) = (Sim::new(world), Plan::of_world(world));
    let expected = (0..plan.clients.len()).filter(|client| plan.can_recover(*client));
    let (expected, ends) = (expected.count(), plan.ends());
    while now() < ends || world.served.get() < expected {
        if now() > ends + RECOVERY {
            let served = world.served.get();
            return Err(format!(
                "only {served} of {expected} clients got a lock after the quarantine"
            ));
        }
        events::apply(world, plan, &mut sim);
        step(world, &mut sim)?;
    }
    Ok(())
}
