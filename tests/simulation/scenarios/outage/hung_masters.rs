//! Masters that hang: the cost to requests and waiters.

use std::cell::RefCell;
use std::rc::Rc;

use futures::future::join_all;
use redquorum::{Redlock, Wait};
use tokio::time::sleep;

use super::{ROUND_TRIP, time_to_fail};
use crate::checks::progress::outage;
use crate::engine::clock::{ms, now};
use crate::engine::harness::{LATENCY, Simulation, connected, healthy, run_script, simulate};
use crate::engine::network::Health;
use crate::workload::client;
use crate::workload::setting::DEFAULT_TTL;

const WAITERS: usize = 8;

/// Random faults rarely last long enough to show that.
#[test]
fn all_waiters_give_up_when_a_majority_stalls() {
    for seed in 0..6 {
        let setting = healthy(seed, LATENCY);
        let clients = setting.clients;
        let limit = ms(seed % 3 * 700);
        let refusals = Rc::new(RefCell::new(Vec::new()));
        let shared = refusals.clone();
        // The first task holds the lock, and the second waits without a limit.
        let task = move |redlock: Redlock, task: usize| {
            let refusals = shared.clone();
            async move {
                sleep(ms(50 * task as u64)).await;
                let request = redlock.lock("a").wait(Wait::Forever);
                let asked = now();
                if task < 2 {
                    let _held = request.await;
                    return std::future::pending().await;
                }
                let error = request.max_outage(limit).await.unwrap_err();
                refusals.borrow_mut().push((task % clients, asked, error));
            }
        };
        let mut ended = 0;
        simulate(setting, 2 + WAITERS, ms(9_000), task, |world| {
            if now() == ms(2_000) {
                for master in 0..world.setting.quorum() {
                    world.set_health(master, Health::Stalled);
                }
            }
            for (client, asked, error) in refusals.take() {
                let view = world.view(client, DEFAULT_TTL);
                outage::ended(view, asked, limit, view.timeout(), Some(&error));
                ended += 1;
            }
            assert_eq!(world.leases.borrow().broken(), None, "seed {seed}");
            ended < WAITERS
        });
        assert_eq!(ended, WAITERS, "seed {seed}");
    }
}

#[test]
fn masters_that_hang_from_the_start_cost_one_timeout_and_no_caller_waits_for_another() {
    run_script(async |world| {
        world.set_health_of(&[1, 2], Health::Stalled);
        let redlock = client::redlock(world, 0);
        let took = join_all((0..16).map(|name| time_to_fail(&redlock, name))).await;
        assert_eq!(took, [took[0]; 16]);
        // Masters that are still connecting are looked at every 10 ms.
        assert!((ms(1_000)..=ms(1_010)).contains(&took[0]), "{took:?}");
        world.set_health_of(&[1, 2], Health::Up);
        sleep(ms(1_000)).await;
        assert!(world.masters.iter().all(|master| master.keys().is_empty()));
        assert_eq!(redlock.masters().await.voting(), 3);
    });
}

/// Beside the silent connection new ones are tried, each for a second.
#[test]
fn nobody_waits_for_a_connection_to_a_master_that_hangs() {
    run_script(async |world| {
        let redlock = connected(world).await;
        let _held = connected(world).await.lock("a").await.unwrap();
        world.set_health(2, Health::Stalled);
        for _ in 0..50 {
            let began = now();
            assert!(redlock.lock("a").try_once().await.unwrap_err().is_busy());
            assert!(now() - began <= 2 * ROUND_TRIP, "{:?}", now() - began);
            sleep(ms(50)).await;
        }
    });
}

/// An extension finds all masters late. The last is still stalled when the next lock is taken.
#[test]
fn a_late_master_is_skipped_only_after_the_master_timeout() {
    for (timeout, stalled_for, grants) in [(None, 300, 2), (Some(500), 300, 3), (Some(500), 600, 2)]
    {
        let mut sim = Simulation::with_timeout(3, timeout);
        let mut granted = sim.start(0, async move |redlock| {
            let first = redlock.lock("a").ttl(ms(10_000)).await.unwrap();
            sleep(ms(100)).await;
            let (extended, ()) = tokio::join!(first.extend(ms(10_000)), sleep(ms(stalled_for)));
            extended.unwrap();
            let second = redlock.lock("b").ttl(ms(10_000)).await.unwrap();
            sleep(ms(100)).await;
            second.granted()
        });
        for (time, masters, health) in [
            (100, 0..3, Health::Stalled),
            (200, 0..2, Health::Up),
            (130 + stalled_for, 2..3, Health::Up),
        ] {
            sim.run_until(time);
            masters.for_each(|master| sim.world.set_health(master, health));
        }
        sim.run_until(1_000);
        let case = format!("{timeout:?}, stalled for {stalled_for} ms");
        assert_eq!(granted.try_recv(), Ok(grants), "{case}");
    }
}
