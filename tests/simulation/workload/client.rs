//! A client's process: it runs its workers during the faults, unless it is told to shut down, and
//! then shows that it has recovered.

use std::cell::{Cell, OnceCell};
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use redquorum::{Builder, Redlock, Retry, Risk, ShutdownError};
use tokio::task::{JoinSet, spawn_local};
use tokio::time::sleep;

use super::failover_client;
use super::setting::Planted;
use super::worker::Worker;
use super::worker::runtimes::Shelf;
use crate::checks::drain;
use crate::checks::progress::{results, ties};
use crate::engine::clock::ms;
use crate::engine::faults::{Event, Kind};
use crate::engine::network::socket;
use crate::engine::world::World;

/// The number of the worker whose guards outlive runtimes. Those that resume tickets count up
/// towards it.
const SURVIVOR: usize = 999;

pub(crate) fn redlock(world: &World, client: usize) -> Redlock {
    if world.setting.group.is_some() {
        return failover_client::redlock(world, client);
    }
    world.detect_leaks(client);
    builder(world, client)
        .build()
        .expect("the configuration is valid")
}

pub(crate) fn builder(world: &World, client: usize) -> Builder {
    world.network().redlocks[client] += 1;
    let setting = &world.setting;
    let dialer = socket::dialer(world, client);
    let mut builder =
        Redlock::builder().simulated_masters((0..setting.masters).map(socket::url), &dialer);
    if !setting.is_default() {
        builder = builder
            .ttl(setting.ttls[0])
            .max_ttl(setting.longest_ttl())
            .connect_timeout(setting.connect_timeout);
    }
    if let Some(timeout) = setting.master_timeout {
        builder = builder.master_timeout(timeout);
    }
    if !setting.min_validity.is_zero() {
        builder = builder.min_validity(setting.min_validity);
    }
    // Servers without RESP3 keep no queues, and would refuse fair requests.
    if setting.old {
        builder = builder.accept_risk(Risk::Permissions);
    }
    if client < setting.accepting_eviction {
        builder = builder.accept_risk(Risk::Eviction);
    }
    match setting.planted {
        Planted::NoQuarantine => builder.restart_quarantine(false),
        Planted::NoDrift => builder.drift_factor(0.0).drift_floor(Duration::ZERO),
        Planted::ShortTimeout => builder.master_timeout(ms(50)),
        Planted::RarePolls => builder.retry(Retry::default().base(ms(9000)).cap(ms(9000))),
        Planted::BusyPolls => builder.retry(Retry::default().base(ms(1)).cap(ms(1))),
        _ => builder,
    }
}

/// What a process keeps when the caller's runtime ends.
#[derive(Default)]
pub(crate) struct Memory {
    redlock: OnceCell<Redlock>,
    shelf: Rc<Shelf>,
    pub(crate) is_shutting_down: Cell<bool>,
}

/// The main task of each of the caller's runtimes. Returns only after a shutdown.
pub(crate) async fn run(world: Rc<World>, client: usize, memory: Rc<Memory>) {
    let is_new = memory.redlock.get().is_none();
    let redlock = memory
        .redlock
        .get_or_init(|| redlock(&world, client))
        .clone();
    let mut dice = world.setting.dice_of_process(client);
    let ties = spawn_local(ties::run(
        world.clone(),
        redlock.clone(),
        client,
        dice.split(),
    ));
    let mut worker = |number| Worker::new(&world, &redlock, client, number, dice.split());
    let mut main = worker(world.setting.workers);
    if is_new && world.setting.faults.contains(&Kind::Replace) {
        main.reach_all().await;
        world.ready.update(|count| count + 1);
    }
    let mut workers = JoinSet::new();
    for number in 0..world.setting.workers {
        workers.spawn_local(worker(number).run());
    }
    workers.spawn_local(worker(world.setting.workers).hold_uncontended());
    workers.spawn_local(worker(world.setting.workers + 1).receive_tickets());
    if world.setting.ends_runtimes {
        workers.spawn_local(worker(SURVIVOR).outlive_runtimes(memory.shelf.clone()));
    }
    tokio::select! {
        biased;
        () = async { while workers.join_next().await.is_some() {} } => {}
        () = world.terminate[client].notified() => {
            memory.is_shutting_down.set(true);
            world.event(Event::Release, client);
            if world.setting.planted != Planted::HastyShutdown && dice.chance(50) {
                let limit = ms(*dice.pick(&[400, 3000, 3000]));
                return confirm(&world, client, drain::run(&world, &redlock, client, limit).await);
            }
            let stop = async {
                sleep(dice.millis(0, 20)).await;
                ties.abort();
                workers.abort_all();
                memory.shelf.take();
            };
            tokio::join!(shut_down(&world, &redlock, client), stop);
            return;
        }
    }
    redlock.settled().await;
    main.take_each().await;
    main.take_all_permits().await;
    world.served.update(|count| count + 1);
    main.share_until_all_are_served().await;
    main.reach_all().await;
    main.request_old_jobs().await;
    redlock.settled().await;
    world.done.update(|count| count + 1);
    pending().await
}

async fn shut_down(world: &World, redlock: &Redlock, client: usize) {
    let result = match world.setting.planted {
        Planted::HastyShutdown => redlock.shutdown(Duration::ZERO).await.or(Ok(())),
        _ => redlock.shutdown(ms(2000)).await,
    };
    confirm(world, client, result);
}

fn confirm(world: &World, client: usize, result: Result<(), ShutdownError>) {
    world.tell(format_args!("c{client} shut down: {result:?}"));
    if result.is_ok() {
        world.saw("a shutdown was confirmed");
        let is_holding = world
            .leases
            .borrow()
            .valid_leases()
            .any(|lease| lease.client == client);
        if is_holding {
            world.breaks(format!(
                "P4: shutdown of c{client} returned Ok, but it holds a lock"
            ));
        }
        for (released, ttl) in world.given_up[client].take() {
            if !world.reservations.borrow().keeps_share(&released.token) {
                results::shut_down(world.view(client, ttl), &released);
            }
        }
    }
}
