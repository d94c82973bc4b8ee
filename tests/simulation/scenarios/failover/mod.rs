//! Scripted failovers of a single master, faults of its sentinels, and the seeds whose plans have a
//! rare shape.

mod back_to_back;
mod backlog;
mod frozen_primary;
pub(super) mod held_locks;
mod late_move;
mod sentinel;
mod switchover;

use super::random_seeds::Campaign;
use crate::engine::failover::FIRST_SEED;
use crate::workload::failover_plan::{Plan, Route};
use crate::workload::setting::{Planted, Setting};

fn run_first(count: usize, is_wanted: fn(&Plan) -> bool) {
    let has_plan = |seed: &u64| {
        let plan = Setting::of_failover(*seed, Planted::Nothing).group;
        plan.is_some_and(|plan| plan.route == Route::Endpoint && is_wanted(&plan))
    };
    let seeds = (FIRST_SEED..).filter(has_plan);
    Campaign::on_all_cores(seeds.take(count)).assert_sound();
}
