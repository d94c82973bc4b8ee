//! A holder that uses another library calls nobody, so the first waiter watches its key (P3).

use std::time::Duration;

use redquorum_test_support::kind::Kind::{Plain, Resume};
use tokio::time::sleep;

use super::backoff::connect_with;
use super::{ROUND_TRIP, Room, connect, play, queue, run_everywhere, served_within};
use crate::engine::clock::ms;
use crate::engine::network::Health;
use crate::engine::world::World;

/// Holds the lock for `section`, and asks for it again as soon as its release has been answered.
async fn lock_again_and_again(world: &World, section: Duration) {
    loop {
        sleep(section).await;
        run_everywhere(world, "DEL a");
        sleep(ROUND_TRIP).await;
        run_everywhere(world, "SET a theirs NX PX 9000");
    }
}

#[test]
fn p3_a_waiter_gets_the_lock_between_two_turns_of_another_library() {
    for (masters, section) in [(1, 10), (3, 100), (5, 1_000)] {
        let scenario = async move |world: &World, room: Room| {
            run_everywhere(world, "SET a theirs PX 9000");
            let waiter = queue(room.call(&connect(world).await)).await;
            tokio::select! {
                biased;
                _ = served_within(ms(section) + room.hand_over(), waiter) => {}
                () = lock_again_and_again(world, ms(section)) => {}
            }
        };
        // Other libraries have no permits or tickets.
        Room::play_on(
            masters,
            |kind| !kind.is_permit() && kind != Resume,
            scenario,
        );
    }
}

/// In a lost race, the other library has the key again before the waiter's attempt arrives.
#[test]
fn p3_a_waiter_that_has_lost_some_races_joins_the_next() {
    for lost in 1..=4 {
        play(3, async move |world| {
            run_everywhere(world, "SET a theirs PX 9000");
            let waiter = queue(Plain.call(&connect(world).await, "a")).await;
            sleep(ms(2_000)).await;
            for _ in 0..lost {
                run_everywhere(world, "SET a theirs PX 9000");
                sleep(3 * ROUND_TRIP).await;
            }
            run_everywhere(world, "DEL a");
            served_within(3 * ROUND_TRIP / 2, waiter).await;
        });
    }
}

/// The other library has sent its release to all masters, and a wait for more reports would lose the race.
#[test]
fn p3_a_waiter_acts_on_the_first_report() {
    play(3, async |world| {
        run_everywhere(world, "SET a theirs PX 9000");
        let waiter = queue(Plain.call(&connect(world).await, "a")).await;
        sleep(ms(2_000)).await;
        for master in &world.masters {
            master.run("DEL a");
        }
        world.masters[0].notify(world);
        served_within(3 * ROUND_TRIP / 2, waiter).await;
    });
}

#[test]
fn p3_a_hung_master_does_not_delay_a_report() {
    for sick in 0..3 {
        play(3, async move |world| {
            run_everywhere(world, "SET a theirs PX 9000");
            let redlock = connect(world).await;
            world.set_health(sick, Health::Stalled);
            let waiter = queue(Plain.call(&redlock, "a")).await;
            sleep(ms(2_000)).await;
            run_everywhere(world, "DEL a");
            served_within(2 * ROUND_TRIP, waiter).await;
        });
    }
}

#[test]
fn p3_a_new_fair_request_joins_again_before_it_acts_on_a_report() {
    play(3, async |world| {
        run_everywhere(world, "SET a theirs PX 9000");
        let waiter = tokio::spawn(connect(world).await.lock("a").fair().into_future());
        sleep(ms(100)).await;
        for _ in 0..3 {
            run_everywhere(world, "PEXPIRE a 9000");
            sleep(ms(250)).await;
        }
        assert_eq!(count(world, "SET a "), 0);
        run_everywhere(world, "DEL a");
        sleep(3 * ROUND_TRIP).await;
        assert!(waiter.is_finished());
        drop(waiter.await.unwrap().unwrap());
        assert_eq!(count(world, "SET a "), 1);
    });
}

#[test]
fn p3_a_fair_request_gets_the_lock_between_two_turns_of_another_library() {
    for masters in [1, 3] {
        play(masters, async |world| {
            run_everywhere(world, "SET a theirs PX 9000");
            let waiter = tokio::spawn(connect(world).await.lock("a").fair().into_future());
            sleep(ms(3_000)).await;
            run_everywhere(world, "DEL a");
            sleep(3 * ROUND_TRIP / 2).await;
            assert!(waiter.is_finished());
            drop(waiter.await.unwrap().unwrap());
        });
    }
}

#[test]
fn the_extensions_of_another_library_use_up_no_attempts() {
    play(3, async |world| {
        run_everywhere(world, "SET a theirs PX 9000");
        let waiter = queue(Plain.call(&connect_with(world, 2, Duration::MAX).await, "a")).await;
        for _ in 0..10 {
            run_everywhere(world, "PEXPIRE a 9000");
            sleep(ms(200)).await;
        }
        run_everywhere(world, "DEL a");
        served_within(ms(250), waiter).await;
    });
}

/// Each report could lead to an attempt that fails, and those of distant masters come one by one.
#[test]
fn p3_a_key_that_keeps_changing_costs_a_master_at_most_100_commands_a_second() {
    for (masters, step) in [(1, 0), (5, 0), (5, 5), (5, 12)] {
        play(masters, async move |world| {
            for master in 0..masters {
                world.delay(0, master, ms(step * master.saturating_sub(2) as u64));
            }
            run_everywhere(world, "SET a theirs PX 9000");
            let _waiter = queue(Plain.call(&connect(world).await, "a")).await;
            for _ in 0..3 {
                let before = count(world, "");
                for _ in 0..1_000 {
                    run_everywhere(world, "PEXPIRE a 9000");
                    sleep(ms(1)).await;
                }
                let commands = count(world, "") - before;
                assert!((10..=100).contains(&commands), "{commands}");
            }
        });
    }
}

/// How many commands that begin with this word the first master has executed.
fn count(world: &World, word: &str) -> usize {
    let log = world.log.borrow();
    let command = format!("): {word}");
    let lines = log.lines().iter();
    lines
        .filter(|line| line.contains("c0 to m0") && line.contains(&command))
        .count()
}
