//! A sick minority of the masters starves nobody, and fair requests keep their order beside it (P3).
//! Each run has the checks of `checks/progress/turns.rs`. The random seeds combine these cases.

use std::rc::Rc;

use crate::checks::progress::turns::Turns;
use crate::engine::clock::ms;
use crate::engine::sickness::{self, Sickness};
use crate::engine::world::World;
use crate::workload::contention::{Layout, Load, Plan};
use crate::workload::setting::Setting;

pub(super) fn run(plan: &Plan) -> Rc<Turns> {
    run_with_seed(0, plan)
}

pub(super) fn run_with_seed(seed: u64, plan: &Plan) -> Rc<Turns> {
    run_in(sickness::setting_of(seed, plan), plan)
}

pub(super) fn run_in(setting: Setting, plan: &Plan) -> Rc<Turns> {
    let seed = setting.seed;
    let world = World::new(setting, false);
    sickness::run(&world, plan).unwrap_or_else(|broken| panic!("{broken}\nseed {seed}, {plan:?}"))
}

pub(super) fn beside(load: Load, sicknesses: &[Sickness]) -> Plan {
    Plan {
        masters: if sicknesses.len() > 1 { 5 } else { 3 },
        sicknesses: sicknesses.to_vec(),
        ..Plan::of(load)
    }
}

/// Every kind of lock, with one task in each process or with two.
fn assert_nobody_starves(plan: impl Fn(Load) -> Plan) {
    for (number, load) in Load::ALL.into_iter().enumerate() {
        let (clients, tasks) = [(4, 1), (3, 2)][number % 2];
        let plan = Plan {
            clients,
            tasks,
            ..plan(load)
        };
        let longest = run(&plan).longest_wait();
        assert!(longest <= ms(4_000), "{longest:?}, {plan:?}");
    }
}

#[test]
fn p3_a_master_that_is_a_little_slow_starves_nobody() {
    assert_nobody_starves(|load| beside(load, &[Sickness::Slow(ms(30))]));
}

#[test]
fn p3_two_masters_that_refuse_writes_or_stall_starve_nobody() {
    let sicknesses = [Sickness::OutOfMemory, Sickness::Hiccups(ms(90))];
    assert_nobody_starves(|load| beside(load, &sicknesses));
}

#[test]
fn p3_a_dead_clients_key_on_one_master_starves_nobody() {
    assert_nobody_starves(|load| beside(load, &[Sickness::Leftover]));
}

#[test]
fn p3_clients_that_have_never_known_a_slow_master_healthy_are_not_starved() {
    assert_nobody_starves(|load| Plan {
        latecomers: 2,
        ..beside(load, &[Sickness::Slow(ms(200))])
    });
}

#[test]
fn p3_many_new_clients_of_a_slow_master_are_not_overtaken_and_keep_the_lock_busy() {
    use Load::*;
    let loads = [Plain, MinHold, ReadWrite, OneOf, LockAll].into_iter();
    // A minimum hold allows 250 turns. At 280 ms, the new clients stay in the slow queue.
    for (load, delay, fewest) in loads.flat_map(|load| [(load, 280, 125), (load, 350, 150)]) {
        let plan = Plan {
            latecomers: 6,
            section: ms(10),
            ..beside(load, &[Sickness::Slow(ms(delay))])
        };
        for seed in 0..3 {
            let turns = run_with_seed(seed, &plan).recent();
            assert!(load != MinHold || turns >= fewest, "seed {seed}: {turns}");
        }
    }
}

/// Six processes with three tasks each and very short sections. Four start beside the slow master.
pub(super) fn crowd_beside(load: Load, sicknesses: &[Sickness]) -> Plan {
    Plan {
        clients: 6,
        latecomers: 4,
        tasks: 3,
        section: ms(5),
        ..beside(load, sicknesses)
    }
}

#[test]
fn p3_new_clients_of_a_slow_master_are_not_starved_by_a_second_one() {
    for (load, delay, seed) in [(Load::Plain, 200, 1), (Load::PartlyFair, 200, 0)] {
        run_with_seed(seed, &crowd_beside(load, &[Sickness::Slow(ms(delay)); 2]));
    }
}

#[test]
fn p3_a_client_that_keeps_losing_races_is_not_starved_by_a_second_slow_master() {
    for (load, seed) in [(Load::Plain, 2), (Load::Fenced, 4), (Load::MinHold, 4)] {
        run_with_seed(seed, &crowd_beside(load, &[Sickness::Slow(ms(290)); 2]));
    }
}

#[test]
fn p3_fair_requests_are_not_overtaken_when_a_second_master_becomes_slow() {
    for (delay, seed) in [(290, 0), (290, 2), (290, 3), (500, 0)] {
        let plan = Plan {
            latecomers: 0,
            ..crowd_beside(Load::PartlyFair, &[Sickness::Slow(ms(delay)); 2])
        };
        run_with_seed(seed, &plan);
    }
}

/// The readers give way only to a writer that has joined their queue.
#[test]
fn p3_a_writer_that_is_woken_during_each_attempt_still_joins_the_queues() {
    let plan = Plan {
        latecomers: 4,
        section: ms(10),
        ..beside(Load::OneWriter, &[Sickness::Slow(ms(200)); 2])
    };
    run_with_seed(6, &plan);
}

#[test]
fn p3_a_task_that_has_waited_behind_others_is_not_starved_beside_a_slow_master() {
    for (load, seed) in [(Load::MinHold, 2), (Load::ReadWrite, 0)] {
        run_with_seed(seed, &crowd_beside(load, &[Sickness::Slow(ms(290)); 2]));
    }
}

#[test]
fn p3_fair_requests_beside_a_very_slow_master_are_not_overtaken_by_others() {
    for (delay, seed) in [(400, 0), (500, 1)] {
        let sicknesses = [Sickness::Slow(ms(delay)); 2];
        run_with_seed(seed, &crowd_beside(Load::PartlyFair, &sicknesses));
    }
}

/// An old client's estimate of the server's clock grows vague, and hides how long its joins travel.
#[test]
fn p3_fair_requests_of_old_and_new_clients_of_a_slow_master_keep_their_order() {
    run(&crowd_beside(Load::FairMinHold, &[Sickness::Slow(ms(250))]));
}

#[test]
fn p3_a_new_reader_of_a_slow_master_is_not_overtaken() {
    let plan = crowd_beside(Load::ReadWrite, &[Sickness::Slow(ms(290))]);
    run_with_seed(2, &plan);
}

/// If one reader's release counted as the turn of the next in its process, their locks would overlap.
#[test]
fn p3_new_readers_of_a_slow_master_do_not_starve_a_writer() {
    let plan = crowd_beside(Load::OneWriter, &[Sickness::Slow(ms(290))]);
    for seed in [1, 2] {
        run_with_seed(seed, &plan);
    }
}

#[test]
fn p3_new_clients_of_a_very_slow_master_are_served_like_the_others() {
    for (load, delay) in [(Load::Plain, 400), (Load::OneOf, 400), (Load::LockAll, 490)] {
        let plan = Plan {
            clients: 4,
            latecomers: 2,
            tasks: 2,
            section: ms(10),
            ..beside(load, &[Sickness::Slow(ms(delay))])
        };
        let longest = run(&plan).longest_wait();
        assert!(longest < ms(delay), "{load:?}: {longest:?}");
    }
}

/// Attempts that split the two fast masters wait for the slow one. If each such wait led to the next,
/// there would be 12 turns in five seconds.
#[test]
fn p3_the_tasks_of_new_clients_of_a_slow_master_do_not_keep_splitting_the_votes() {
    for (seed, delay) in [(1, 280), (2, 280), (1, 400), (2, 400)] {
        let plan = crowd_beside(Load::Plain, &[Sickness::Slow(ms(delay))]);
        let turns = run_with_seed(seed, &plan).recent();
        assert!(turns >= 80, "seed {seed}: {turns}");
    }
}

#[test]
fn p3_a_client_beside_a_distant_master_waits_no_longer_than_a_round_of_turns() {
    for far in 0..3 {
        let plan = Plan {
            layout: Layout::Outpost(far),
            far: ms(80),
            clients: 4,
            ..Plan::of(Load::Plain)
        };
        let longest = run(&plan).longest_wait();
        assert!(
            longest <= 4 * (plan.section + 2 * plan.far),
            "m{far}: {longest:?}"
        );
    }
}

/// Its refused attempts get the key on its own master, so that master is not among those that refused.
#[test]
fn p3_a_client_beside_a_distant_master_is_not_starved_of_a_lock_with_a_minimum_hold() {
    let plan = Plan {
        layout: Layout::Outpost(2),
        far: ms(80),
        section: ms(150),
        ..Plan::of(Load::MinHold)
    };
    for seed in 0..2 {
        let longest = run_with_seed(seed, &plan).longest_wait();
        assert!(longest <= ms(4_000), "seed {seed}: {longest:?}");
    }
}

/// A reader's release wakes the writer in its own process too.
#[test]
fn p3_a_process_that_reads_and_writes_in_turn_does_not_keep_the_lock() {
    let plan = Plan {
        clients: 4,
        tasks: 2,
        section: ms(10),
        ..Plan::of(Load::ReadWrite)
    };
    let longest = run(&plan).longest_wait();
    assert!(longest <= ms(500), "{longest:?}");
}

/// The reply that says that the release has woken another process comes after the next request.
#[test]
fn p3_a_process_with_long_sections_does_not_keep_the_lock_beside_a_slow_master() {
    let plan = Plan {
        clients: 2,
        section: ms(150),
        ..beside(Load::Plain, &[Sickness::Slow(ms(30))])
    };
    let longest = run(&plan).longest_wait();
    assert!(longest <= plan.section + ms(100), "{longest:?}");
}

/// A minimum hold wakes nobody when it ends, so a waiter that becomes first without being told would
/// sleep until its poll. Distance varies who is first, and other tasks of a process win out of turn.
#[test]
fn p3_the_first_waiter_always_learns_when_a_minimum_hold_ends() {
    let layouts = [Layout::OneFar(2), Layout::AllFar, Layout::Regions];
    for load in [Load::MinHold, Load::FairMinHold] {
        for (layout, tasks) in layouts
            .into_iter()
            .flat_map(|its| [(its, 1), (its, 2), (its, 3)])
        {
            let plan = Plan {
                clients: 4,
                tasks,
                layout,
                far: ms(30),
                ..Plan::of(load)
            };
            for seed in [0, 2] {
                let longest = run_with_seed(seed, &plan).longest_turn();
                assert!(longest <= ms(300), "{longest:?}, seed {seed}, {plan:?}");
            }
        }
    }
}

#[test]
fn a_distant_queue_adds_one_round_trip_to_a_minimum_hold() {
    let plan = Plan {
        layout: Layout::OneFar(2),
        far: ms(30),
        ..Plan::of(Load::MinHold)
    };
    let turn = ms(5_000) / run(&plan).recent() as u32;
    assert!(turn < 2 * plan.section + plan.far * 3 / 2, "{turn:?}");
}
