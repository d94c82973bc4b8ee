//! Plans that too few of the suite's seeds have. Each test runs the first seeds with such a plan.

use super::FIRST_SEED;
use super::plan::{Kind, Plan, Route};
use crate::campaign::Campaign;
use crate::clock::ms;
use crate::setting::{Planted, Setting};

fn run_first(count: usize, is_wanted: fn(&Plan) -> bool) {
    let has_plan = |seed: &u64| {
        let plan = Setting::of_failover(*seed, Planted::Nothing).group;
        plan.is_some_and(|plan| plan.route == Route::Endpoint && is_wanted(&plan))
    };
    let seeds = (FIRST_SEED..).filter(has_plan);
    Campaign::on_all_cores(seeds.take(count)).assert_sound();
}

/// Its clients are still connected when it drops the keys that the new primary lacks.
#[test]
fn p1_a_demoted_primary_syncs_at_once() {
    run_first(4, |plan| {
        let last = plan.last();
        let syncs_at_once = last.resynced < last.demoted + ms(100);
        last.kind == Kind::Forced && syncs_at_once && !last.disconnects && !plan.needs_replica
    });
}

/// It refuses writes during its own overlap, like a new primary that waits for its first replica.
#[test]
fn p1_a_new_primary_is_replaced_at_once() {
    run_first(2, |plan| match &*plan.failovers {
        [first, second] => {
            let is_soon = second.begins < first.promoted + ms(4000);
            let lingers =
                second.kind == Kind::Forced && second.demoted > second.begins + ms(10_000);
            is_soon && lingers && plan.needs_replica && plan.is_orderly(second)
        }
        _ => false,
    });
}
