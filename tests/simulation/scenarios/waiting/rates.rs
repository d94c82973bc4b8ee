//! A sick minority costs a busy lock none of its rate, and an overload does not stop it (P3).

use std::time::Duration;

use redquorum::Wait;

use super::sick_minority::{beside, run_in, run_with_seed};
use crate::engine::clock::ms;
use crate::engine::sickness::Sickness::{self, Hung, Leftover, Slow};
use crate::engine::sickness::setting_of;
use crate::workload::contention::{Layout, Load, Plan};
use crate::workload::setting::Setting;

/// Compares the plan with the same on masters that stay healthy. All paths take equally long, or else
/// the fastest quorum of more masters would be faster.
fn assert_keeps_rate(plan: &Plan) {
    let healthy = Plan {
        sicknesses: Vec::new(),
        ..plan.clone()
    };
    let [healthy, sick] = [&healthy, plan].map(|plan| {
        let setting = Setting {
            latency: (ms(1), ms(1)),
            ..setting_of(0, plan)
        };
        run_in(setting, plan).recent()
    });
    assert!(10 * sick >= 9 * healthy, "{sick} of {healthy}, {plan:?}");
}

/// Sections of 0 to 2 ms.
fn brief(load: Load, sicknesses: &[Sickness]) -> Plan {
    Plan {
        section: Duration::ZERO,
        spread: ms(2),
        ..beside(load, sicknesses)
    }
}

/// A job must wait for a slow master, which may have the only copy of its marker (S25).
#[test]
fn p3_every_kind_keeps_its_rate_beside_a_sick_minority() {
    let sicknesses: [&[_]; 4] = [
        &[Slow(ms(30))],
        &[Slow(ms(200)), Hung],
        &[Leftover],
        &[Slow(ms(200))],
    ];
    let loads = Load::ALL.into_iter().filter(|load| *load != Load::Once);
    for (number, load) in loads.enumerate() {
        assert_keeps_rate(&Plan {
            clients: 4,
            section: ms(20),
            tasks: 1 + number % 2,
            ..brief(load, sicknesses[number % 4])
        });
    }
}

/// The check of P3 counts the commands. Releases that this master rejected would be repeated.
#[test]
fn p3_releases_do_not_pile_up_for_a_master_that_refuses_writes() {
    let plan = Plan {
        clients: 3,
        section: ms(150),
        pause: ms(20),
        ..beside(Load::SomeOf, &[Sickness::NoReplicas, Hung])
    };
    run_with_seed(261, &plan);
}

#[test]
fn p3_two_masters_that_have_become_much_slower_cost_no_turns() {
    for (clients, tasks, section) in [(2, 3, 5), (4, 1, 10), (8, 1, 50)] {
        assert_keeps_rate(&Plan {
            clients,
            tasks,
            section: ms(section),
            ..beside(Load::Plain, &[Slow(ms(200)); 2])
        });
    }
}

#[test]
fn p3_short_sections_keep_their_rate_beside_a_slow_master() {
    for (load, delay) in [(Load::Plain, 30), (Load::Fair, 200)] {
        assert_keeps_rate(&brief(load, &[Slow(ms(delay))]));
    }
}

/// Two attempts that have each won one fast master must not wait for the slow one.
#[test]
fn p3_random_arrivals_keep_their_rate_beside_a_slow_master() {
    for load in [Load::Plain, Load::Fair, Load::FailIfBusy] {
        assert_keeps_rate(&Plan {
            arrivals: Some(ms(160)),
            ..brief(load, &[Slow(ms(200))])
        });
    }
}

#[test]
fn p3_a_process_without_rivals_keeps_its_rate_beside_a_slow_master() {
    for (tasks, delay) in [(1, 30), (2, 200), (16, 30), (16, 200)] {
        assert_keeps_rate(&Plan {
            clients: 1,
            tasks,
            ..brief(Load::Plain, &[Slow(ms(delay))])
        });
    }
}

/// Each fair request comes first only as its wait ends.
#[test]
fn p3_an_overloaded_lock_keeps_changing_hands() {
    for (load, masters, seed) in [(Load::Fair, 1, 0), (Load::Fair, 3, 1), (Load::Plain, 1, 2)] {
        let plan = Plan {
            masters,
            clients: 10,
            section: ms(20),
            arrivals: Some(ms(333)),
            wait: Wait::For(ms(2_000)),
            layout: Layout::AllFar,
            far: ms(70),
            ..Plan::of(load)
        };
        let turns = run_with_seed(seed, &plan);
        // A turn is a section, a call, and an attempt.
        let fewest = ms(5_000).div_duration_f64(plan.section + 2 * plan.far + ms(10)) * 0.8;
        let (recent, longest) = (turns.recent(), turns.longest_turn());
        assert!(recent as f64 >= fewest, "{recent} turns, {plan:?}");
        assert!(longest <= ms(500), "{longest:?}, {plan:?}");
    }
}

/// The release comes less than a round trip before the hold ends, so there is no time to ask when that is.
#[test]
fn p3_distant_waiters_take_the_lock_as_a_minimum_hold_ends() {
    // A fair request first asks whether it is still the earliest.
    for (load, questions) in [(Load::MinHold, 0), (Load::FairMinHold, 1)] {
        let plan = Plan {
            layout: Layout::AllFar,
            far: ms(30),
            ..Plan::of(load)
        };
        // The hold lasts for two sections, and for the time that the release takes to arrive.
        let turn = 2 * plan.section + plan.far / 2 + questions * plan.far + ms(8);
        let turns = run_with_seed(0, &plan).recent() as u32;
        assert!(turns * turn >= ms(5_000), "{turns} turns, {plan:?}");
    }
}
