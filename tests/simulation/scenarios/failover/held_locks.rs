//! A holder keeps its lock through a failover, also if the new primary has a stale key (P1, S24).

use tokio::sync::oneshot::Receiver;
use tokio::time::sleep;

use super::run_first;
use crate::engine::clock::{ms, now};
use crate::engine::harness::{Simulation, find_failover};
use crate::engine::network::Set;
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

/// A client holds `r0` on `m0`. After a second `m1` is promoted without that key, and the endpoint
/// leads there. The receiver tells whether the lock was kept.
pub(crate) fn promotion(is_shared: bool, needs_replica: bool) -> (Simulation, Receiver<bool>) {
    let is_wanted =
        |plan: &Plan| plan.route == Route::Endpoint && plan.needs_replica == needs_replica;
    let mut sim = Simulation::new(Setting {
        latency: (ms(1), ms(1)),
        has_two_sets: true,
        old: false,
        ..find_failover(is_wanted)
    });
    sim.world.masters[0].set_replicas(2);
    sim.world.masters[1].demote();
    let is_kept = sim.start(0, async move |redlock| {
        let request = redlock.lock("r0");
        let section = |_| sleep(ms(SECTION));
        if is_shared {
            request.shared().hold(section).await.is_ok()
        } else {
            request.hold(section).await.is_ok()
        }
    });
    sim.run_until(1_000);
    let world = &sim.world;
    world.masters[1].promote(world, &world.masters[0], now() - ms(1_100));
    world.network().set_endpoint(0, &[1]);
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
