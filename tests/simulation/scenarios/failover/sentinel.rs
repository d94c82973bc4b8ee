//! Redialling sentinels that refuse the login or are behind a silent proxy (P1, P5).

use std::future::pending;

use crate::engine::clock::ms;
use crate::engine::harness::{Simulation, dials, group};
use crate::engine::network::Flaw;
use crate::scenarios::connection::start_holder;
use crate::workload::failover_plan::Route;

#[test]
fn p1_a_silent_proxy_before_the_sentinels_costs_no_held_lock() {
    for ends in [9_000, 12_000, 13_500] {
        let mut sim = group(Route::Sentinel);
        let mut lost = start_holder(&mut sim);
        for time in 2_000..ends {
            sim.run_until(time);
            let sentinels = sim.world.masters[3..].iter();
            for connection in sentinels.flat_map(|sentinel| sentinel.connections()) {
                sim.world.network().spoil(connection, Flaw::DEAF);
            }
        }
        sim.run_until(18_000);
        assert!(lost.try_recv().is_err(), "until {ends} ms");
    }
}

/// The sentinels close their connections, and refuse all logins from 2 s until this time.
fn lock_out_of_sentinels(sim: &mut Simulation, until: u64) {
    let world = sim.world.clone();
    for (time, is_refused) in [(2_000, true), (until, false)] {
        sim.run_until(time);
        for sentinel in &world.masters[3..] {
            sentinel.server().refuses_logins = is_refused;
            world.reset_connections(sentinel.index);
        }
    }
}

/// The primary's confirmation runs out 6 s into the fault. The logins work again a little over a
/// tenth of the TTL before the lease ends, or earlier.
#[test]
fn p5_a_holder_keeps_dialling_sentinels_that_refuse_its_login() {
    for (ttl, ends) in [
        (10_000, 11_000),
        (10_000, 14_000),
        (10_000, 14_700),
        (10_000, 15_200),
        (25_000, 21_500),
    ] {
        let mut sim = group(Route::Sentinel);
        let mut held = Vec::from_iter((0..3).map(|client| {
            sim.start(client, async move |redlock| {
                let request = redlock.lock(client.to_string()).ttl(ms(ttl));
                request.hold(|_| pending::<()>()).await
            })
        }));
        lock_out_of_sentinels(&mut sim, ends);
        sim.run_until(26_000);
        for lost in &mut held {
            let lost = lost.try_recv();
            assert!(lost.is_err(), "TTL {ttl}, until {ends} ms: {lost:?}");
        }
    }
}

#[test]
fn p5_a_client_without_a_lock_backs_off_from_sentinels_that_refuse_its_login() {
    let mut sim = group(Route::Sentinel);
    sim.start(0, async |_| ());
    let sentinels = sim.world.masters.len() - 3;
    sim.run_until(2_000);
    dials(&sim);
    lock_out_of_sentinels(&mut sim, 62_000);
    // Nine dials until the pause has grown to 5 s, and at most three for the confirmation.
    assert!(dials(&sim) <= sentinels * (9 + 3 + 55 / 5));
}
