//! P2 after connections have died without a FIN or RST, as when a firewall forgets them.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use redquorum::Wait;
use tokio::time::sleep;

use super::clock::ms;
use super::network::{Flaw, Health};
use super::scene::{self, Scene};
use super::setting::Setting;
use crate::support::kind::Kind;

/// Connections that have stood for so long that a lost one is made anew at once.
const SETTLED: u64 = 1_000;

fn forget_connections(scene: &Scene, first_master: usize) {
    for master in &scene.world.masters[first_master..] {
        forget(scene, master.connections());
    }
}

fn forget(scene: &Scene, connections: Vec<usize>) {
    let dead = Flaw {
        deaf: true,
        ..Flaw::default()
    };
    for connection in connections {
        scene.world.network().spoil(connection, dead);
    }
}

/// One client tries a lock once, just after its connections have died, except to the first `spared`
/// masters.
fn assert_is_granted(mut scene: Scene, spared: usize, kind: Kind, ttl: u64, case: &str) {
    let mut held = scene.start(0, async move |redlock| {
        sleep(ms(SETTLED + 10)).await;
        let call = kind.call(redlock, "a").ttl(ms(ttl));
        call.acquire(Wait::No).await.map(drop)
    });
    scene.run_until(SETTLED);
    forget_connections(&scene, spared);
    scene.run_until(SETTLED + 1_500);
    if let Err(error) = held.try_recv().expect(case) {
        panic!("{kind:?}, {case}: {error}");
    }
}

#[test]
fn p2_a_single_attempt_with_a_short_ttl_replaces_dead_connections() {
    for kind in Kind::all_but(&[Kind::Blocking]) {
        for masters in [1, 3] {
            let scene = Scene::new(scene::setting(masters));
            assert_is_granted(scene, 0, kind, 1_500, &format!("{masters} masters"));
        }
    }
}

/// The distant masters' replies are not overdue after 50 ms.
#[test]
fn p2_a_single_attempt_replaces_dead_connections_within_the_master_timeout() {
    for (spared, each_way) in [
        (0, [0; 3]),
        (0, [15; 3]),
        (0, [15, 15, 100]),
        (1, [0, 0, 120]),
    ] {
        let scene = Scene::new(Setting {
            master_timeout: Some(ms(500)),
            ..scene::setting(3)
        });
        for (master, delay) in each_way.into_iter().enumerate() {
            scene.delay(0, master, ms(delay));
        }
        assert_is_granted(scene, spared, Kind::Plain, 10_000, &format!("{each_way:?}"));
    }
}

/// A new connection would be no faster, so the old one stays, and so does its attempt.
#[test]
fn p2_a_stalled_master_keeps_its_connections() {
    let mut scene = Scene::new(scene::setting(1));
    let mut held = scene.start(0, async |redlock| {
        sleep(ms(SETTLED + 10)).await;
        redlock.lock("a").try_once().await.map(drop)
    });
    let connections = |scene: &Scene| BTreeSet::from_iter(scene.world.masters[0].connections());
    scene.run_until(SETTLED);
    let before = connections(&scene);
    scene.world.network().set_master(0, Health::Stalled);
    scene.run_until(SETTLED + 800);
    assert_eq!(connections(&scene).len(), before.len() + 1);
    scene.world.network().set_master(0, Health::Up);
    scene.run_until(SETTLED + 1_000);
    held.try_recv().unwrap().unwrap();
    assert!(connections(&scene).is_superset(&before));
}

/// The round could wait out its timeout for the hung master, though a new attempt needs none of it.
#[test]
fn p2_a_hung_master_does_not_delay_the_attempt_over_a_replaced_connection() {
    let mut scene = Scene::new(scene::setting(3));
    let mut held = scene.start(0, async |redlock| {
        sleep(ms(SETTLED + 10)).await;
        redlock.lock("a").try_once().await.map(drop)
    });
    scene.run_until(SETTLED);
    forget_connections(&scene, 2);
    scene.world.network().set_master(1, Health::Stalled);
    scene.run_until(SETTLED + 150);
    held.try_recv().unwrap().unwrap();
}

/// The last replies took as long as the stall, which says nothing about a connection that is dead.
#[test]
fn p2_a_busy_connection_that_dies_right_after_a_stall_is_replaced_at_once() {
    let mut scene = Scene::new(scene::setting(1));
    let mut done = scene.start(0, async |redlock| {
        sleep(ms(SETTLED + 10)).await;
        let cycle = |name: usize| redlock.lock(name.to_string()).hold(async |_| {});
        try_join_all((0..200).map(cycle)).await.map(drop)
    });
    scene.run_until(SETTLED);
    let old = scene.world.masters[0].connections();
    for (until, health) in [(0, Health::Stalled), (900, Health::Up)] {
        scene.run_until(SETTLED + until);
        scene.world.network().set_master(0, health);
    }
    scene.run_until(SETTLED + 901);
    forget(&scene, old);
    scene.run_until(SETTLED + 1_600);
    done.try_recv().unwrap().unwrap();
}

/// Master 2 grants the lock and then stalls, so only the first attempt can win.
#[test]
fn p2_an_attempt_keeps_waiting_for_a_slow_master_if_a_broken_one_stays_down() {
    let mut scene = Scene::new(scene::setting(3));
    let mut held = scene.start(0, async |redlock| {
        sleep(ms(SETTLED + 10)).await;
        redlock.lock("a").try_once().await.map(drop)
    });
    let world = scene.world.clone();
    for (master, time) in [(0, 0), (1, 0), (2, 30)] {
        scene.run_until(SETTLED + time);
        world.network().set_master(master, Health::Stalled);
    }
    scene.run_until(SETTLED + 80);
    world.masters[1].kill(&world, false);
    scene.run_until(SETTLED + 300);
    world.network().set_master(0, Health::Up);
    scene.run_until(SETTLED + 310);
    held.try_recv().unwrap().unwrap();
}
