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

/// The first failover may fall into an extension, which then can't tell on which server its margin is.
#[test]
fn p1_an_extension_spans_the_first_of_two_failovers() {
    run_first(4, |plan| match &*plan.failovers {
        [first, second] => {
            // The first client's locks are extended from then on.
            let spans = first.begins < ms(3500) && (ms(3500)..ms(4500)).contains(&first.routed);
            let is_soon = (ms(500)..ms(2500)).contains(&(second.begins - first.routed));
            first.kind == Kind::Coordinated && spans && is_soon && plan.is_orderly(second)
        }
        _ => false,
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

/// One set of a client's connections finds the new primary, and then the other finds the old one.
#[test]
fn p1_an_endpoint_leads_to_both_primaries() {
    Campaign::on_all_cores([1_000_042, 1_000_338].into_iter()).assert_sound();
}

/// The new primary refuses a reclaim because of a stale key, and counts as silent by then.
#[test]
fn s24_a_stale_key_on_a_silent_primary_ends_no_lock() {
    Campaign::on_all_cores([1_001_746].into_iter()).assert_sound();
}
