//! A request with `fail_if_busy` outlasts a restart, and never waits for a holder.

use std::time::Duration;

use futures::future::join_all;
use redquorum::{LockError, Wait};
use redquorum_test_support::kind::Kind;
use tokio::sync::oneshot::Receiver;
use tokio::time::sleep;

use crate::engine::clock::{ms, now};
use crate::engine::harness::Simulation;
use crate::engine::master::Kept;
use crate::engine::network::{Flaw, Health};
use crate::engine::server::Next;

fn waiting_kinds() -> impl Iterator<Item = Kind> {
    Kind::all_but(&[Kind::Resume, Kind::Election, Kind::Blocking])
}

/// Each try gets a part of what it wants, and releases that just before it reads its keys.
#[test]
fn p4_a_lock_that_is_partly_free_is_busy_soon_after_a_stall() {
    for masters in [1, 3] {
        for kind in waiting_kinds() {
            let mut sim = Simulation::of(masters);
            let size = if kind == Kind::SomeOf { 2 } else { 1 };
            let _held = sim.start(0, async move |redlock| {
                let name = if kind == Kind::LockAll {
                    "a:other0"
                } else {
                    "a"
                };
                let call = kind.rival().call(redlock, name).size(size);
                call.acquire(Wait::No).await.unwrap()
            });
            let mut answer = sim.start(1, async move |redlock| {
                sleep(ms(200)).await;
                let mut call = kind.call(redlock, "a").size(size);
                call.fail_if_busy = true;
                call.acquire(Wait::Forever).await.map(drop)
            });
            sim.run_until(100);
            if masters > 1 {
                sim.world.masters[0].run(&format!("DEL {}", kind.key("a")));
            }
            sim.world.set_health_of_all(Health::Stalled);
            sim.run_until(1_600);
            sim.world.set_health_of_all(Health::Up);
            sim.run_until(2_200);
            let answer = answer.try_recv();
            let is_busy = matches!(&answer, Ok(Err(error)) if error.is_busy());
            assert!(is_busy, "{kind:?} on {masters}: {answer:?}");
        }
    }
}

/// Starts a request, and runs until its client is connected.
fn ask_after_100_ms(sim: &mut Simulation, kind: Kind) -> Receiver<Result<(), LockError>> {
    let answer = sim.start(0, async move |redlock| {
        sleep(ms(100)).await;
        let mut call = kind.call(redlock, "a").size(1);
        call.fail_if_busy = true;
        call.acquire(Wait::Forever).await.map(drop)
    });
    sim.run_until(0);
    answer
}

/// Asks for a lock whose key is on one of three masters for 4 s, after this fault of another master.
fn ask_beside_a_single_key(kind: Kind, fault: fn(&mut Simulation)) -> Result<(), LockError> {
    let mut sim = Simulation::of(3);
    let mut answer = ask_after_100_ms(&mut sim, kind);
    sim.world.masters[0].run(&format!("SET {} rival PX 4000", kind.key("a")));
    fault(&mut sim);
    sim.run_until(6_000);
    answer.try_recv().unwrap()
}

/// The stalled master may have the request's key. If the rival gave way to that key too, nobody
/// would do the work.
#[test]
fn p4_after_an_unanswered_attempt_a_request_does_not_give_way_to_a_single_key() {
    for kind in waiting_kinds() {
        let answer = ask_beside_a_single_key(kind, |sim| sim.world.set_health(1, Health::Stalled));
        assert!(answer.is_ok(), "{kind:?}: {answer:?}");
    }
}

/// Each rival may be in the same position, with its key on a master that it can't reach.
#[test]
fn p4_after_an_outage_refusals_by_different_keys_show_no_holder() {
    let layouts: [(usize, &[usize]); 2] = [(3, &[0, 2]), (5, &[0, 2, 4])];
    for (kind, (masters, answering)) in
        waiting_kinds().flat_map(|kind| layouts.map(|layout| (kind, layout)))
    {
        let mut sim = Simulation::of(masters);
        let mut answer = ask_after_100_ms(&mut sim, kind);
        for &master in answering {
            let key = kind.key("a");
            sim.world.masters[master].run(&format!("SET {key} rival{master} PX 5000"));
        }
        sim.world.set_health_of_all(Health::Stalled);
        sim.run_until(1_600);
        sim.world.set_health_of(answering, Health::Up);
        sim.run_until(7_000);
        let answer = answer.try_recv().unwrap();
        assert!(answer.is_ok(), "{kind:?} on {masters}: {answer:?}");
    }
}

/// The key may be a holder's whose other master is down. Retries would hinder its repair.
#[test]
fn a_request_that_has_left_no_key_gives_way_to_a_single_key() {
    for kind in waiting_kinds() {
        let answer = ask_beside_a_single_key(kind, |sim| sim.world.kill(1));
        let is_busy = answer.as_ref().is_err_and(LockError::is_busy);
        assert!(is_busy, "{kind:?}: {answer:?}");
    }
}

/// How a client loses touch with a master.
#[derive(Clone, Copy, Debug)]
enum Break {
    /// Its packets arrive when the break is over.
    Stall,
    /// Its packets are lost.
    Cut,
    /// Its connections are reset, and new ones get no answer.
    Reset,
}

impl Break {
    fn begin(self, sim: &Simulation, client: usize, master: usize) {
        let world = &sim.world;
        if matches!(self, Self::Reset) {
            for connection in world.masters[master].connections() {
                if world.network().client_of(connection) == client {
                    world.network().abort(connection);
                }
            }
        }
        let flaw = match self {
            Self::Stall => Flaw::HELD,
            Self::Cut | Self::Reset => Flaw::DEAF,
        };
        world.network().set_path(client, master, flaw);
    }
}

/// Three clients ask at once, and each wins the masters that are nearest to it. Each loses touch
/// with those masters `after` so many milliseconds, for `lasts`. Returns how many get the lock.
fn tie(kind: Kind, masters: usize, fault: Break, after: u64, lasts: u64) -> usize {
    let mut sim = Simulation::of(masters);
    let answers = [0, 1, 2].map(|client| {
        sim.start(client, async move |redlock| {
            sleep(ms(100)).await;
            let mut call = kind.call(redlock, "a").auto_extend();
            call.fail_if_busy = true;
            call.acquire_or_skip(Wait::Forever).await
        })
    });
    sim.run_until(50);
    let nearest = || (0..masters).map(|master| (master % 3, master));
    for (winner, master) in nearest() {
        for client in 0..3 {
            let delay = if client == winner { 3 } else { 12 };
            sim.world.delay(client, master, ms(delay));
        }
    }
    sim.run_until(100 + after);
    nearest().for_each(|(client, master)| fault.begin(&sim, client, master));
    sim.run_until(100 + lasts);
    nearest().for_each(|(client, master)| sim.world.delay(client, master, ms(3)));
    sim.run_until(lasts + 12_000);
    let answers = answers.map(|mut answer| answer.try_recv().unwrap());
    answers.iter().flatten().flatten().count()
}

#[test]
fn p4_a_tie_has_a_winner_although_each_request_loses_touch_with_the_masters_that_it_has_won() {
    let mut failures = Vec::new();
    for kind in waiting_kinds().filter(|kind| *kind != Kind::Shared) {
        for fault in [Break::Stall, Break::Cut, Break::Reset] {
            // The break begins before the grant has arrived, or before the release is sent.
            for (masters, after, lasts) in [(3, 6, 1_500), (3, 15, 4_000), (5, 6, 300)] {
                let winners = tie(kind, masters, fault, after, lasts);
                if winners != 1 {
                    failures.push(format!("{kind:?} {fault:?} {masters} {after}: {winners}"));
                }
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

/// A client asks for a held lock, after it has used its path to one of three masters with this flaw
/// for `known_for` milliseconds. A job is left out, because it also looks for its marker, which a
/// single master may have (S25).
fn assert_busy_within_50_ms(flaw: Flaw, known_for: u64) {
    for kind in waiting_kinds().filter(|kind| !kind.is_once()) {
        for master in 0..3 {
            let mut sim = Simulation::of(3);
            let _held = sim.start(1, async move |redlock| {
                kind.call(redlock, "a").occupy().await
            });
            let mut answer = sim.start(0, async move |redlock| {
                sleep(ms(100)).await;
                let until = now() + ms(known_for);
                while now() < until {
                    drop(redlock.lock("other").await);
                    sleep(ms(100)).await;
                }
                let mut call = kind.call(redlock, "a");
                call.fail_if_busy = true;
                let began = now();
                (call.acquire(Wait::Forever).await.err(), now() - began)
            });
            sim.run_until(90);
            sim.world.network().set_path(0, master, flaw);
            sim.run_until(known_for + 1_000);
            let (error, took) = answer.try_recv().unwrap();
            let is_busy = error.as_ref().is_some_and(LockError::is_busy);
            assert!(
                is_busy && took < ms(50),
                "{kind:?}, {master}: {error:?} after {took:?}"
            );
        }
    }
}

#[test]
fn a_holder_that_a_quorum_shows_is_reported_without_waiting_for_a_master_that_is_late() {
    assert_busy_within_50_ms(Flaw::HELD, 0);
    assert_busy_within_50_ms(Flaw::delayed(ms(200)), 0);
    assert_busy_within_50_ms(Flaw::HELD, 300);
}

#[test]
fn a_holder_that_a_quorum_shows_is_reported_without_waiting_for_a_master_that_is_always_slow() {
    assert_busy_within_50_ms(Flaw::delayed(ms(100)), 2_000);
}

/// Kills all masters, restarts them after `downtime`, and runs until all waits are over.
fn restart(sim: &mut Simulation, downtime: u64) {
    sim.run_until(0);
    sim.world.kill_all();
    sim.run_until(downtime);
    for master in &sim.world.masters {
        master.go_on(&sim.world, Next::Restarted, Kept::Nothing);
    }
    sim.run_until(31_000);
}

#[test]
fn p2_the_default_wait_outlasts_a_restart_that_ends_within_it() {
    for (masters, downtime) in [(1, 6_000), (1, 14_800), (5, 9_000)] {
        let mut sim = Simulation::of(masters);
        let answers = [0, 1, 2].map(|client| {
            sim.start(client, async |redlock| {
                sleep(ms(10)).await;
                let requests = waiting_kinds().map(|kind| {
                    let mut call = kind.call(redlock, &format!("{kind:?}")).auto_extend();
                    call.fail_if_busy = true;
                    call.has_default_wait = true;
                    call.acquire_or_skip(Wait::No)
                });
                join_all(requests).await
            })
        });
        restart(&mut sim, downtime);
        let answers = answers.map(|mut answers| answers.try_recv().unwrap());
        for (index, kind) in waiting_kinds().enumerate() {
            let answers = answers.iter().map(|answers| &answers[index]);
            for error in answers.clone().filter_map(|answer| answer.as_ref().err()) {
                assert!(error.is_busy(), "{kind:?}, {downtime}: {error}");
            }
            let expected = if kind == Kind::Shared { 3 } else { 1 };
            assert_eq!(answers.flatten().flatten().count(), expected, "{kind:?}");
        }
    }
}

#[test]
fn p4_a_restart_lengthens_neither_an_explicit_wait_nor_that_of_other_requests() {
    const WAIT: Duration = ms(15_000);
    let mut sim = Simulation::of(1);
    let mut answers = sim.start(0, async |redlock| {
        sleep(ms(10)).await;
        let began = now();
        let requests = [
            redlock.lock("skipping").fail_if_busy(),
            redlock.lock("explicit").fail_if_busy().wait(WAIT),
            redlock.lock("waiting"),
        ];
        join_all(requests.map(async |request| (request.await.err(), now() - began))).await
    });
    restart(&mut sim, 6_000);
    let answers = answers.try_recv().unwrap();
    assert!(answers[0].0.is_none(), "{answers:?}");
    for (error, took) in &answers[1..] {
        assert!(
            matches!(error, Some(LockError::NoQuorum { .. })),
            "{error:?}"
        );
        assert!(*took <= WAIT);
    }
}
