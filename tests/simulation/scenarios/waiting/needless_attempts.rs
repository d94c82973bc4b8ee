//! A waiter makes no attempts while the lock stays busy, also if masters slow down (P3).

use redquorum::{LockError, Redlock, Wait};
use redquorum_test_support::kind::Kind::{Resume, Shared};
use tokio::time::sleep;

use super::{SETTLE, connect, delay_newest, hold, hold_plain, play};
use crate::engine::clock::{ms, now};
use crate::engine::harness::{LATENCY, START, Simulation, first_result, healthy, setting};
use crate::engine::sickness::{ITS_CHANNEL, LEFTOVER};
use crate::workload::setting::Setting;

/// A wait begins and ends with an attempt.
fn assert_was_idle(error: &LockError) {
    let is_idle = matches!(error, LockError::WaitedTooLong { attempts: 2, .. });
    assert!(is_idle, "{error}");
}

#[test]
fn p3_a_waiter_is_idle_however_the_holder_came_by_the_lock() {
    play(1, async |world| {
        let holder = connect(world).await;
        let _lock = hold(Resume.call(&holder, "resumed")).await;
        let _share = hold(Shared.call(&holder, "read")).await;
        let permit = holder.lock("resumed").one_of(1).await.unwrap();
        let ticket = permit.detach(ms(10_000)).await.unwrap();
        let _permit = holder.resume(&ticket).await.unwrap();
        let other = holder.lock("other").await.unwrap();
        world.masters[0].plant("leftover", other.token());
        for resource in ["resumed", "{resumed}:permit:0", "read", "leftover"] {
            let request = connect(world).await.lock(resource).wait(ms(300));
            assert_was_idle(&request.await.unwrap_err());
        }
    });
}

/// The masters that lack the key call the waiter, but are no quorum.
#[test]
fn p3_a_waiter_rarely_tries_behind_a_holder_that_wakes_nobody_and_has_only_a_quorum() {
    for masters in [3, 5] {
        for first in 0..masters {
            play(masters, async move |world| {
                for master in world
                    .masters
                    .iter()
                    .cycle()
                    .skip(first)
                    .take(masters / 2 + 1)
                {
                    master.plant("a", "theirs");
                }
                let lock = async || connect(world).await.lock("a").wait(ms(5_000));
                let errors = [
                    lock().await.await.unwrap_err(),
                    lock().await.fair().await.unwrap_err(),
                    lock().await.shared().await.unwrap_err(),
                ];
                for error in errors {
                    let is_rare = matches!(
                        error,
                        LockError::WaitedTooLong {
                            attempts: ..=20,
                            ..
                        }
                    );
                    assert!(is_rare, "{masters} masters, from m{first}: {error:?}");
                }
            });
        }
    }
}

/// In the queue of the master that lacks the key, each waiter's join would wake the other.
#[test]
fn p3_waiters_behind_such_a_holder_do_not_keep_waking_each_other() {
    for free in 0..3 {
        play(3, async move |world| {
            for master in world.masters.iter().filter(|master| master.index != free) {
                master.plant("a", "theirs");
            }
            let lock = async || connect(world).await.lock("a").wait(ms(5_000));
            let (one, other) = (lock().await.fair(), lock().await.fair());
            let fair = tokio::join!(one.into_future(), other.into_future());
            let (one, other) = (lock().await.shared(), lock().await.shared());
            let shared = tokio::join!(one.into_future(), other.into_future());
            let errors = [fair.0.err(), fair.1.err(), shared.0.err(), shared.1.err()];
            for error in errors.map(Option::unwrap) {
                let is_rare = matches!(
                    error,
                    LockError::WaitedTooLong {
                        attempts: ..=20,
                        ..
                    }
                );
                assert!(is_rare, "m{free} is free: {error:?}");
            }
        });
    }
}

/// One master keeps calling the lock free. The check of P3 counts the commands for `r0`.
#[test]
fn p3_waiters_keep_to_the_limit_on_commands_behind_a_holder_that_lacks_one_master() {
    enum Request {
        Fair,
        Reader,
        Plain,
    }
    use Request::*;
    let cases = [(3, 0, 4), (5, 3, 2), (5, 4, 6)];
    for (masters, first, clients) in cases {
        for token in ["theirs", LEFTOVER] {
            for mix in [&[Fair][..], &[Reader], &[Fair, Reader, Plain]] {
                let mut sim = Simulation::new(Setting {
                    clients,
                    latency: (ms(1), ms(2)),
                    ..setting(masters)
                });
                let its_masters = sim.world.masters.iter().cycle().skip(first);
                for master in its_masters.take(masters / 2 + 1) {
                    master.subscribe_for_good(ITS_CHANNEL);
                    master.plant("r0", token);
                }
                let waiters = Vec::from_iter((0..clients).map(|client| {
                    sim.start(client, async move |redlock| {
                        sleep(ms(37) * client as u32).await;
                        let request = redlock.lock("r0").wait(Wait::Forever);
                        match mix[client % mix.len()] {
                            Fair => drop(request.fair().await),
                            Reader => drop(request.shared().await),
                            Plain => drop(request.await),
                        }
                    })
                }));
                sim.run_until(5_000);
                assert!(waiters.iter().all(|waiter| waiter.is_empty()));
            }
        }
    }
}

#[test]
fn p3_a_late_reply_to_a_join_causes_no_attempts() {
    for masters in [1, 3] {
        play(masters, async |world| {
            let _held = hold_plain(world).await;
            let request = connect(world).await.lock("a").wait(ms(4_000));
            let waiter = tokio::spawn(request.into_future());
            sleep(SETTLE).await;
            delay_newest(world, ms(50));
            assert_was_idle(&waiter.await.unwrap().unwrap_err());
        });
    }
}

#[test]
fn p3_a_waiter_adds_no_attempts_to_the_load_of_masters_that_slow_down() {
    for delay in [30, 50, 150].map(ms) {
        let task = async move |redlock: Redlock, task| {
            sleep(ms(100) * task as u32).await;
            match redlock.lock("a").wait(ms(8_000)).await {
                Err(LockError::WaitedTooLong { attempts, .. }) => return Some(attempts),
                held => std::mem::forget(held.unwrap()),
            }
            None
        };
        // This seed has two clients. The last attempt, and the read of the holder, follow the wait.
        let counted = first_result(healthy(1, LATENCY), 2, ms(10_000), task, |world| {
            for master in (0..world.masters.len()).filter(|_| now() >= START + ms(500)) {
                world.delay(1, master, delay);
            }
        });
        assert_eq!(counted, Some(2), "the first and the last, at {delay:?}");
    }
}
