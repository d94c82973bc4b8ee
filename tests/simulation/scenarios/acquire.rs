//! An attempt waits for slow and distant masters, and is repeated after a broken connection (P2) or
//! if its grant arrives as its lease ends (S2).

use tokio::time::sleep;

use crate::engine::clock::ms;
use crate::engine::harness::{
    Simulation, connected, run_script, set_delays, with_two_sets_and_timeout,
};
use crate::engine::network::Health;
use crate::scenarios::outage::SETTLED;
use crate::workload::client;

/// A monitored lease ends 5 ms before its deadline, and the grant arrives within that time.
#[test]
fn s02_a_lock_that_is_lost_as_it_is_granted_is_acquired_again() {
    let mut sim = with_two_sets_and_timeout(ms(500));
    let mut is_valid = sim.start(0, async |redlock| {
        let request = redlock.lock("r0").ttl(ms(150)).auto_extend();
        request.await.unwrap().is_valid()
    });
    sim.run_until(0);
    sim.world.set_health(0, Health::Stalled);
    sim.run_until(143);
    sim.world.set_health(0, Health::Up);
    sim.run_until(1_000);
    assert_eq!(is_valid.try_recv(), Ok(true));
    assert_eq!(sim.lines(&["SET r0", "+OK"]).len(), 2);
}

#[test]
fn near_and_far_masters_all_vote() {
    run_script(async |world| {
        // TCP and the login take two round trips, which must fit into the connect timeout.
        set_delays(world, [1, 40, 240]);
        let redlock = client::redlock(world, 0);
        while redlock.masters().await.voting() < 3 {
            sleep(ms(100)).await;
        }
        world.set_health(0, Health::Stalled);
        assert_eq!(redlock.lock("a").try_once().await.unwrap().granted(), 2);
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

/// All connections were reset before the request, but the client learns of one only in its second
/// attempt. That attempt then waits for the hung master until it times out.
#[test]
fn p2_an_attempt_that_meets_the_last_broken_connection_beside_a_hung_master_is_repeated() {
    run_script(async |world| {
        let redlock = connected(world).await;
        set_delays(world, [0, 0, 20]);
        (0..3).for_each(|master| world.reset_connections(master));
        world.set_health(1, Health::Stalled);
        assert!(redlock.lock("a").try_once().await.unwrap().is_valid());
    });
}
