//! A lock stays held until its holder gives it up (S12), and a section that is dropped unfinished
//! keeps it for the time that it has reserved (S17).

use std::future::pending;
use std::time::Duration;

use redquorum::{LeaseHandle, Wait};
use redquorum_test_support::kind::Kind;
use tokio::time::{sleep, timeout};

use crate::engine::clock::{ms, now};
use crate::engine::harness::{Simulation, kinds, with_two_sets};
use crate::engine::network::Health;

/// Holds a lock of each kind with default settings, and asserts that all are kept for this long.
fn assert_held(mut sim: Simulation, kinds: Vec<Kind>, time: Duration) {
    let mut losses = sim.start(0, async move |redlock| {
        let mut all = Vec::new();
        for kind in kinds {
            let call = kind.call(redlock, &format!("{kind:?}"));
            all.push((kind, call.acquire(Wait::Forever).await.unwrap()));
        }
        sleep(time).await;
        let loss = |(kind, held): (Kind, &_)| Some((kind, LeaseHandle::loss(held)?));
        let losses = all
            .iter()
            .filter_map(|(kind, held)| loss((*kind, &held.lease())));
        losses.collect::<Vec<_>>()
    });
    sim.run_until(time.as_millis() as u64 + 2_000);
    assert_eq!(losses.try_recv().unwrap(), []);
}

#[test]
fn s12_every_kind_is_held_beyond_the_default_ttl() {
    for masters in [1, 5] {
        assert_held(with_two_sets(masters), kinds().collect(), ms(16_000));
    }
}

#[test]
fn s12_a_guard_and_a_job_are_held_for_over_an_hour() {
    let kinds = vec![Kind::Plain, Kind::Once];
    assert_held(Simulation::of(1), kinds, ms(3_620_000));
}

/// The stalled master gets the release late, which must not shorten the reserved time either.
#[test]
fn s17_a_waiter_follows_a_dropped_section_as_its_reserved_time_ends() {
    for (is_shared, stalled) in [(false, 0), (true, 0), (false, 1), (true, 2)] {
        let mut sim = with_two_sets(5);
        let mut reserved_until = sim.start(0, async move |redlock| {
            let mut until = Duration::ZERO;
            let section = async |lease: LeaseHandle| {
                lease.reserve(ms(3_000)).await.unwrap();
                until = now() + ms(3_000);
                pending::<()>().await;
            };
            let request = redlock.lock("a");
            let held = match is_shared {
                true => timeout(ms(500), request.shared().hold(section)).await,
                false => timeout(ms(500), request.hold(section)).await,
            };
            held.unwrap_err();
            until
        });
        let mut granted = sim.start(1, async |redlock| {
            sleep(ms(100)).await;
            redlock.lock("a").await.map(|_| now()).unwrap()
        });
        let stalled = Vec::from_iter(0..stalled);
        for (time, health) in [(400, Health::Stalled), (1_500, Health::Up)] {
            sim.run_until(time);
            sim.world.set_health_of(&stalled, health);
        }
        sim.run_until(5_000);
        let (until, granted) = (reserved_until.try_recv(), granted.try_recv());
        let (until, granted) = (until.unwrap(), granted.unwrap());
        assert!((until..until + ms(1_200)).contains(&granted), "{granted:?}");
    }
}
