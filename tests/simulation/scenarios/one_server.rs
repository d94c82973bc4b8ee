//! The times that `docs/operations.md` gives for a restart, for clients that make single attempts.

use std::ops::RangeInclusive;
use std::time::Duration;

use redquorum::Builder;
use tokio::time::sleep;

use crate::engine::clock::{ms, now};
use crate::engine::harness::{BEGIN, Simulation, setting, with_max_pause};
use crate::engine::master::Kept;
use crate::engine::server::Next;
use crate::workload::client;
use crate::workload::setting::Setting;

/// Checks how many milliseconds after a restart a busy and a new process get a lock. An idle one
/// makes its only attempt at the end of that range.
fn assert_pause(flushes: bool, max_pause: Duration, expected: RangeInclusive<u128>) {
    // The uptime is in whole seconds, and the pauses between reconnects grow.
    for downtime in [10, 250, 1_490, 1_510, 5_750] {
        let mut sim = Simulation::new(Setting {
            durable: vec![flushes],
            ..setting(1)
        });
        let restarted = 1_000 + downtime;
        let start = |sim: &mut Simulation, client: usize| {
            let world = sim.world.clone();
            sim.start(client, async move |_| {
                let redlock = with_max_pause(&world, client, max_pause);
                loop {
                    let attempt = redlock.lock(client.to_string()).auto_extend().try_once();
                    if attempt.await.is_ok() && now() > BEGIN + ms(restarted) {
                        return (now() - BEGIN - ms(restarted)).as_millis();
                    }
                    sleep(ms(20)).await;
                }
            })
        };
        let limit = restarted + *expected.end() as u64;
        let world = sim.world.clone();
        let mut idle = sim.start(2, async move |_| {
            let redlock = with_max_pause(&world, 2, max_pause);
            drop(redlock.lock("idle").try_once().await.unwrap());
            sleep(BEGIN + ms(limit) - now()).await;
            redlock.lock("idle").try_once().await.map(drop)
        });
        let busy = start(&mut sim, 0);
        sim.run_until(1_000);
        sim.world.kill(0);
        sim.run_until(restarted);
        let kept = if flushes { Kept::All } else { Kept::Nothing };
        sim.world.masters[0].go_on(&sim.world, Next::Restarted, kept);
        let new = start(&mut sim, 1);
        sim.run_until(limit + 1_000);
        idle.try_recv().unwrap().unwrap();
        for mut pause in [busy, new] {
            let pause = pause.try_recv().unwrap();
            assert!(expected.contains(&pause), "{pause} ms after {downtime} ms");
        }
    }
}

#[test]
fn by_default_locks_return_within_11_s() {
    assert_pause(false, Duration::MAX, 10_000..=11_000);
}

#[test]
fn on_a_server_that_flushes_locks_return_within_1_s() {
    assert_pause(true, Duration::MAX, 0..=1_000);
}

#[test]
fn with_a_max_pause_of_3_s_locks_return_within_4_s() {
    assert_pause(false, ms(3_000), 3_000..=4_000);
}

/// The settings of the port for work that can't be stopped.
pub(super) fn with_old_ttl(builder: Builder) -> Builder {
    builder.ttl(ms(900_000)).max_pause(ms(10_000))
}

#[test]
fn with_the_old_ttl_a_holder_outlasts_a_restart_and_locks_return_within_11_s() {
    for downtime in [10, 1_490, 12_000] {
        let mut sim = Simulation::of(1);
        let restarted = 12_000 + downtime;
        let builder = with_old_ttl(client::builder(&sim.world, 0));
        let mut holder = sim.start(0, async |_| {
            let redlock = builder.connect().await.unwrap();
            redlock.lock("held").try_once().await.unwrap()
        });
        let builder = with_old_ttl(client::builder(&sim.world, 1));
        let mut rival = sim.start(1, async move |_| {
            let redlock = builder.connect().await.unwrap();
            sleep(BEGIN + ms(restarted) - now()).await;
            while !redlock.lock("held").try_once().await.unwrap_err().is_busy() {
                sleep(ms(20)).await;
            }
            drop(redlock.lock("free").try_once().await.unwrap());
            now() - BEGIN - ms(restarted)
        });
        sim.run_until(12_000);
        sim.world.kill(0);
        sim.run_until(restarted);
        sim.world.masters[0].go_on(&sim.world, Next::Restarted, Kept::Nothing);
        sim.run_until(restarted + 12_000);
        let pause = rival.try_recv().unwrap();
        assert!(pause <= ms(11_000), "{pause:?} after {downtime} ms");
        assert!(holder.try_recv().unwrap().is_valid());
    }
}
