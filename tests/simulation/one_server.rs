//! The pauses that `docs/one-server.md` gives for a restart, for clients that make single attempts.

use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::time::sleep;

use super::clock::{ms, now};
use super::master::Kept;
use super::restarts::with_max_pause;
use super::scene::{BEGIN, Scene, setting};
use super::server::Next;
use super::setting::Setting;

/// Checks how many milliseconds after a restart a busy and a new process get a lock. An idle one
/// makes its only attempt at the end of that range.
fn assert_pause(flushes: bool, max_pause: Duration, expected: RangeInclusive<u128>) {
    // The uptime is in whole seconds, and the pauses between reconnects grow.
    for downtime in [10, 250, 1_490, 1_510, 5_750] {
        let mut scene = Scene::new(Setting {
            durable: vec![flushes],
            ..setting(1)
        });
        let restarted = 1_000 + downtime;
        let start = |scene: &mut Scene, client: usize| {
            let world = scene.world.clone();
            scene.start(client, async move |_| {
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
        let world = scene.world.clone();
        let mut idle = scene.start(2, async move |_| {
            let redlock = with_max_pause(&world, 2, max_pause);
            drop(redlock.lock("idle").try_once().await.unwrap());
            sleep(BEGIN + ms(limit) - now()).await;
            redlock.lock("idle").try_once().await.map(drop)
        });
        let busy = start(&mut scene, 0);
        scene.run_until(1_000);
        scene.world.masters[0].kill(&scene.world, false);
        scene.run_until(restarted);
        let kept = if flushes { Kept::All } else { Kept::Nothing };
        scene.world.masters[0].go_on(&scene.world, Next::Restarted, kept);
        let new = start(&mut scene, 1);
        scene.run_until(limit + 1_000);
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
