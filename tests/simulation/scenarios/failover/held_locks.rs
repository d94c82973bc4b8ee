//! A holder keeps its lock through a failover, also if the new primary has a stale key (P1, S24).

use std::pin::pin;

use futures::FutureExt;
use tokio::sync::oneshot::Receiver;
use tokio::time::sleep;

use super::run_first;
use crate::engine::clock::{ms, now};
use crate::engine::harness::{BEGIN, Simulation, find_failover, set_delays, with_two_sets};
use crate::engine::network::{Health, Set};
use crate::scenarios::run_until_true;
use crate::workload::failover_plan::{Kind, Plan, Route};
use crate::workload::setting::Setting;

/// Its clients are still connected when it drops the keys that the new primary lacks.
#[test]
fn p1_a_demoted_primary_syncs_at_once() {
    run_first(4, |plan| {
        let last = plan.last();
        let syncs_at_once = last.resynced < last.demoted + ms(100);
        last.kind == Kind::Forced && syncs_at_once && !last.disconnects && !plan.needs_replica
    });
}

pub(crate) const STALE: &str = "0123456789ab0123456789ab81238567890123456789";

/// The holder's section outlasts each lease of the old primary.
const SECTION: u64 = 16_000;

/// The primary `m0` and its replica `m1`, behind an endpoint.
pub(crate) fn endpoint(needs_replica: bool) -> Simulation {
    let is_wanted =
        |plan: &Plan| plan.route == Route::Endpoint && plan.needs_replica == needs_replica;
    let sim = Simulation::new(Setting {
        latency: (ms(1), ms(1)),
        has_two_sets: true,
        old: false,
        ..find_failover(is_wanted)
    });
    sim.world.masters[0].set_replicas(2);
    sim.world.masters[1].demote();
    sim
}

/// The client holds `r0`. The receiver tells whether the lock was kept.
fn hold(sim: &mut Simulation, client: usize, is_shared: bool) -> Receiver<bool> {
    sim.start(client, async move |redlock| {
        let request = redlock.lock("r0");
        let section = |_| sleep(ms(SECTION));
        if is_shared {
            request.shared().hold(section).await.is_ok()
        } else {
            request.hold(section).await.is_ok()
        }
    })
}

/// At this time `m1` is promoted without any lock, and the endpoint leads there.
pub(crate) fn promote_after(sim: &mut Simulation, millis: u64) {
    sim.run_until(millis);
    let world = &sim.world;
    world.masters[1].promote(world, &world.masters[0], BEGIN - ms(100));
    for client in 0..world.setting.clients {
        world.network().set_endpoint(client, &[1]);
    }
}

/// One client [holds](hold) `r0` while `m1` is [promoted](promote_after).
pub(crate) fn promotion(is_shared: bool, needs_replica: bool) -> (Simulation, Receiver<bool>) {
    let mut sim = endpoint(needs_replica);
    let is_kept = hold(&mut sim, 0, is_shared);
    promote_after(&mut sim, 1_000);
    (sim, is_kept)
}

/// The old primary closes the connections of these sets.
pub(crate) fn disconnect(sim: &Simulation, sets: &[Set]) {
    let old = &sim.world.masters[0];
    for connection in old.connections() {
        let set = sim.world.network().set_of(connection);
        if sets.contains(&set) {
            old.reset(&sim.world, connection);
        }
    }
}

#[track_caller]
pub(crate) fn assert_kept(sim: &mut Simulation, mut is_kept: Receiver<bool>) {
    sim.run_until(SECTION + 1_000);
    assert_eq!(is_kept.try_recv(), Ok(true));
}

/// One set of a client's connections finds the new primary, and then the other finds the old one.
#[test]
fn p1_an_endpoint_leads_to_both_primaries() {
    let (mut sim, is_kept) = promotion(false, false);
    disconnect(&sim, &[Set::Caller]);
    sim.run_until(1_200);
    sim.world.network().set_endpoint(0, &[0]);
    disconnect(&sim, &[Set::Library]);
    sim.run_until(2_000);
    let found_new = sim.lines(&["to m1", "(Caller): INFO"])[0];
    let greeted_old = sim.lines(&["to m0", "(Library): HELLO"]);
    assert!(greeted_old.last() > Some(&found_new));
    let used_old = sim.lines(&["to m0", " r0 "]);
    assert!(used_old.last() < Some(&found_new), "it went back");
    sim.world.network().set_endpoint(0, &[1]);
    sim.world.masters[0].demote();
    disconnect(&sim, &[Set::Library]);
    assert_kept(&mut sim, is_kept);
}

/// The new primary refuses a reclaim because of a stale key, and counts as silent by then.
#[test]
fn s24_a_stale_key_on_a_silent_primary_ends_no_lock() {
    let (mut sim, is_kept) = promotion(false, false);
    sim.world.masters[1].plant("r0", STALE);
    disconnect(&sim, &[Set::Caller, Set::Library]);
    run_until_true(&mut sim, 1_000..1_200, |sim| {
        !sim.lines(&["to m1", "SET r0"]).is_empty()
    });
    sim.world.delay(0, 1, ms(80));
    sim.run_until(1_500);
    sim.world.delay(0, 1, ms(0));
    assert_kept(&mut sim, is_kept);
    let refused = sim.lines(&["to m1", "SET r0", "$-1"]);
    let read = sim.lines(&["to m1", "EVAL", STALE]);
    assert!(refused[1] < read[0], "the first refusal removes nothing");
}

/// With some lags, one reader replaces the stale key between the other's refusal and its read.
#[test]
fn s24_a_reader_keeps_its_lock_if_another_reader_removes_the_stale_key() {
    for lag in 0..8 {
        let mut sim = endpoint(false);
        let readers = [0, 1].map(|client| hold(&mut sim, client, true));
        promote_after(&mut sim, 1_000);
        sim.world.masters[1].plant("r0", STALE);
        disconnect(&sim, &[Set::Caller, Set::Library]);
        run_until_true(&mut sim, 1_000..1_200, |sim| {
            !sim.lines(&["c1 to m1", " r0 ", "WRONGTYPE"]).is_empty()
        });
        sim.world.delay(1, 1, ms(2 * lag));
        for is_kept in readers {
            assert_kept(&mut sim, is_kept);
        }
    }
}

/// The caller is polled late, and sees its refusal only after the monitor has put the key back.
#[test]
fn s24_an_extension_keeps_the_lock_if_another_one_removes_the_stale_key() {
    for start in (0..60).step_by(4) {
        let mut sim = endpoint(false);
        let mut extended = sim.start(0, async move |redlock| {
            let guard = redlock.lock("r0").auto_extend().await.unwrap();
            sleep(BEGIN + ms(1_000 + start) - now()).await;
            let mut extension = pin!(guard.extend(ms(10_000)));
            assert!(extension.as_mut().now_or_never().is_none());
            sleep(ms(40)).await;
            let extended = extension.await;
            (guard.is_valid(), extended)
        });
        promote_after(&mut sim, 1_000);
        sim.world.masters[1].plant("r0", STALE);
        disconnect(&sim, &[Set::Caller, Set::Library]);
        sim.run_until(3_000);
        let (is_valid, extended) = extended.try_recv().unwrap();
        assert!(is_valid, "{start}: {extended:?}");
    }
}

/// The holder removes the key from the prompt master, and the repeated round fails on the others.
#[test]
fn s24_stale_keys_on_a_silent_majority_end_no_lock() {
    for is_shared in [false, true] {
        let mut sim = with_two_sets(3);
        let is_kept = hold(&mut sim, 0, is_shared);
        sim.run_until(1_000);
        sim.world.restart_all();
        for master in &sim.world.masters {
            master.plant("r0", STALE);
        }
        let before = sim.lines(&["to m2", " r0 "]).len();
        run_until_true(&mut sim, 1_000..1_200, |sim| {
            sim.lines(&["to m2", " r0 "]).len() > before
        });
        set_delays(&sim.world, [0, 80, 80]);
        sim.run_until(1_500);
        set_delays(&sim.world, [0; 3]);
        assert_kept(&mut sim, is_kept);
    }
}

#[test]
fn s24_a_proven_loss_does_not_wait_for_a_restarted_master_that_hangs() {
    let mut sim = with_two_sets(3);
    // A read lock learns of a deletion only in a round, here the repair of `m2`.
    let mut is_kept = hold(&mut sim, 0, true);
    sim.run_until(1_000);
    sim.world.masters[0].run("DEL r0");
    sim.world.masters[1].run("DEL r0");
    sim.world.restart(2..3);
    sim.world.masters[2].plant("r0", STALE);
    run_until_true(&mut sim, 1_000..1_050, |sim| {
        !sim.lines(&["to m2", " r0 ", "WRONGTYPE"]).is_empty()
    });
    sim.world.set_health(2, Health::Stalled);
    sim.run_until(1_200);
    assert_eq!(is_kept.try_recv(), Ok(false));
}
