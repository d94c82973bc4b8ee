//! Masters that refuse connections are reported at once, and vote again when they return.

use tokio::time::sleep;

use super::{ROUND_TRIP, SETTLED, time_to_fail};
use crate::engine::clock::ms;
use crate::engine::harness::{Simulation, connected, run_script, set_delays};
use crate::engine::master::Kept;
use crate::engine::network::Health;
use crate::engine::server::Next;
use crate::workload::client;

/// Masters that the verdict needs are dialled once more, within 100 ms.
#[test]
fn a_majority_that_refuses_connections_is_reported_at_once() {
    run_script(async |world| {
        let old = connected(world).await;
        world.kill(0);
        world.kill(1);
        for redlock in [old, client::redlock(world, 0)] {
            let took = time_to_fail(&redlock, 0).await;
            assert!(took <= ms(100) + 3 * ROUND_TRIP, "{took:?}");
        }
    });
}

/// The refusal of a dial may still be on its way when the masters return. An earlier request may be
/// waiting for that same dial.
#[test]
fn p2_a_request_is_not_refused_by_a_dial_that_began_before_it() {
    for has_earlier_request in [false, true] {
        run_script(async move |world| {
            set_delays(world, [10; 3]);
            let redlock = connected(world).await;
            for downtime in (10..100).step_by(10).map(ms) {
                world.kill_all();
                let earlier = async {
                    if has_earlier_request {
                        let _ = redlock.lock("earlier").try_once().await;
                    }
                };
                tokio::join!(biased; earlier, async {
                    sleep(downtime).await;
                    world.set_health_of_all(Health::Up);
                    let lock = redlock.lock("a").try_once().await;
                    assert!(lock.is_ok(), "after {downtime:?}: {lock:?}");
                });
                sleep(ms(1_700)).await;
            }
        });
    }
}

#[test]
fn a_master_that_restarts_while_nobody_asks_votes_after_the_longest_pause() {
    run_script(async |world| {
        let redlock = connected(world).await;
        for (master, downtime) in world.masters.iter().zip([0, 300, 3_000]) {
            master.kill(world, false);
            sleep(ms(downtime)).await;
            master.go_on(world, Next::Restarted, Kept::Nothing);
            sleep(ms(500) + 7 * ROUND_TRIP).await;
            let lock = redlock.lock("a").try_once().await.unwrap();
            sleep(ROUND_TRIP).await;
            assert_eq!(lock.granted(), 3);
            lock.release().await.unwrap();
        }
    });
}

/// Master 2 grants the lock and then stalls, so only the first attempt can win.
#[test]
fn p2_an_attempt_keeps_waiting_for_a_slow_master_if_a_broken_one_stays_down() {
    let mut sim = Simulation::of(3);
    let mut held = sim.try_once_after(SETTLED + 10);
    let world = sim.world.clone();
    for (master, time) in [(0, 0), (1, 0), (2, 30)] {
        sim.run_until(SETTLED + time);
        world.set_health(master, Health::Stalled);
    }
    sim.run_until(SETTLED + 80);
    world.kill(1);
    sim.run_until(SETTLED + 300);
    world.set_health(0, Health::Up);
    sim.run_until(SETTLED + 310);
    held.try_recv().unwrap().unwrap();
}
