//! Readers give way to a waiting writer, but not for long to a dead one (P3), and keep their
//! locks through a failover (S24).

use std::time::Duration;

use redquorum::{Redlock, Retry};
use redquorum_test_support::held::Held;
use redquorum_test_support::kind::Kind::{Plain, Shared};
use tokio::time::sleep;

use crate::engine::clock::ms;
use crate::engine::harness::Simulation;
use crate::engine::master::{Kept, Master};
use crate::engine::network::{Flaw, Health, Set};
use crate::engine::server::Next;
use crate::scenarios::failover::held_locks::{STALE, assert_kept, disconnect, promotion};
use crate::scenarios::waiting::{
    ROUND_TRIP, SETTLE, connect, five_masters, hold, longest, play, queue, run_everywhere,
    served_within, ten_turns,
};

/// The entry of a process that has died in the queue.
const DEAD_WRITER: &str = "ZADD {a}:queue 1 redquorum:00000000000a";

#[test]
fn p3_a_dead_writer_delays_readers_by_one_poll() {
    for is_still_shared in [false, true] {
        play(3, async move |world| {
            let share = hold(Shared.call(&connect(world).await, "a")).await;
            run_everywhere(world, DEAD_WRITER);
            let _share = is_still_shared.then_some(share);
            let reader = connect(world).await;
            let mut shares = Vec::new();
            for limit in [ms(1_000) + SETTLE, 3 * ROUND_TRIP] {
                let request = reader.lock("a").shared();
                let waiter = tokio::spawn(async { Held::One(request.await.unwrap()) });
                shares.push(served_within(limit, waiter).await);
            }
        });
    }
}

/// An entry that has stayed on a minority must not keep readers out.
#[test]
fn a_reader_gives_way_only_if_too_many_masters_have_a_waiter() {
    play(5, async |world| {
        let redlock = connect(world).await;
        let mut refusals = Vec::new();
        for master in &world.masters {
            master.subscribe_for_good("redquorum:00000000000a");
            master.run(DEAD_WRITER);
            refusals.push(redlock.lock("a").shared().try_once().await.is_err());
            sleep(SETTLE).await;
        }
        assert_eq!(refusals[..3], [false, false, true]);
    });
}

#[test]
fn p3_a_writer_that_came_while_a_master_was_away_joins_its_queue() {
    play(5, async |world| {
        let reader = connect(world).await;
        let share = hold(Shared.call(&reader, "a")).await;
        let write = Plain.call(&connect(world).await, "a");
        let first = &world.masters[0];
        first.kill(world, false);
        let writer = queue(write).await;
        first.go_on(world, Next::Restarted, Kept::All);
        assert!(!first.has_queue());
        sleep(ms(1_000)).await;
        assert!(first.has_queue());
        let refused = reader.lock("a").shared().try_once().await.unwrap_err();
        assert!(refused.is_busy(), "{refused}");
        drop(share);
        served_within(3 * ROUND_TRIP, writer).await;
    });
}

#[test]
fn p3_a_writer_waits_only_for_the_readers_that_came_first() {
    const READ: Duration = ms(40);
    let read = async |redlock: Redlock, number: usize| {
        sleep(READ * number as u32 / 32).await;
        loop {
            let _share = redlock.lock("a").shared().await.unwrap();
            sleep(READ).await;
        }
    };
    for clients in [1, 2] {
        let longest = longest(five_masters(clients), 8, ten_turns, read, |_| {});
        // Readers that queued during the last write are ahead, and enter one after another.
        assert!(longest <= READ + 12 * ROUND_TRIP, "{clients}: {longest:?}");
    }
}

#[test]
fn p3_a_writer_that_is_cut_off_from_a_master_is_not_starved_by_readers() {
    let mut sim = Simulation::of(3);
    const AWAY: usize = 2;
    sim.world.network().set_path(1, AWAY, Flaw::DEAF);
    sim.start(0, async |redlock| {
        let read = async |start| {
            sleep(ms(start)).await;
            for _ in 0..100 {
                let _share = redlock.lock("r0").ttl(ms(300)).shared().await.unwrap();
                sleep(ms(200)).await;
            }
        };
        tokio::join!(biased; read(0), read(100));
    });
    let mut written = sim.start(1, async |redlock| {
        sleep(ms(50)).await;
        redlock.lock("r0").await.is_ok()
    });
    sim.run_until(1_000);
    assert_eq!(written.try_recv(), Ok(true));
}

/// Behind a short TTL, no sleep of the waiter lasts for a whole poll interval.
#[test]
fn p3_a_waiter_returns_to_a_master_behind_a_short_ttl() {
    let mut sim = Simulation::of(3);
    const AWAY: usize = 2;
    let _held = sim.start(0, async |redlock| {
        redlock.lock("r0").ttl(ms(300)).auto_extend().await
    });
    sim.start(1, async |redlock| {
        sleep(ms(50)).await;
        redlock.lock("r0").await
    });
    sim.run_until(0);
    sim.world.network().set_path(1, AWAY, Flaw::DEAF);
    sim.run_until(1_000);
    let queues = Vec::from_iter(sim.world.masters.iter().map(Master::has_queue));
    assert!(queues.contains(&true) && !queues[AWAY], "{queues:?}");
    sim.world.network().set_path(1, AWAY, Flaw::default());
    sim.run_until(6_000);
    assert!(sim.world.masters[AWAY].has_queue());
}

/// The new primary refuses writes until it has a replica.
#[test]
fn s24_a_reader_that_cannot_remove_a_stale_key_yet_keeps_its_lock() {
    let (mut sim, is_kept) = promotion(true, true);
    sim.world.masters[1].plant("r0", STALE);
    disconnect(&sim, &[Set::Caller, Set::Library]);
    sim.run_until(5_000);
    assert!(!sim.lines(&[STALE, "NOREPLICAS"]).is_empty());
    sim.world.masters[1].set_replicas(1);
    assert_kept(&mut sim, is_kept);
}

/// The first attempt finds no quorum, so it knows of no holder to queue behind. Readers then keep
/// the lock busy, and yield only to a writer that is in the queue.
#[test]
fn p3_a_read_that_finds_the_lock_busy_puts_a_paced_request_into_the_queue() {
    play(3, async |world| {
        for _ in 0..2 {
            let reader = connect(world).await;
            tokio::spawn(async move {
                loop {
                    let _share = reader.lock("a").shared().await;
                    sleep(ms(40)).await;
                }
            });
            sleep(ms(20)).await;
        }
        let retry = Retry::default().attempts(64).base(ms(3_600_000));
        let request = connect(world).await.lock("a").ttl(ms(500));
        let request = request.retry(retry.cap(ms(3_600_000)));
        world.set_health_of_all(Health::Stalled);
        let writer = tokio::spawn(async { Held::One(request.await.unwrap()) });
        sleep(ms(100)).await;
        world.set_health_of_all(Health::Up);
        served_within(ms(1_200), writer).await;
    });
}
