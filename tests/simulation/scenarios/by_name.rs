//! The locks of a crowded `NamedLocks` are dormant, and are still set on a new server (S20).

use redquorum::NamedLocks;
use tokio::sync::oneshot::Receiver;
use tokio::time::sleep;

use super::failover::held_locks::{endpoint, promote_after};
use crate::engine::clock::ms;
use crate::engine::harness::{Simulation, with_two_sets};
use crate::engine::network::Flaw;

const NAMES: usize = 1_001;

/// By this time, the locks are dormant.
const DORMANT: u64 = 12_000;

/// The receiver gets the description of the holder, once its locks should be dormant.
fn crowd(sim: &mut Simulation) -> Receiver<String> {
    sim.start(0, async |redlock| {
        let locks = NamedLocks::new(redlock);
        let acquire = |name: usize| locks.acquire(name.to_string(), ms(60_000));
        let acquired = futures::future::try_join_all((0..NAMES).map(acquire));
        let (acquired, ()) = tokio::join!(acquired, sleep(ms(DORMANT)));
        acquired.unwrap();
        format!("{locks:?}")
    })
}

#[track_caller]
fn assert_dormant(sim: &mut Simulation, mut holder: Receiver<String>) {
    sim.run_until(DORMANT + 100);
    let holder = holder.try_recv().unwrap();
    assert!(holder.contains(&format!("dormant: {NAMES},")), "{holder}");
}

fn locks_on(sim: &Simulation, master: usize) -> usize {
    let server = sim.world.masters[master].server();
    let is_lock = |name: &usize| server.store.get(name.to_string().as_bytes(), 0).is_some();
    (0..NAMES).filter(is_lock).count()
}

#[test]
fn s20_a_dormant_lock_is_set_on_a_master_that_restarted_unnoticed() {
    let mut sim = with_two_sets(3);
    let holder = crowd(&mut sim);
    sim.run_until(40);
    assert_eq!(locks_on(&sim, 0), NAMES);
    sim.world.network().set_path(0, 0, Flaw::HELD);
    sim.world.restart(0..1);
    assert_dormant(&mut sim, holder);
    assert_eq!(locks_on(&sim, 0), 0);

    sim.world.network().set_path(0, 0, Flaw::default());
    sim.run_until(DORMANT + 3_000);
    assert_eq!(locks_on(&sim, 0), NAMES);
}

#[test]
fn s20_a_dormant_lock_is_set_on_a_promoted_replica() {
    let mut sim = endpoint(false);
    let holder = crowd(&mut sim);
    assert_dormant(&mut sim, holder);
    promote_after(&mut sim, DORMANT + 100);
    assert_eq!(locks_on(&sim, 1), 0);
    sim.world.kill(0);
    sim.run_until(DORMANT + 3_000);
    assert_eq!(locks_on(&sim, 1), NAMES);
}
