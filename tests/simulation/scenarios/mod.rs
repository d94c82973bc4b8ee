//! The tests, by feature. `random_seeds.rs` has the campaigns, and `planted_faults.rs` shows that the
//! checks find bugs. The others script cases that few seeds reach.

mod acquire;
mod by_name;
mod cancellation;
mod connect;
mod connection;
mod eviction;
mod extension;
mod fail_if_busy;
mod failover;
mod fencing;
mod holding;
mod host_faults;
mod listing;
mod loss;
mod max_pause;
mod once;
mod one_server;
mod outage;
mod overload;
mod parity;
mod permits;
mod planted_faults;
mod quarantine;
mod random_seeds;
mod release;
mod release_order;
mod runtimes;
mod several;
mod shared;
mod streak;
mod tickets;
mod ties;
mod unrelated_servers;
mod waiting;

use std::ops::Range;

use crate::engine::harness::{LATENCY, Simulation, healthy};
use crate::engine::master::Master;
use crate::engine::world::World;
use crate::workload::setting::Setting;

/// The first [`healthy`] setting with two clients and so many masters.
fn two_clients(masters: usize) -> Setting {
    let mut settings = (1..).step_by(4).map(|seed| healthy(seed, LATENCY));
    settings.find(|each| each.masters == masters).unwrap()
}

/// Runs until the first of these times at which the condition holds, and returns that time.
#[track_caller]
fn run_until_true(
    sim: &mut Simulation,
    millis: Range<u64>,
    condition: impl Fn(&Simulation) -> bool,
) -> u64 {
    for time in millis.clone() {
        sim.run_until(time);
        if condition(sim) {
            return time;
        }
    }
    panic!("the condition never held in {millis:?} ms");
}

fn connections_of(world: &World, master: &Master, client: usize) -> Vec<usize> {
    let mut connections = master.connections();
    connections.retain(|id| world.network().client_of(*id) == client);
    connections
}
