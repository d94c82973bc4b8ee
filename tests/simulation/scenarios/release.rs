//! Releases that are late, refused or missed: their results (P4), and how often they are repeated.
//! A release also ends an extension (S12), and reaches a waiter after a stall (P3).

use std::future::pending;
use std::time::Duration;

use futures::FutureExt;
use futures::future::try_join_all;
use redquorum::{HoldError, Redlock, ReleaseError};
use tokio::time::{sleep, timeout};

use crate::engine::clock::{ms, now};
use crate::engine::harness::{
    LATENCY, Simulation, connected, connections, find_failover, find_healthy, run_script, stall,
    with_two_sets,
};
use crate::engine::network::{Flaw, Health};
use crate::engine::scheduler::Scheduler;
use crate::scenarios::outage::{ROUND_TRIP, stall_all};
use crate::workload::client;
use crate::workload::failover_plan::{Plan, Route};
use crate::workload::setting::{DEFAULT_TTL, Setting};

/// The masters stop a second after the task has begun, and go on 0.3 s after its first lease.
fn stalled_beyond_the_lease<T: 'static>(
    masters: usize,
    task: impl AsyncFnOnce(&Redlock) -> T + 'static,
) -> T {
    let mut sim = Simulation::of(masters);
    let mut result = sim.start(0, task);
    sim.run_until(1_000);
    sim.world.set_health_of_all(Health::Stalled);
    sim.run_until(10_300);
    sim.world.set_health_of_all(Health::Up);
    sim.run_until(11_000);
    result.try_recv().unwrap()
}

const LAST_MOMENT: Duration = DEFAULT_TTL.saturating_sub(ms(400));

#[test]
fn p4_a_section_keeps_its_value_if_the_key_expires_during_the_release() {
    for masters in [1, 3] {
        let held = stalled_beyond_the_lease(masters, async |redlock| {
            let section = async |_| sleep(LAST_MOMENT).map(|()| 7).await;
            redlock.lock("a").hold(section).await
        });
        assert_eq!(held.map_err(|error: HoldError<_>| error.to_string()), Ok(7));
    }
}

#[test]
fn p4_a_release_is_unconfirmed_if_the_key_expires_before_it_is_executed() {
    for (masters, is_shared) in [(1, false), (3, false), (3, true)] {
        let released = stalled_beyond_the_lease(masters, async move |redlock| {
            let guard = match is_shared {
                true => redlock.lock("a").shared().await,
                false => redlock.lock("a").await,
            };
            sleep(LAST_MOMENT).await;
            guard.unwrap().release().await
        });
        let error = released.unwrap_err();
        assert!(matches!(error, ReleaseError::Unconfirmed { .. }), "{error}");
        assert!(error.to_string().contains("may have expired"), "{error}");
    }
}

/// Master 0 lacks the key, and master 1 removes it at once. The release waits for master 2, which
/// answers only after the lease. If master 0 had granted the lock, master 2 may have lost it too.
#[test]
fn p4_a_reply_after_the_lease_leaves_a_release_unconfirmed_only_beside_a_deletion() {
    for is_deleted in [false, true] {
        let mut sim = Simulation::with_timeout(3, Some(2_000));
        if !is_deleted {
            sim.world.masters[0].plant("a", "theirs");
        }
        let mut released = sim.start(0, async |redlock| {
            let guard = redlock.lock("a").ttl(ms(10_000)).await.unwrap();
            sleep(LAST_MOMENT).await;
            guard.release().await
        });
        sim.run_until(9_000);
        sim.world.set_health(2, Health::Stalled);
        if is_deleted {
            sim.world.masters[0].run("DEL a");
        }
        sim.run_until(10_300);
        sim.world.set_health(2, Health::Up);
        sim.run_until(11_000);
        match released.try_recv().unwrap() {
            Ok(_) => assert!(!is_deleted),
            Err(ReleaseError::Unconfirmed { .. }) => assert!(is_deleted),
            Err(error) => panic!("{error}"),
        }
    }
}

/// A release that fails in its queue is repeated without the queue. That is useless here, and would
/// double the commands of every retry.
#[test]
fn p3_a_primary_that_refuses_all_writes_gets_each_release_in_one_form() {
    let is_wanted = |plan: &Plan| plan.route == Route::Endpoint && plan.needs_replica;
    let mut sim = Simulation::new(Setting {
        old: false,
        ..find_failover(is_wanted)
    });
    sim.world.masters[0].set_replicas(2);
    sim.start(0, async |redlock| {
        let _guard = redlock.lock("r0").await.unwrap();
        sleep(ms(200)).await;
    });
    sim.run_until(100);
    sim.world.masters[0].set_replicas(0);
    sim.run_until(1_000);
    assert!(sim.lines(&["3 r0 {r0}:queue", "NOREPLICAS"]).len() >= 2);
    // The holder knows of no waiter, so only its first release is a plain one.
    assert_eq!(sim.lines(&["1 r0", "NOREPLICAS"]).len(), 1);
}

/// The outage begins in one second, and its releases are repeated in the next.
#[test]
fn p3_missed_releases_count_for_an_outage_that_covers_no_whole_second() {
    let mut sim = with_two_sets(1);
    sim.start(0, async |redlock| {
        let requests = (0..70).map(|_| redlock.lock("r0").shared().into_future());
        let shares = try_join_all(requests).await.unwrap();
        sleep(ms(1_100) - now()).await;
        for share in shares {
            drop(share);
            sleep(ms(2)).await;
        }
        sleep(ms(2_600) - now()).await;
        for _ in 0..20 {
            redlock.lock("r0").await.unwrap().release().await.unwrap();
        }
    });
    sim.run_until(550);
    sim.world.set_health(0, Health::Stalled);
    sim.run_until(2_000);
    // Only releases without a reply are repeated.
    sim.world.reset_connections(0);
    sim.world.set_health(0, Health::Up);
    sim.run_until(3_000);
    assert!(!sim.lines(&["would fail without MissedReleases"]).is_empty());
    assert_eq!(sim.world.masters[0].keys(), [""; 0]);
}

/// A server answers its connections in any order. The ping on the library's connection decides about
/// the retry, so if its reply comes first, the release is sent once more.
#[test]
fn p5_a_release_that_is_answered_late_is_sent_again_only_if_its_reply_comes_last() {
    for (late_connection, releases) in [(0, 1), (1, 2)] {
        let mut sim = with_two_sets(1);
        sim.start(0, async |redlock| {
            let _guard = redlock.lock("late").await.unwrap();
            sleep(ms(100)).await;
        });
        sim.run_until(10);
        let late = connections(&sim.world)[late_connection];
        sim.world.network().spoil(late, Flaw::delayed(ms(10)));
        stall(&mut sim, 50, 450);
        sim.run_until(2_000);
        assert_eq!(sim.lines(&["EVAL", " late "]).len(), releases);
        assert_eq!(sim.world.masters[0].keys(), [""; 0]);
    }
}

#[test]
fn p3_a_waiter_gets_a_lock_that_is_released_during_a_stall() {
    run_script(async |world| {
        let guard = connected(world).await.lock("a").await.unwrap();
        let mut waiting = connected(world).await.lock("a").into_future();
        timeout(ms(100), &mut waiting).await.unwrap_err();
        let waiting = timeout(ms(500) + 5 * ROUND_TRIP, waiting);
        let ((), released, next) = tokio::join!(biased; stall_all(world), guard.release(), waiting);
        released.unwrap();
        assert!(next.unwrap().unwrap().is_valid());
    });
}

/// An extension that waits for a hung master ends with its lease, and so keeps no connection open.
#[test]
fn s12_an_extension_ends_at_the_release() -> Result<(), String> {
    let (world, mut scheduler) =
        Scheduler::of(find_healthy(LATENCY, |each| each.masters == 3), false);
    let shared = world.clone();
    let released = DEFAULT_TTL / 3 + ms(200);
    scheduler.start(0, async move {
        let redlock = client::redlock(&shared, 0);
        let guard = redlock.lock("a").auto_extend().await.unwrap();
        sleep(released - now()).await;
        guard.release().await.unwrap();
        drop(redlock);
        pending().await
    });
    scheduler.run_until(ms(2_000))?;
    world.set_health(2, Health::Stalled);
    scheduler.run_until(released + ms(200))?;
    assert_eq!(world.masters[0].connections().len(), 0);
    Ok(())
}
