//! Runs in which the only master fails over while its old primary goes on, under clients with
//! default settings.
//!
//! The master is a group of three servers, `m0` to `m2`. Clients find its primary at an endpoint
//! that moves, or by three sentinels, `m3` to `m5`. The seed fixes all times in advance ([`Plan`]),
//! so the checks know the truth without asking the library.
//!
//! These runs have the seeds from 1 000 000 on. Three clients hold and request every kind of lock
//! until the quarantine is over. After that, each client that can reach the primary must get a
//! lock. A client lists one sentinel or all three. There are five kinds of failover:
//!
//! - After `SENTINEL FAILOVER`, the old primary accepts writes until it is demoted, up to 11 s
//!   later. The sentinels name the new one within 3 s. An endpoint follows within 2 s, or leads to
//!   both.
//! - In a `FAILOVER` or a coordinated Sentinel failover, the old primary pauses for up to 0.3 s and
//!   becomes a replica. Sentinel closes its connections. The clocks' rates are at most 0.43 % off.
//! - After a crash, the old primary is replaced within 5 s.
//! - A frozen primary is replaced within 12 s, and resumes up to 12 s after the endpoint has moved.
//!   In half of these runs, the replica is silent or gone long before, and the primary has hung once
//!   or twice since then.
//! - In a partition, the old primary goes on for ever, with one sentinel and some clients. Other
//!   clients reach the new side, or both. At an endpoint, it has `min-replicas-to-write`.
//!
//! The new primary lacks up to 1 s of writes, and its clock is up to 2 s off. With
//! `min-replicas-to-write`, it refuses writes for up to 6.3 s. A fifth of the seeds have a planned
//! failover shortly before. In 40 %, one client is also paused, restarted or cut off.
//!
//! Not covered: such a master among several, an explicit TTL, `once`, runtimes that end, sentinels
//! that crash or refuse commands, and in random seeds an old primary that restarts. `parity.rs`
//! does not compare sentinels and replicas with real ones.

use std::rc::Rc;
use std::time::Duration;

use super::clock::now;
use super::network::{Flaw, Health};
use super::scheduler::Scheduler;
use super::world::World;
use crate::checks::leaks;
use crate::workload::failover_client;
use crate::workload::failover_plan::{
    ClientFault, ClientFaultKind, Failover, Kind, Plan, Relapse, Route, SENTINELS, SERVERS, Side,
};

/// The seeds from this one on are failovers.
pub(crate) const FIRST_SEED: u64 = 1_000_000;

/// After the end of the plan, each client that can reach the primary has this long to get a lock.
const RECOVERY: Duration = Duration::from_secs(5);

pub(crate) fn has_seed(seed: u64) -> bool {
    seed >= FIRST_SEED
}

/// The error is the first promise that is broken.
pub(crate) fn run(world: &Rc<World>) -> Result<(), String> {
    let mut scheduler = Scheduler::new(world);
    let plan = Plan::of_world(world);
    let expected = (0..plan.clients.len()).filter(|client| plan.can_recover(*client));
    let expected = expected.count();
    let ends = plan.ends();
    while now() < ends || world.served.get() < expected {
        if now() > ends + RECOVERY {
            let served = world.served.get();
            return Err(format!(
                "only {served} of {expected} clients got a lock after the quarantine"
            ));
        }
        apply(world, plan, &mut scheduler);
        scheduler.step()?;
    }
    leaks::check(world, &mut scheduler)
}

/// Does what is due at this tick.
pub(crate) fn apply(world: &Rc<World>, plan: &Plan, scheduler: &mut Scheduler) {
    if now().is_zero() {
        world.masters[0].set_replicas(SERVERS as u32 - 1);
        world.masters[1..SERVERS]
            .iter()
            .for_each(|replica| replica.demote());
    }
    if let Some(relapse) = &plan.relapse {
        advance_relapse(world, relapse);
    }
    for failover in &plan.failovers {
        advance(world, plan, failover);
    }
    for (index, client) in plan.clients.iter().enumerate() {
        if now() == client.starts {
            start(world, scheduler, index);
        }
    }
    if let Some(fault) = plan.client_fault
        && [fault.begins, fault.ends].contains(&now())
    {
        toggle(world, plan, scheduler, fault);
    }
}

fn advance_relapse(world: &World, relapse: &Relapse) {
    if now() == relapse.replica_leaves {
        world.tell(format_args!("--- a replica leaves m0"));
        match relapse.is_silent {
            true => world.masters[0].lose_touch_with_replica(),
            false => world.masters[0].set_replicas(SERVERS as u32 - 2),
        }
    }
    for hang in &relapse.hangs {
        for (time, health) in [(hang.start, Health::Stalled), (hang.end, Health::Up)] {
            if now() == time {
                world.tell(format_args!("--- m0 is {health:?}"));
                world.network().set_master(0, health);
            }
        }
    }
}

fn advance(world: &World, plan: &Plan, failover: &Failover) {
    let old = &world.masters[failover.old];
    let new = &world.masters[failover.new];
    let time = now();
    let is_due = |due, step: &str| {
        if due == time {
            let Failover { kind, old, new, .. } = failover;
            world.tell(format_args!("--- {kind:?}, m{old} to m{new}: {step}"));
        }
        due == time
    };
    if is_due(failover.begins, "it begins") {
        begin(world, plan, failover);
    }
    if is_due(failover.promoted, "the replica is promoted") {
        new.promote(world, old, failover.replicated);
    }
    if is_due(failover.abandoned, "the old primary has no replica") {
        old.set_replicas(0);
    }
    if is_due(failover.followed, "the new primary has a replica") {
        new.set_replicas(1);
    }
    if plan.route == Route::Endpoint && is_due(failover.routed, "the endpoint moves") {
        let both = [failover.new, failover.old];
        route(
            world,
            plan,
            failover,
            &both[..1 + usize::from(failover.is_balanced)],
        );
    }
    if is_due(failover.thawed, "the old primary resumes") {
        // It reads the acknowledgements that the replica sent before its promotion.
        if plan.relapse.is_none() {
            old.lose_touch_with_replica();
        }
        world.network().set_master(old.index, Health::Up);
    }
    if is_due(failover.demoted, "the old primary is demoted") {
        old.demote();
        world.network().set_master(old.index, Health::Up);
        if failover.is_balanced {
            route(world, plan, failover, &[failover.new]);
        }
        if failover.disconnects {
            world.reset_connections(old.index);
        }
    }
    if is_due(failover.resynced, "the old primary has synced") {
        old.lost_data_at.set(Some(time));
        if old.take_ids(new) {
            old.switchovers.borrow_mut().push(failover.promoted);
        }
    }
    // Only clients can tell whether a replica follows its primary.
    if failover.resynced <= time && !old.connections().is_empty() {
        let primary = plan.primary(time);
        if primary == new.index {
            old.copy_keys(world, new, time);
        }
    }
}

fn begin(world: &World, plan: &Plan, failover: &Failover) {
    match failover.kind {
        Kind::Forced => {}
        Kind::Coordinated | Kind::Freeze => {
            world.network().set_master(failover.old, Health::Stalled)
        }
        Kind::Crash => world.masters[failover.old].kill(world, plan.partition_hangs),
        Kind::CutOff => set_paths(world, plan),
    }
    world.saw(match (plan.route, failover.kind) {
        (Route::Sentinel, Kind::Forced) => "sentinels replaced a running primary",
        (Route::Endpoint, Kind::Forced) => "an endpoint left a running primary",
        (_, Kind::Coordinated) => "a primary stepped down",
        (_, Kind::Freeze) => "a frozen primary was replaced",
        (_, Kind::Crash) => "a primary crashed",
        (_, Kind::CutOff) => "a primary was cut off",
    });
    if failover.begins > plan.failovers[0].begins {
        world.saw("a master failed over twice");
    }
}

/// A proxy on the old side of a partition never hears of the promotion.
fn route(world: &World, plan: &Plan, failover: &Failover, servers: &[usize]) {
    for (index, client) in plan.clients.iter().enumerate() {
        if failover.kind != Kind::CutOff || client.side != Side::Old {
            world.network().set_endpoint(index, servers);
        }
    }
}

fn start(world: &Rc<World>, scheduler: &mut Scheduler, client: usize) {
    world.tell(format_args!("--- c{client} starts"));
    scheduler.start(client, failover_client::run(world.clone(), client));
}

/// Begins or ends the fault.
fn toggle(world: &Rc<World>, plan: &Plan, scheduler: &mut Scheduler, fault: ClientFault) {
    let ClientFault { client, kind, .. } = fault;
    let begins = now() == fault.begins;
    let step = if begins { "begins" } else { "ends" };
    world.tell(format_args!("--- {kind:?} of c{client} {step}"));
    match (kind, begins) {
        (ClientFaultKind::Pause, true) => world.network().set_client(client, Health::Stalled),
        (ClientFaultKind::Pause, false) => world.network().set_client(client, Health::Up),
        (ClientFaultKind::Crash, true) => scheduler.kill(client),
        (ClientFaultKind::Crash, false) => start(world, scheduler, client),
        (ClientFaultKind::Partition, _) => set_paths(world, plan),
    }
}

/// Cuts the paths that are to be cut now, and repairs the others.
fn set_paths(world: &World, plan: &Plan) {
    let partition = plan.partition().filter(|cut| cut.begins <= now());
    let isolated = plan.client_fault.filter(|fault| {
        fault.kind == ClientFaultKind::Partition && (fault.begins..fault.ends).contains(&now())
    });
    for (index, client) in plan.clients.iter().enumerate() {
        for node in 0..plan.nodes() {
            let is_across = partition.is_some_and(|partition| {
                let is_old = node == partition.old || node == SENTINELS[0];
                client.side == if is_old { Side::New } else { Side::Old }
            });
            let is_cut = is_across || isolated.is_some_and(|fault| fault.client == index);
            let loses = is_cut && !plan.partition_hangs;
            let flaw = Flaw {
                deaf: loses,
                mute: loses,
                held: is_cut && !loses,
                ..Flaw::default()
            };
            world.network().set_path(index, node, flaw);
        }
    }
}
