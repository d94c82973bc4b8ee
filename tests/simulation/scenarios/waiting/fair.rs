//! Fair requests are served in order of arrival across processes (P3). The workers of the random
//! seeds make fair requests during faults, and `sick_minority.rs` checks the order beside a sick master.

use std::time::Duration;

use futures::future::join_all;
use redquorum::core::Vote;
use redquorum::{Redlock, Request, Retry, Wait};
use redquorum_test_support::kind::Kind;
use redquorum_test_support::order::{Ledger, Style, burst, rush};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{ROUND_TRIP, SETTLE, connect, delay_newest, hold, hold_plain, play};
use crate::engine::clock::{ms, now};
use crate::engine::network::{Flaw, Health};
use crate::engine::world::World;

#[test]
fn p3_a_burst_of_fair_requests_is_not_overtaken() {
    for masters in [1, 5] {
        for styles in [
            [Style::Guard; 2],
            [Style::Section, Style::Fenced],
            [Style::Guard, Style::NotFair],
        ] {
            play(masters, async move |world| {
                let ledger = burst([&connect(world).await, &connect(world).await], styles).await;
                assert_eq!(ledger.overtakings(), [""; 0]);
            });
        }
    }
}

/// `FAIR_SEEDS` sets the number of seeds.
#[test]
fn p3_fair_requests_of_any_style_keep_their_order() {
    let seeds = std::env::var("FAIR_SEEDS").map_or(12, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        let masters = [1, 3, 5][seed as usize % 3];
        play(masters, async move |world| {
            let mut processes = Vec::new();
            for number in 0..[1, 2, 3, 8][seed as usize / 3 % 4] {
                processes.push(connect(world).await);
                delay_newest(world, ms(number % 3 * 5));
            }
            let unfair = join_all((0..2).map(|_| connect(world))).await;
            let ledger = rush(seed, &processes, &unfair).await;
            assert_eq!(ledger.overtakings(), [""; 0]);
            sleep(SETTLE).await;
            assert!(world.masters.iter().all(|master| !master.has_queue()));
        });
    }
}

/// Makes eight requests, 200 ms apart, behind a holder that releases after two seconds.
async fn assert_order_behind_holder(world: &World, processes: usize, delay: Duration) {
    let holder = connect(world).await;
    let held = hold(Kind::Plain.call(&holder, "a")).await;
    for master in 0..world.masters.len() {
        world.delay(0, master, delay);
    }
    let processes = join_all((0..processes).map(|_| connect(world))).await;
    let (ledger, mut requests) = (Ledger::new(), JoinSet::new());
    for number in (0..processes.len()).cycle().take(8) {
        let request = processes[number].lock("a");
        requests.spawn(
            ledger
                .clone()
                .request(number, request, Style::Guard, ms(20)),
        );
        sleep(ms(200)).await;
    }
    sleep(ms(400)).await;
    drop(held);
    requests.join_all().await;
    assert_eq!(ledger.overtakings(), [""; 0]);
}

#[test]
fn p3_fair_requests_keep_their_order_with_distant_masters() {
    for (masters, processes) in [(1, 1), (3, 1), (3, 2), (5, 8)] {
        for one_way in [60, 125] {
            println!("{masters} masters, {processes} processes, {one_way} ms");
            play(masters, async move |world| {
                assert_order_behind_holder(world, processes, ms(one_way)).await;
            });
        }
    }
}

async fn stall(world: &World, begins: u64, length: u64) {
    for (time, health) in [(begins, Health::Stalled), (length, Health::Up)] {
        sleep(ms(time)).await;
        world.set_health(0, health);
    }
}

fn assert_order_through_stall(processes: usize, begins: u64, length: u64) {
    println!("{processes} processes, {length} ms from {begins} ms");
    play(1, async move |world| {
        let stall = stall(world, begins, length);
        tokio::join!(biased; stall, assert_order_behind_holder(world, processes, ms(0)));
    });
}

/// The stall covers some of the requests, or the release, or some of the hand-overs.
#[test]
fn p3_fair_requests_keep_their_order_through_a_stall_of_the_only_server() {
    for processes in [1, 2, 8] {
        for length in [300, 1_500] {
            for begins in [100, 450, 800, 1_300, 1_900, 2_050, 2_100] {
                assert_order_through_stall(processes, begins, length);
            }
        }
    }
}

/// Another waiter polls during the first hand-over, and sees that the first must act next.
#[test]
fn p3_a_stall_does_not_count_against_a_woken_waiters_time_to_react() {
    for begins in 2_020..2_070 {
        assert_order_through_stall(8, begins, 1_500);
    }
}

/// Each process asks again as soon as it has released, so some poll during each hand-over. Returns the
/// overtakings.
async fn take_turns(processes: &[Redlock], section: Duration, turns: usize) -> Vec<String> {
    let (ledger, mut tasks) = (Ledger::new(), JoinSet::new());
    for (number, process) in processes.iter().cloned().enumerate() {
        let ledger = ledger.clone();
        tasks.spawn(async move {
            for _ in 0..turns {
                let request = process.lock("a");
                ledger
                    .clone()
                    .request(number, request, Style::Guard, section)
                    .await;
            }
        });
        sleep(ms(150)).await;
    }
    tasks.join_all().await;
    ledger.overtakings()
}

/// A wake-up can come while the first waiter reads the other masters.
#[test]
fn p3_fair_requests_keep_their_order_if_each_process_is_beside_another_master() {
    for masters in [3, 5] {
        for section in (10..400).step_by(40) {
            play(masters, async move |world| {
                let mut processes = Vec::new();
                for home in (0..masters).cycle().take(5) {
                    processes.push(connect_beside(world, home).await);
                }
                let overtakings = take_turns(&processes, ms(section), 4).await;
                assert_eq!(overtakings, [""; 0], "{masters} masters, {section} ms");
            });
        }
    }
}

/// Connects a client that is 250 ms from all masters but one.
async fn connect_beside(world: &World, home: usize) -> Redlock {
    let redlock = connect(world).await;
    for (number, master) in world.masters.iter().enumerate() {
        if number != home {
            let connection = master.connections().pop().unwrap();
            world.network().spoil(connection, Flaw::delayed(ms(122)));
        }
    }
    redlock
}

/// A join that was sent late in the stall can run before the first waiter's attempt.
#[test]
fn p3_a_stall_of_any_length_keeps_the_order_on_a_near_or_distant_server() {
    for (one_way, section, turns) in [(0, 5, 60), (125, 120, 3)] {
        for length in [450, 800, 1_500] {
            for begins in (2_000..2_700).step_by(69) {
                println!("{one_way} ms away, {length} ms from {begins} ms");
                play(1, async move |world| {
                    world.delay(0, 0, ms(one_way));
                    let processes = join_all((0..4).map(|_| connect(world))).await;
                    let turns = take_turns(&processes, ms(section), turns);
                    let ((), overtakings) =
                        tokio::join!(biased; stall(world, begins, length), turns);
                    assert_eq!(overtakings, [""; 0]);
                });
            }
        }
    }
}

/// Each join is held up, as by the end of a stall.
#[test]
fn p3_a_slow_server_still_drops_a_first_waiter_that_does_not_react() {
    for one_way in [20, 100] {
        play(1, async move |world| {
            let held = hold_plain(world).await;
            let mut silent = connect(world).await.lock("a").fair().into_future();
            timeout(SETTLE, &mut silent).await.unwrap_err();
            let waiter = tokio::spawn(connect(world).await.lock("a").fair().into_future());
            sleep(SETTLE).await;
            world.delay(0, 0, ms(one_way));
            drop(held);
            let served = timeout(ms(4_000), waiter).await;
            drop(served.unwrap().unwrap().unwrap());
        });
    }
}

#[test]
fn p4_a_fair_request_that_gives_up_does_not_call_a_free_lock_held() {
    play(3, async |world| {
        let held = hold_plain(world).await;
        let mut first = connect(world).await.lock("a").fair().into_future();
        timeout(SETTLE, &mut first).await.unwrap_err();
        drop(held);
        let request = connect(world).await.lock("a").fair().wait(SETTLE);
        let error = request.await.unwrap_err();
        assert!(error.is_busy());
        assert_eq!(error.report().unwrap().count(Vote::No), 0);
        let message = error.to_string();
        assert!(
            message.contains("is free, but an earlier request"),
            "{message}"
        );
    });
}

/// Whatever comes before the fair request in its process must keep the process's place.
#[test]
fn p3_a_fair_request_keeps_its_place_behind_other_kinds() {
    for kind in [Kind::Plain, Kind::Shared] {
        play(1, async move |world| {
            let (here, there) = (connect(world).await, connect(world).await);
            let held = hold(kind.call(&here, "a")).await;
            let next = tokio::spawn(kind.call(&here, "a").acquire(Wait::Forever));
            sleep(SETTLE).await;
            let fair = tokio::spawn(here.lock("a").fair().into_future());
            sleep(ms(150)).await;
            let later = tokio::spawn(there.lock("a").fair().into_future());
            sleep(SETTLE).await;
            drop(held);
            drop(timeout(SETTLE, next).await.unwrap());
            drop(timeout(SETTLE, fair).await.unwrap());
            drop(timeout(SETTLE, later).await.unwrap().unwrap().unwrap());
        });
    }
}

#[test]
fn s19_a_fair_request_that_is_not_polled_loses_its_place() {
    for is_same_process in [true, false] {
        play(1, async move |world| {
            let held = hold_plain(world).await;
            let here = connect(world).await;
            let mut silent = here.lock("a").fair().into_future();
            timeout(SETTLE, &mut silent).await.unwrap_err();
            let process = if is_same_process {
                here
            } else {
                connect(world).await
            };
            let waiter = tokio::spawn(process.lock("a").fair().into_future());
            sleep(SETTLE).await;
            drop(held);
            let released = now();
            let _held = waiter.await.unwrap().unwrap();
            // A poll, and then the time in which a process that is 300 ms away can react.
            assert!(now() - released <= ms(1_400) + 3 * ROUND_TRIP);
        });
    }
}

#[test]
fn p3_a_guard_that_outlives_its_lease_holds_no_fair_request_up() {
    play(1, async |world| {
        let redlock = connect(world).await;
        let began = now();
        let _expired = redlock.lock("a").fair().ttl(ms(2_500)).await.unwrap();
        let _next = redlock.lock("a").fair().await.unwrap();
        assert!(now() - began <= ms(2_550) + 5 * ROUND_TRIP);
    });
}

/// The last waiter polls first, and so is the one that finds the silent ones.
#[test]
fn p3_waiters_that_are_not_polled_disturb_the_order_of_no_others() {
    for count in [1, 2, 64] {
        play(1, async move |world| {
            let held = hold_plain(world).await;
            let processes = join_all((0..count + 3).map(|_| connect(world))).await;
            let mut silent = Vec::new();
            for process in &processes[..count] {
                let mut request = process.lock("a").fair().into_future();
                timeout(ROUND_TRIP, &mut request).await.unwrap_err();
                silent.push(request);
            }
            let ledger = Ledger::new();
            let mut waiters = JoinSet::new();
            for (number, process) in processes[count..].iter().enumerate() {
                sleep(ms(700)).await;
                waiters.spawn(ledger.clone().request(
                    number,
                    process.lock("a"),
                    Style::Guard,
                    ms(0),
                ));
            }
            sleep(ms(900)).await;
            drop(held);
            timeout(ms(1_500) + SETTLE, waiters.join_all())
                .await
                .unwrap();
            assert_eq!(ledger.overtakings(), [""; 0]);
        });
    }
}

/// None of these requests waits long enough to see for itself that the first process does not react.
#[test]
fn p3_short_fair_requests_get_a_lock_that_the_first_process_does_not_take() {
    let shorts: [fn(Request) -> Request; 2] = [
        |request| request.wait(ms(20)),
        |request| request.retry(Retry::default().attempts(1)),
    ];
    for (masters, short) in [1, 5]
        .into_iter()
        .flat_map(|count| shorts.map(|short| (count, short)))
    {
        play(masters, async move |world| {
            let holder = connect(world).await;
            let _expired = holder.lock("a").fair().ttl(ms(500)).await.unwrap();
            sleep(ms(600)).await;
            let began = now();
            while short(connect(world).await.lock("a").fair()).await.is_err() {
                assert!(now() - began <= ms(400) + SETTLE);
                sleep(ms(100)).await;
            }
        });
    }
}

#[test]
fn p3_a_wait_below_the_round_trip_gets_a_free_lock_and_overtakes_nobody() {
    play(1, async |world| {
        let (here, there) = (connect(world).await, connect(world).await);
        delay_newest(world, ms(10));
        drop(there.lock("a").fair().wait(ms(1)).await.unwrap());
        let ledger = Ledger::new();
        let request = |process, redlock: &Redlock, style| {
            ledger
                .clone()
                .request(process, redlock.lock("a"), style, ms(0))
        };
        let mut burst: JoinSet<_> = (0..200).map(|_| request(0, &here, Style::Guard)).collect();
        while !burst.is_empty() {
            request(1, &there, Style::ShortWait(ms(1))).await;
            while let Some(ended) = burst.try_join_next() {
                ended.unwrap();
            }
        }
        assert_eq!(ledger.overtakings(), [""; 0]);
    });
}
