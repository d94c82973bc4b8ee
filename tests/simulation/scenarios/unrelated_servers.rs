//! One address leads to two servers that know nothing of each other (S14).

use std::cell::Cell;
use std::rc::Rc;

use redquorum::Redlock;
use redquorum_test_support::assert_contains;
use tokio::time::sleep;

use crate::engine::clock::ms;
use crate::engine::harness::{Simulation, dials, group};
use crate::engine::master::Kept;
use crate::engine::server::Next;
use crate::workload::failover_plan::Route;

/// What has become of a client's latest request.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Latest {
    #[default]
    Granted,
    Delayed,
    Refused,
}

/// Two servers without replicas, and a client of the first that keeps asking for a lock.
fn two_servers() -> (Simulation, Rc<Cell<Latest>>) {
    let mut sim = group(Route::Endpoint);
    for master in &sim.world.masters[..2] {
        master.kill(&sim.world, false);
        master.go_on(&sim.world, Next::Restarted, Kept::Nothing);
        master.set_replicas(0);
        master.server().options.followed = false;
    }
    let latest = Rc::<Cell<Latest>>::default();
    let seen = latest.clone();
    sim.run_until(20_000);
    sim.start(0, async move |redlock: &Redlock| {
        loop {
            seen.set(match redlock.lock("a").try_once().await {
                Ok(_) => Latest::Granted,
                Err(error) if error.is_permanent() => {
                    assert_contains!(error, "several unrelated servers", "`identity`");
                    Latest::Refused
                }
                Err(_) => Latest::Delayed,
            });
            sleep(ms(50)).await;
        }
    });
    sim.run_until(21_000);
    assert_eq!(latest.get(), Latest::Granted);
    (sim, latest)
}

/// Runs through this period, in which no request may have this outcome.
#[track_caller]
fn assert_never(sim: &mut Simulation, latest: &Cell<Latest>, never: Latest, period: [u64; 2]) {
    for time in (period[0]..=period[1]).step_by(50) {
        sim.run_until(time);
        assert_ne!(latest.get(), never, "at {time} ms");
    }
}

/// One of the client's two connections is made anew, and reaches the second server.
fn lead_one_connection_away(sim: &mut Simulation, which: usize) {
    sim.world.network().set_endpoint(0, &[1]);
    let first = &sim.world.masters[0];
    first.reset(&sim.world, first.connections()[which]);
    sim.run_until(21_200);
}

#[test]
fn s14_a_client_gets_no_lock_for_as_long_as_its_address_leads_to_both() {
    for which in [0, 1] {
        let (mut sim, latest) = two_servers();
        lead_one_connection_away(&mut sim, which);
        sim.world.network().set_endpoint(0, &[0, 1]);
        assert_never(&mut sim, &latest, Latest::Granted, [21_200, 120_000]);
        assert_eq!(latest.get(), Latest::Refused);

        sim.world.network().set_endpoint(0, &[0]);
        sim.run_until(160_000);
        assert_eq!(latest.get(), Latest::Granted);
        dials(&sim);
        sim.run_until(200_000);
        assert_eq!(dials(&sim), 0);
    }
}

#[test]
fn a_move_to_another_server_costs_a_quarantine_and_is_not_refused() {
    for which in [0, 1] {
        let (mut sim, latest) = two_servers();
        lead_one_connection_away(&mut sim, which);
        assert_never(&mut sim, &latest, Latest::Granted, [21_200, 31_000]);
        assert_never(&mut sim, &latest, Latest::Refused, [31_000, 33_000]);
        assert_eq!(latest.get(), Latest::Granted);
        assert!(sim.world.masters[0].connections().is_empty());
    }
}
