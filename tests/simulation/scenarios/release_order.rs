//! A release takes another connection than a write that is still on its way, and must follow that
//! write (S7, S20).

use std::cell::Cell;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use redquorum::{Guard, Redlock};
use tokio::time::sleep;

use crate::engine::clock::{ms, now};
use crate::engine::harness::{LATENCY, find_healthy};
use crate::engine::master::Master;
use crate::engine::network::{Flaw, Set};
use crate::engine::process::DropOrder;
use crate::engine::scheduler::Scheduler;
use crate::engine::world::World;
use crate::workload::client;
use crate::workload::setting::{DEFAULT_TTL, Setting};

/// The master that the fault hits, of three.
const MASTER: usize = 2;

/// The script: the connections of the caller become slow, the late command is sent, and the fault
/// comes while it is on its way.
const ACQUIRED: Duration = ms(1000);
const SLOW: Duration = ms(1900);
const SENT: Duration = ms(2000);
pub(super) const FAULT: Duration = ms(2030);
const RELEASED: Duration = ms(2040);
const DELAY: Duration = ms(300);

/// The `SET` that is on its way.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Late {
    Acquisition,
    /// Of `Guard::extend`, on a master that was unreachable when the lock was acquired.
    Repair,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The client gets a reset, and the master does not.
    ConnectionBreaks,
    RuntimeEnds(DropOrder),
}

/// What the process keeps outside its runtime.
type Shelf = Rc<Cell<Option<(Redlock, Rc<Guard>)>>>;

async fn hold(world: Rc<World>, late: Late, shelf: Shelf) {
    let redlock = client::redlock(&world, 0);
    redlock.masters().await;
    sleep(if late == Late::Repair { ACQUIRED } else { SENT } - now()).await;
    let request = redlock.lock("a").ttl(DEFAULT_TTL);
    let guard = Rc::new(request.try_once().await.unwrap());
    shelf.set(Some((redlock, guard.clone())));
    if late == Late::Repair {
        sleep(SENT - now()).await;
        guard.extend(DEFAULT_TTL).await.unwrap();
    }
    drop(guard);
    release(shelf).await;
}

async fn release(shelf: Shelf) {
    sleep(RELEASED.saturating_sub(now())).await;
    let (_redlock, guard) = shelf.take().expect("the lock was acquired");
    Rc::into_inner(guard).unwrap().release().await.unwrap();
    pending().await
}

pub(super) fn two_sets() -> (Rc<World>, Scheduler) {
    let is_suitable =
        |setting: &Setting| setting.masters == 3 && setting.has_two_sets && !setting.no_kill;
    Scheduler::of(find_healthy(LATENCY, is_suitable), false)
}

/// Runs the client until the fault is due. Returns its connection of this set, which has become
/// slow.
fn start<F: Future<Output = ()> + 'static>(
    late: Late,
    set: Set,
    client: impl FnOnce(Rc<World>) -> F,
) -> Result<(Rc<World>, Scheduler, usize), String> {
    let (world, mut scheduler) = two_sets();
    let flaw = Flaw {
        deaf: late == Late::Repair,
        ..Flaw::default()
    };
    world.network().set_path(0, MASTER, flaw);
    scheduler.start(0, client(world.clone()));
    scheduler.run_until(ACQUIRED + ms(100))?;
    world.network().set_path(0, MASTER, Flaw::default());
    scheduler.run_until(SLOW)?;
    let mut connections = world.masters[MASTER].connections().into_iter();
    let slow = connections.find(|id| world.network().set_of(*id) == set);
    let slow = slow.expect("the client is connected");
    world.network().spoil(slow, Flaw::delayed(DELAY));
    scheduler.run_until(FAULT)?;
    assert_eq!(world.masters[MASTER].token("a"), None, "the `SET` is late");
    Ok((world, scheduler, slow))
}

pub(super) fn leaves_no_key(world: &World, scheduler: &mut Scheduler) -> Result<(), String> {
    scheduler.run_until(SENT + 10 * DELAY)?;
    let keys: Vec<_> = world.masters.iter().flat_map(Master::keys).collect();
    if keys.is_empty() {
        Ok(())
    } else {
        Err(format!("keys are left: {keys:?}"))
    }
}

/// The error is the first promise that is broken.
fn release_behind(late: Late, fault: Fault) -> Result<(), String> {
    let shelf = Shelf::default();
    let (world, mut scheduler, slow) =
        start(late, Set::Caller, |world| hold(world, late, shelf.clone()))?;
    match fault {
        Fault::ConnectionBreaks => {
            world.network().abort(slow);
            // Otherwise the caller's next connection kills this one before the `SET` arrives.
            world.network().refuse_callers(true);
        }
        Fault::RuntimeEnds(order) => scheduler.replace_runtime(0, order, release(shelf.clone())),
    }
    scheduler.run_until(SENT + 2 * DELAY)?;
    world.network().refuse_callers(false);
    leaves_no_key(&world, &mut scheduler)
}

#[test]
fn s07_a_release_follows_a_set_whose_runtime_has_ended_or_whose_connection_broke() {
    let runtime_ends = Fault::RuntimeEnds(DropOrder::TasksFirst);
    for late in [Late::Acquisition, Late::Repair] {
        for fault in [runtime_ends, Fault::ConnectionBreaks] {
            println!("{late:?}, {fault:?}");
            assert_eq!(release_behind(late, fault), Ok(()));
        }
    }
}

/// The release of one lock must not wait for the master to confirm that of another.
#[test]
fn s20_releases_follow_the_repairs_of_the_library_before_the_process_exits() -> Result<(), String> {
    let client = async |world: Rc<World>| {
        let redlock = client::redlock(&world, 0);
        redlock.masters().await;
        sleep(ACQUIRED - now()).await;
        let mut guards = Vec::new();
        for name in ["a", "b", "c"] {
            let request = redlock.lock(name).ttl(DEFAULT_TTL);
            guards.push(request.try_once().await.unwrap());
        }
        sleep(SENT - now()).await;
        // The library's thread repairs a lock as soon as it watches it.
        guards.iter().for_each(|guard| drop(guard.lost_token()));
        sleep(RELEASED - now()).await;
        for guard in guards {
            guard.release().await.unwrap();
        }
        redlock.shutdown(DELAY).await.unwrap();
    };
    let (world, mut scheduler, _) = start(Late::Repair, Set::Library, client)?;
    while !scheduler.has_exited(0) {
        scheduler.step()?;
    }
    assert!(now() < SENT + DELAY, "the repairs are still on their way");
    scheduler.kill(0);
    leaves_no_key(&world, &mut scheduler)
}
