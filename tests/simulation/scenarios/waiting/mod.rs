//! How soon a waiter gets its turn (P3). This file has the helpers of these tests.

mod backoff;
mod bare_quorum;
mod busy_process;
mod contention;
mod fair;
mod hung_master;
mod leftovers;
mod minimum_hold;
mod needless_attempts;
mod order;
mod other_library;
mod rates;
mod semaphore;
mod sick_minority;
mod wakeup;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use redquorum::{Redlock, Wait};
use redquorum_test_support::call::Call;
use redquorum_test_support::held::Held;
use redquorum_test_support::kind::Kind;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::engine::clock::{ms, now};
use crate::engine::harness::{LATENCY, find_healthy, first_result, kinds};
use crate::engine::network::Flaw;
use crate::engine::scheduler::Scheduler;
use crate::engine::world::World;
use crate::workload::client;
use crate::workload::setting::Setting;

/// Time enough for a request to be refused and to join a queue.
pub(crate) const SETTLE: Duration = ms(50);

pub(crate) fn play(masters: usize, scenario: impl AsyncFnOnce(&World) + 'static) {
    // With one set of connections, one simulated process can have several clients.
    let is_suitable = |setting: &Setting| setting.masters == masters && !setting.has_two_sets;
    let (world, mut scheduler) = Scheduler::of(find_healthy(LATENCY, is_suitable), true);
    let has_passed = Rc::new(Cell::new(false));
    let passes = has_passed.clone();

    scheduler.start(0, async move {
        scenario(&world).await;
        passes.set(true);
    });
    while !scheduler.has_exited(0) {
        assert!(now() < ms(60_000), "the scenario hangs");
        scheduler.tick();
    }
    if !has_passed.get() {
        println!("{}", scheduler.world.log.borrow().lines().join("\n"));
    }
    assert!(has_passed.get(), "the scenario panicked");
}

pub(crate) async fn connect(world: &World) -> Redlock {
    let redlock = client::redlock(world, 0);
    redlock.masters().await;
    redlock
}

/// Delays the connections of the newest client, in each direction.
pub(super) fn delay_newest(world: &World, delay: Duration) {
    for master in &world.masters {
        let connection = master.connections().pop().unwrap();
        world.network().spoil(connection, Flaw::delayed(delay));
    }
}

pub(crate) fn run_everywhere(world: &World, line: &str) {
    for master in &world.masters {
        master.run(line);
        master.notify(world);
    }
}

/// Returns when all masters have the lock.
pub(crate) async fn hold(call: Call) -> Held {
    let held = call.acquire(Wait::Forever).await.unwrap();
    sleep(ROUND_TRIP).await;
    held
}

/// Returns when the request is in the queue.
pub(crate) async fn queue(call: Call) -> JoinHandle<Held> {
    let waiter = tokio::spawn(async { call.acquire(Wait::Forever).await.unwrap() });
    sleep(SETTLE).await;
    assert!(!waiter.is_finished(), "the request does not wait");
    waiter
}

/// A new client holds the plain lock `a`.
async fn hold_plain(world: &World) -> Held {
    hold(Kind::Plain.call(&connect(world).await, "a")).await
}

/// A new client waits for the plain lock `a`.
pub(crate) async fn queue_plain(world: &World) -> JoinHandle<Held> {
    queue(Kind::Plain.call(&connect(world).await, "a")).await
}

pub(crate) async fn served_within(limit: Duration, waiter: JoinHandle<Held>) -> Held {
    let began = now();
    let held = waiter.await.unwrap();
    let took = now() - began;
    assert!(took <= limit, "served after {took:?}, not {limit:?}");
    held
}

/// A resource named "a" with room for one holder of some kind.
#[derive(Clone, Copy, Debug)]
struct Room {
    kind: Kind,
    size: usize,
}

impl Room {
    /// Plays the scenario on one master for each wanted kind but `Blocking`, which needs real time.
    fn play(
        is_wanted: impl Fn(Kind) -> bool,
        scenario: impl AsyncFnOnce(&World, Self) + Copy + 'static,
    ) {
        Self::play_on(1, is_wanted, scenario);
    }

    fn play_on(
        masters: usize,
        is_wanted: impl Fn(Kind) -> bool,
        scenario: impl AsyncFnOnce(&World, Self) + Copy + 'static,
    ) {
        let rooms = kinds().map(|kind| (kind, 2));
        let rooms = rooms.chain([(Kind::OneOf, 64)]);
        for (kind, size) in rooms.filter(|(kind, _)| is_wanted(*kind)) {
            println!("{kind:?} of size {size}");
            play(masters, async move |world| {
                let mut permits = Vec::new();
                if kind == Kind::OneOf {
                    let names = (1..size).map(|number| format!("{{a}}:permit:{number}"));
                    permits.push(connect(world).await.lock_all(names).await.unwrap());
                }
                scenario(world, Self { kind, size }).await;
            });
        }
    }

    fn call(self, redlock: &Redlock) -> Call {
        self.kind.call(redlock, "a").size(self.size)
    }

    /// A request that excludes those of [`Self::call`] until it releases.
    fn rival(self, redlock: &Redlock) -> Call {
        if self.kind.is_once() || matches!(self.kind, Kind::Shared | Kind::MinHold) {
            Kind::Plain.call(redlock, "a")
        } else {
            self.call(redlock)
        }
    }

    /// From a release until the next request has its lock.
    fn hand_over(self) -> Duration {
        let rounds = match self.kind {
            Kind::Resume => 6,
            Kind::SomeOf | Kind::LockAll => 4,
            kind if kind.is_once() => 3,
            _ => 2,
        };
        rounds * ROUND_TRIP
    }
}

/// The longest that a command and its reply take, with the ticks between them.
pub(crate) const ROUND_TRIP: Duration = ms(8);

pub(crate) fn five_masters(clients: usize) -> Setting {
    let setting = find_healthy(LATENCY, |setting| setting.masters == 5);
    Setting { clients, ..setting }
}

/// Runs `measure` on the first client, and `other` on the last one as so many tasks. Returns the
/// longest time that was measured.
pub(crate) fn longest(
    setting: Setting,
    tasks: usize,
    measure: impl AsyncFn(Redlock) -> Vec<Duration> + Clone + 'static,
    other: impl AsyncFn(Redlock, usize) + Clone + 'static,
    fault: impl FnMut(&World),
) -> Duration {
    let clients = setting.clients;
    let task = async move |redlock, number| {
        if number == 0 {
            return measure(redlock).await.into_iter().max();
        }
        if number % clients == clients - 1 && (number - 1) / clients < tasks {
            other(redlock, number).await;
        }
        None
    };
    let longest = first_result(setting, 1 + clients * tasks, ms(2_000), task, fault);
    longest.expect("the waiter has had all its turns")
}

/// The waits of ten requests for the exclusive lock.
pub(crate) async fn ten_turns(redlock: Redlock) -> Vec<Duration> {
    let mut waits = Vec::new();
    for _ in 0..10 {
        sleep(ms(20)).await;
        let asked = now();
        let _lock = redlock.lock("a").await.unwrap();
        waits.push(now() - asked);
    }
    waits
}
