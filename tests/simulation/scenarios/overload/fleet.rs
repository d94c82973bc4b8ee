//! P5: when a fault ends, a fleet of clients recovers by itself, on servers that have one thread.
//! `make simulate-fleet` runs the large fleets, and prints their figures.

use std::time::Duration;

use redquorum::Wait;
use redquorum_test_support::kind::Kind;

use crate::engine::clock::{TICK, ms, now};
use crate::engine::harness::{self, with_nodes};
use crate::engine::master::Kept;
use crate::engine::server::Next;
use crate::engine::server::thread::Costs;
use crate::workload::failover_plan::{self, Plan, Route};
use crate::workload::fleet::{Fleet, SETTLED};
use crate::workload::setting::{DEFAULT_TTL, Setting};

/// The requests of a whole fleet in a second.
const RATE: u32 = 300;

/// How many clients hold a lock all the time.
const HOLDERS: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    /// All servers stop for 2 s.
    Stall,
    /// All connections are reset.
    Reset,
    Restart,
    Failover(Route, failover_plan::Kind),
    /// All clients start at once.
    Start,
    /// A primary at a fixed address no longer hears from a replica.
    LostReplica,
    /// The same, and the primary stops for 2 s.
    StallAndLostReplica,
    /// The primary stops for 2 s, long after the loss.
    StallAfterLostReplica,
}

const FAULTS: [Fault; 7] = [
    Fault::Stall,
    Fault::Reset,
    Fault::Restart,
    Fault::Failover(Route::Sentinel, failover_plan::Kind::Crash),
    Fault::Failover(Route::Sentinel, failover_plan::Kind::Coordinated),
    Fault::Failover(Route::Endpoint, failover_plan::Kind::Coordinated),
    Fault::Start,
];

/// Each client has two connections to each master.
fn setting(clients: usize, masters: usize) -> Setting {
    Setting {
        clients,
        has_two_sets: true,
        ..harness::setting(masters)
    }
}

fn costs(handshake: Duration) -> Costs {
    Costs {
        handshake,
        command: Duration::from_micros(5),
    }
}

struct Recovery {
    took: Duration,
    dials_per_connection: f64,
    losses: Vec<String>,
}

/// Asserts that the fleet is well within three times what its handshakes need, plus the quarantine
/// and 2 s.
fn recover(mut setting: Setting, holders: usize, handshake: Duration, fault: Fault) -> Recovery {
    let (clients, masters) = (setting.clients, setting.voters());
    let mut quarantine = Duration::ZERO;
    let mut fault_ends = SETTLED;
    if let Fault::Failover(route, kind) = fault {
        let (plan, found) = Plan::of_fleet(route, kind, clients, SETTLED);
        quarantine = plan.overlap() + DEFAULT_TTL;
        fault_ends = found;
        setting = with_nodes(plan, setting);
    } else if matches!(
        fault,
        Fault::LostReplica | Fault::StallAndLostReplica | Fault::StallAfterLostReplica
    ) {
        setting = behind_endpoint(setting);
    }
    let sentinels = setting.group.as_ref().map_or(0, |plan| plan.nodes() - 3);
    let connections = clients * (2 * masters + sentinels);
    let mut fleet = Fleet::start(setting, holders, RATE);
    if fault != Fault::Start {
        fleet.settle();
    }
    if fault == Fault::StallAfterLostReplica {
        lose_replica_for_good(&mut fleet);
    }
    fleet.set_costs(costs(handshake));
    let world = fleet.world.clone();
    match fault {
        Fault::Stall | Fault::StallAfterLostReplica => fleet.stall(ms(2_000)),
        Fault::Reset => (0..world.masters.len()).for_each(|master| world.reset_connections(master)),
        Fault::Restart => {
            world.kill(0);
            fleet.run_for(ms(1_000));
            world.masters[0].go_on(&world, Next::Restarted, Kept::Nothing);
            quarantine = DEFAULT_TTL;
        }
        Fault::Failover(..) => fleet.run_for(fault_ends - now()),
        Fault::Start => {}
        Fault::LostReplica => {
            world.masters[0].lose_touch_with_replica();
            // All clients notice it within this time.
            fleet.run_for(ms(7_000));
        }
        Fault::StallAndLostReplica => {
            world.masters[0].lose_touch_with_replica();
            fleet.stall(ms(2_000));
        }
    }
    let handshakes = handshake * 2 * clients as u32;
    print!("{clients} clients, {masters} masters, {handshake:?} for a handshake, {fault:?}: ");
    let took = fleet.assert_recovers_within(3 * handshakes + quarantine + ms(2_000));
    let dials_per_connection = fleet.dials() as f64 / connections as f64;
    if fault == Fault::StallAfterLostReplica {
        assert_checks_end(&mut fleet);
    }
    let losses = fleet.results.take().losses;
    println!(
        "well after {took:?}, {dials_per_connection:.2} dials for each connection, {} of {holders} locks lost",
        losses.len()
    );
    Recovery {
        took,
        dials_per_connection,
        losses,
    }
}

fn behind_endpoint(setting: Setting) -> Setting {
    let (crash, never) = (failover_plan::Kind::Crash, ms(3_600_000));
    let (plan, _) = Plan::of_fleet(Route::Endpoint, crash, setting.clients, never);
    with_nodes(plan, setting)
}

/// Returns when all clients have checked their address. Dials are counted from then on. The server
/// shows so many connections that no client repeats its check without a hang.
fn lose_replica_for_good(fleet: &mut Fleet) {
    fleet.world.masters[0].server().other_connections = 100_000;
    fleet.world.masters[0].server().other_channels = 100_000;
    fleet.world.masters[0].set_replicas(1);
    fleet.run_for(ms(12_000));
    fleet.world.network().accepted = 0;
}

/// Runs until there has been no dial for longer than the overlap, and returns when that time began.
fn assert_checks_end(fleet: &mut Fleet) -> Duration {
    let (began, period) = (now(), ms(20_000));
    for _ in 0..12 {
        let before = fleet.dials();
        fleet.run_for(period);
        if fleet.dials() == before {
            return now() - began - period;
        }
    }
    panic!("the clients keep dialling: {} dials", fleet.dials());
}

#[test]
fn p5_short_stalls_cost_no_dial_and_no_request() {
    for (clients, masters) in [(200, 1), (2, 5)] {
        let mut fleet = Fleet::start(setting(clients, masters), HOLDERS, RATE);
        fleet.wait = Wait::No;
        fleet.settle();
        fleet.set_costs(costs(ms(10)));
        for time in [60, 150, 300, 300] {
            fleet.stall(ms(time));
            fleet.run_for(ms(400));
        }
        assert_eq!(fleet.dials(), 0);
        let results = fleet.results.take();
        assert_eq!([results.errors, results.losses].concat(), [""; 0]);
    }
}

fn assert_keeps_its_locks(setting: Setting, holders: usize) {
    for fault in [Fault::Stall, Fault::Reset] {
        let recovery = recover(setting.clone(), holders, ms(10), fault);
        assert!(recovery.took <= ms(10_000));
        assert!(recovery.dials_per_connection <= 1.5);
        assert_eq!(recovery.losses, [""; 0]);
    }
}

#[test]
fn p5_a_fleet_keeps_its_locks_through_a_long_stall_or_a_reset() {
    assert_keeps_its_locks(setting(200, 1), HOLDERS);
}

#[test]
#[ignore = "needs an optimised build: make simulate-fleet"]
fn p5_a_fleet_keeps_its_locks_if_all_hold_one_on_five_masters_and_behind_sentinels() {
    assert_keeps_its_locks(setting(200, 1), 200);
    assert_keeps_its_locks(setting(200, 5), HOLDERS);
    let never = ms(3_600_000);
    let (plan, _) = Plan::of_fleet(Route::Sentinel, failover_plan::Kind::Crash, 200, never);
    assert_keeps_its_locks(with_nodes(plan, setting(200, 1)), HOLDERS);
}

/// Restarts the server of 200 holders just before their extensions are due.
fn losses_in_restart(ttl: Duration, outage: Duration, handshakes: Duration) -> Vec<String> {
    let clients = 200;
    let setting = Setting {
        ttls: vec![ttl],
        ..setting(clients, 1)
    };
    let mut fleet = Fleet::start(setting, clients, RATE);
    fleet.run_for(ttl * 2 / 3 - ms(100));
    fleet.set_costs(costs(handshakes / clients as u32));
    let world = fleet.world.clone();
    world.kill(0);
    fleet.run_for(outage);
    world.masters[0].go_on(&world, Next::Restarted, Kept::Nothing);
    fleet.run_for(ttl);
    fleet.results.take().losses
}

/// The rule of "Many clients" in `docs/operations.md`.
#[test]
#[ignore = "needs an optimised build: make simulate-fleet"]
fn p5_a_fleet_at_the_limit_of_the_manual_keeps_its_locks_in_a_restart() {
    for ttl in [DEFAULT_TTL, 2 * DEFAULT_TTL] {
        for outage in [Duration::ZERO, ttl / 10, ttl / 4, ttl / 2] {
            let handshakes = (ttl * 6 / 10 - outage) / 3;
            let losses = losses_in_restart(ttl, outage, handshakes);
            assert_eq!(losses, [""; 0], "TTL {ttl:?}, outage {outage:?}");
        }
    }
}

#[test]
fn p5_a_fleet_stays_well_if_its_primary_loses_a_replica() {
    let recovery = recover(setting(100, 1), HOLDERS, ms(20), Fault::LostReplica);
    assert_eq!(recovery.took, Duration::ZERO);
    // Each client has two connections, and has had time for its first check and one more.
    assert!(recovery.dials_per_connection <= 1.0);
    assert_eq!(recovery.losses, [""; 0]);
}

/// One handshake for each client takes the server 4 s.
#[test]
fn p5_the_address_checks_of_a_fleet_cost_no_held_lock() {
    for fault in [Fault::LostReplica, Fault::StallAndLostReplica] {
        let recovery = recover(setting(100, 1), HOLDERS, ms(40), fault);
        assert_eq!(recovery.losses, [""; 0]);
    }
}

/// Returns the most dials in any ten seconds, once each client has made its first check. The primary
/// has no replica left. With `is_lost_before`, the clients have never seen one.
fn most_rechecks(
    clients: usize,
    handshake: Duration,
    time: Duration,
    is_lost_before: bool,
) -> usize {
    let mut fleet = Fleet::start(behind_endpoint(setting(clients, 1)), HOLDERS, 10);
    if is_lost_before {
        // The primary gets its replicas at the first tick.
        fleet.run_for(TICK);
        fleet.world.masters[0].set_replicas(0);
    }
    fleet.settle();
    fleet.set_costs(costs(handshake));
    fleet.world.masters[0].set_replicas(0);
    fleet.run_for(ms(11_000));
    let mut most = 0;
    for _ in 0..time.as_secs() / 10 {
        let before = fleet.dials();
        fleet.run_for(ms(10_000));
        most = most.max(fleet.dials() - before);
    }
    let results = fleet.results.take();
    assert_eq!([results.errors, results.losses].concat(), [""; 0]);
    most
}

#[test]
fn p5_a_fleet_rechecks_its_address_at_most_20_times_a_second() {
    for is_lost_before in [false, true] {
        let most = most_rechecks(150, ms(20), ms(40_000), is_lost_before);
        assert!((1..=200).contains(&most), "{is_lost_before}: {most}");
    }
}

#[test]
#[ignore = "needs an optimised build: make simulate-fleet"]
fn p5_a_large_fleet_rechecks_its_address_at_most_20_times_a_second() {
    for (clients, is_lost_before) in [(64, false), (200, false), (1_000, false), (1_000, true)] {
        let most = most_rechecks(clients, ms(2), ms(200_000), is_lost_before);
        println!("{clients} clients: at most {most} dials in 10 s");
        assert!((1..=200).contains(&most));
    }
}

/// One handshake for each client takes the server 2 s.
#[test]
fn p5_the_address_checks_after_a_stall_end_by_themselves_and_cost_no_held_lock() {
    let recovery = recover(
        setting(50, 1),
        HOLDERS,
        ms(40),
        Fault::StallAfterLostReplica,
    );
    assert_eq!(recovery.losses, [""; 0]);
}

/// One handshake for each client takes the server 4 or 8 s. Such checks can't be spread widely
/// enough within the overlap, so each round of them causes the next hang until they are postponed.
#[test]
#[ignore = "needs an optimised build: make simulate-fleet"]
fn p5_the_address_checks_of_a_fleet_beyond_the_limit_end_too() {
    for handshake in [20, 40].map(ms) {
        let mut fleet = Fleet::start(behind_endpoint(setting(200, 1)), 0, RATE);
        fleet.settle();
        lose_replica_for_good(&mut fleet);
        fleet.set_costs(costs(handshake));
        fleet.stall(ms(2_000));
        let took = assert_checks_end(&mut fleet);
        let dials = fleet.dials();
        println!("200 clients, {handshake:?} for a handshake: {dials} dials within {took:?}");
    }
}

#[test]
fn p5_a_fleet_of_waiters_dials_only_in_a_long_stall() {
    let clients = 100;
    let mut fleet = Fleet::start(setting(clients, 1), HOLDERS, 10);
    fleet.run_for(ms(500));
    fleet.start_waiters(HOLDERS);
    fleet.settle();
    fleet.set_costs(costs(ms(20)));
    for _ in 0..3 {
        fleet.stall(ms(300));
        fleet.run_for(ms(400));
    }
    assert_eq!(fleet.dials(), 0);
    fleet.stall(ms(2_000));
    let took = fleet.assert_recovers_within(ms(10_000));
    println!(
        "{clients} waiters: well after {took:?}, {} dials",
        fleet.dials()
    );
    assert!(fleet.dials() as f64 <= 1.5 * (2 * clients) as f64);
    assert_eq!(fleet.results.take().losses, [""; 0]);
}

/// All handshakes together take longer than a lease has left.
#[test]
fn p5_holders_reconnect_before_idle_connections() {
    let recovery = recover(setting(100, 1), HOLDERS, ms(40), Fault::Reset);
    assert_eq!(recovery.losses, [""; 0]);
}

#[test]
#[ignore = "needs an optimised build: make simulate-fleet"]
fn p5_a_large_fleet_recovers_from_each_fault_with_dials_in_proportion() {
    for fault in FAULTS {
        let [small, large] =
            [200, 2_000].map(|clients| recover(setting(clients, 1), HOLDERS, ms(2), fault));
        assert!(large.dials_per_connection <= small.dials_per_connection + 0.5);
    }
}

#[test]
#[ignore = "needs an optimised build: make simulate-fleet"]
fn p5_a_large_fleet_keeps_its_locks_while_it_checks_its_address() {
    // After a stall, safety allows no time to spread the checks out. So they stall the server again.
    for (fault, most_dials) in [(Fault::LostReplica, 1.0), (Fault::StallAndLostReplica, 2.0)] {
        for clients in [200, 2_000] {
            let recovery = recover(setting(clients, 1), HOLDERS, ms(2), fault);
            assert!(recovery.dials_per_connection <= most_dials);
            assert_eq!(recovery.losses, [""; 0]);
        }
    }
}

/// The servers can serve 100 locks a second. They are offered 200 for this long, and then 50.
fn overload(fleet: &mut Fleet, time: Duration) {
    fleet.settle();
    fleet.set_costs(Costs {
        handshake: ms(2),
        command: ms(5),
    });
    fleet.rate = 200;
    fleet.run_for(time);
    fleet.rate = 50;
}

fn assert_recovers_from_overload(clients: usize, masters: usize, kind: Kind, wait: Wait) {
    let mut fleet = Fleet::start(setting(clients, masters), 2, 50);
    fleet.kind = kind;
    fleet.wait = wait;
    overload(&mut fleet, ms(5_000));
    print!("{clients} clients, {masters} masters, {kind:?}, {wait:?}: ");
    let took = fleet.assert_recovers_within(ms(30_000));
    let results = fleet.results.take();
    println!(
        "well after {took:?}, {} dials, {} failed requests",
        fleet.dials(),
        results.errors.len()
    );
    assert_eq!(results.losses, [""; 0]);
}

#[test]
fn p5_waiting_requests_do_not_keep_a_server_overloaded() {
    assert_recovers_from_overload(20, 1, Kind::Plain, Wait::For(ms(15_000)));
}

#[test]
#[ignore = "needs an optimised build: make simulate-fleet"]
fn p5_an_overload_ends_for_other_fleets_too() {
    for (clients, masters, kind) in [
        (40, 1, Kind::Plain),
        (20, 5, Kind::Plain),
        (1, 1, Kind::Plain),
        (2, 1, Kind::Fenced),
    ] {
        assert_recovers_from_overload(clients, masters, kind, Wait::For(ms(15_000)));
    }
}

/// The requests that have piled up then all reach the end of their wait, where nothing delays them.
#[test]
#[ignore = "needs an optimised build: make simulate-fleet"]
fn p5_an_overload_that_outlasts_the_waits_ends_too() {
    let mut fleet = Fleet::start(setting(20, 1), 0, 50);
    overload(&mut fleet, ms(40_000));
    let took = fleet.assert_recovers_within(ms(30_000));
    println!("20 clients, an overload of 40 s: well after {took:?}");
}

#[test]
fn p5_an_overload_of_single_attempts_costs_no_held_lock() {
    for (clients, masters) in [(20, 1), (2, 5)] {
        assert_recovers_from_overload(clients, masters, Kind::Plain, Wait::No);
    }
}
