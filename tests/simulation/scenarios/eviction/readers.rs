//! Readers keep their lock on a master that has no room for its key (S29).

use futures::future::join_all;
use redquorum::Wait;
use redquorum_test_support::kind::Kind;
use tokio::time::sleep;

use crate::engine::clock::{ms, now};
use crate::engine::harness::{BEGIN, Simulation, setting};
use crate::engine::server::Policy;
use crate::workload::setting::Setting;

const LIMIT: usize = 128 << 10;

/// Longer than a TTL, so each share needs its extensions.
const FIRST_RELEASE: u64 = 12_000;
const LAST_RELEASE: u64 = 14_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Pressure {
    /// The key is evicted whenever nobody has used it for a moment.
    Application,
    /// The key is evicted before each command, but there is room for writes.
    EachCommand,
    /// Keys without a TTL exceed the limit, from when all readers have the lock until only one has.
    NothingToEvict,
}

/// Clients 0 and 1 have the readers, which release one after the other. Client 2 keeps trying to
/// write, and client 3 waits for the lock.
fn assert_read_lock_is_kept(masters: usize, readers: u64, pressure: Pressure) {
    let case = format!("{readers} readers on {masters} masters, {pressure:?}");
    let mut sim = Simulation::new(Setting {
        policy: Policy::Volatile,
        clients: 4,
        has_two_sets: true,
        max_memory: Some(LIMIT),
        has_application: pressure == Pressure::Application,
        evicts_once_in: u32::from(pressure == Pressure::EachCommand),
        ..setting(masters)
    });
    let until = |millis| sleep((BEGIN + ms(millis)).saturating_sub(now()));
    let holders = [0, 1].map(|client| {
        sim.start(client, async move |redlock| {
            let read = async |number| {
                let call = Kind::Shared.call(redlock, "a");
                let held = call.acquire(Wait::No).await.unwrap();
                let spread = (LAST_RELEASE - FIRST_RELEASE) * number / (readers - 1);
                until(FIRST_RELEASE + spread).await;
                let loss = held.lease().loss();
                (loss, held.release().await.is_ok())
            };
            join_all((client as u64..readers).step_by(2).map(read)).await
        })
    });
    let mut intrusions = sim.start(2, async move |redlock| {
        until(1_000).await;
        let mut granted = Vec::new();
        while now() < BEGIN + ms(LAST_RELEASE - 100) {
            granted.extend(redlock.lock("a").try_once().await.ok().map(|_| now()));
            sleep(ms(97)).await;
        }
        granted
    });
    let mut writer = sim.start(3, async move |redlock| {
        until(1_000).await;
        let _guard = redlock.lock("a").wait(Wait::Forever).await.unwrap();
        now() - BEGIN
    });
    sim.run_until(900);
    if pressure == Pressure::NothingToEvict {
        for master in &sim.world.masters {
            master.run(&format!("SET data {}", "x".repeat(LIMIT)));
        }
    }
    sim.run_until(LAST_RELEASE - 20);
    for master in &sim.world.masters {
        master.run("DEL data");
    }
    sim.run_until(LAST_RELEASE + 3_000);
    for mut ends in holders {
        for end in ends.try_recv().expect(&case) {
            assert_eq!(end, (None, true), "{case}");
        }
    }
    assert_eq!(intrusions.try_recv().expect(&case), [], "{case}");
    // A server that is out of memory has no queue, so the writer polls.
    let delay = match pressure {
        Pressure::NothingToEvict => 2_000,
        _ => 50,
    };
    let granted = writer.try_recv().expect(&case);
    let expected = ms(LAST_RELEASE)..ms(LAST_RELEASE + delay);
    assert!(expected.contains(&granted), "{case}: {granted:?}");
    for master in &sim.world.masters {
        assert_eq!(master.keys(), [""; 0], "{case}");
        let members = master.server().store.ledger().unwrap().len();
        assert_eq!(members, 1, "{case}: only the birth is left");
    }
}

fn assert_read_locks_are_kept(pressure: Pressure) {
    for (masters, readers) in [(1, 2), (1, 8), (1, 64), (3, 8), (5, 2), (5, 64)] {
        assert_read_lock_is_kept(masters, readers, pressure);
    }
}

#[test]
fn s29_readers_keep_their_lock_beside_an_application_that_fills_the_masters() {
    assert_read_locks_are_kept(Pressure::Application);
}

#[test]
fn s29_readers_keep_a_lock_that_is_evicted_before_each_command() {
    assert_read_locks_are_kept(Pressure::EachCommand);
}

#[test]
fn s29_readers_keep_their_lock_on_masters_that_stay_over_their_limit() {
    assert_read_locks_are_kept(Pressure::NothingToEvict);
}
