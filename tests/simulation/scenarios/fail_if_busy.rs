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
use crate::engine::network::Health;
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
