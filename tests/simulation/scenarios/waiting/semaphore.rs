//! The waiters for a busy semaphore all get their share of it, beside a slow or distant master (P3).
//! Each run has the checks of `checks/progress/turns.rs`.

use super::sick_minority::{beside, crowd_beside, run_with_seed};
use crate::engine::clock::ms;
use crate::engine::sickness::Sickness;
use crate::workload::contention::{Layout, Load, Plan};

/// Three tasks for each of 40 permits, in six processes.
fn large(sicknesses: &[Sickness]) -> Plan {
    Plan {
        clients: 6,
        tasks: 20,
        permits: 40,
        section: ms(200),
        spread: ms(400),
        ..beside(Load::OneOf, sicknesses)
    }
}

/// Eight processes with one task each, and two permits.
fn small(sicknesses: &[Sickness]) -> Plan {
    Plan {
        section: ms(10),
        ..beside(Load::OneOf, sicknesses)
    }
}

fn assert_waits_at_most(millis: u64, plan: &Plan, seeds: &[u64]) {
    for seed in seeds {
        let longest = run_with_seed(*seed, plan).longest_wait();
        assert!(longest <= ms(millis), "{longest:?}, seed {seed}, {plan:?}");
    }
}

#[test]
fn p3_many_new_clients_of_a_slow_master_are_not_starved_of_permits() {
    for (delay, sick) in [(290, 1), (120, 2), (200, 2), (290, 2)] {
        let plan = crowd_beside(Load::OneOf, &vec![Sickness::Slow(ms(delay)); sick]);
        assert_waits_at_most(2_000, &plan, &[2, 4, 7]);
    }
}

/// The two old clients have no more tasks than there are permits, so they are in no queue.
#[test]
fn p3_new_clients_of_a_slow_master_get_their_share_of_a_large_semaphore() {
    for (delay, latecomers) in [(120, 1), (120, 4), (250, 4)] {
        let plan = Plan {
            latecomers,
            ..large(&[Sickness::Slow(ms(delay))])
        };
        assert_waits_at_most(2_000, &plan, &[0]);
    }
}

#[test]
fn p3_new_clients_of_a_slow_master_get_their_share_of_a_small_semaphore() {
    let plan = Plan {
        latecomers: 4,
        ..small(&[Sickness::Slow(ms(200))])
    };
    let fewest = run_with_seed(0, &plan).recent_of_least_served();
    assert!(fewest >= 60, "{fewest}");
}

#[test]
fn p3_a_master_that_is_slow_for_one_client_starves_nobody_of_permits() {
    for delay in [200, 290] {
        let sickness = [Sickness::SlowForOne(ms(delay))];
        assert_waits_at_most(2_000, &large(&sickness), &[0]);
        assert_waits_at_most(2_000, &small(&sickness), &[0, 1, 2]);
    }
}

/// A process gets one permit for each call, so the tasks of a distant one wait for a round trip each.
#[test]
fn p3_a_distant_client_gets_a_permit_of_a_large_semaphore_for_each_round_trip() {
    for (outpost, far, seed) in [
        (2, 80, 0),
        (2, 120, 1),
        (2, 120, 3),
        (2, 200, 0),
        (0, 200, 0),
    ] {
        let plan = Plan {
            layout: Layout::Outpost(outpost),
            far: ms(far),
            ..large(&[])
        };
        assert_waits_at_most(2 * far * plan.tasks as u64, &plan, &[seed]);
    }
}

#[test]
fn p3_an_offered_permit_stays_reserved_until_a_distant_client_has_tried_it() {
    let plan = Plan {
        layout: Layout::Outpost(0),
        far: ms(290),
        ..small(&[])
    };
    assert_waits_at_most(2_000, &plan, &[0, 1]);
}

/// The releases don't delete that key, but must still wake the waiters.
#[test]
fn p3_a_dead_clients_key_on_one_master_starves_nobody_of_the_only_permit() {
    for sickness in [Sickness::Leftover, Sickness::CutOffHolder] {
        let plan = Plan {
            clients: 4,
            latecomers: 1,
            permits: 1,
            spread: ms(50),
            pause: ms(20),
            ..beside(Load::OneOf, &[sickness])
        };
        assert_waits_at_most(2_000, &plan, &[1933]);
    }
}

#[test]
fn p3_scattered_clients_beside_two_slow_masters_are_not_starved_of_permits() {
    let plan = Plan {
        tasks: 12,
        permits: 8,
        pause: ms(20),
        layout: Layout::Scattered,
        far: ms(10),
        ..small(&[Sickness::Slow(ms(496)), Sickness::SlowForOne(ms(69))])
    };
    for seed in [3, 65] {
        run_with_seed(seed, &plan);
    }
}

#[test]
fn a_task_that_is_left_alone_takes_its_permit_with_two_commands_again() {
    for masters in [1, 3] {
        super::play(masters, async |world| {
            let take_turns = async |redlock: &redquorum::Redlock, count| {
                for _ in 0..count {
                    let permit = redlock.lock("a").one_of(1).await.unwrap();
                    tokio::time::sleep(ms(1)).await;
                    permit.release().await.unwrap();
                }
            };
            let (lone, rival) = (super::connect(world).await, super::connect(world).await);
            tokio::join!(take_turns(&lone, 60), take_turns(&rival, 10));
            let commands = || {
                let log = world.log.borrow();
                let is_command = |line: &&String| line.contains("c0 to m0");
                log.lines().iter().filter(is_command).count()
            };
            let before = commands();
            take_turns(&lone, 20).await;
            assert!(
                (40..=44).contains(&(commands() - before)),
                "{}",
                commands() - before
            );
        });
    }
}
