//! With a minority down, a waiter needs the call of every master that is left.

use redquorum::Redlock;
use tokio::time::sleep;

use super::{connect, play, run_everywhere};
use crate::engine::clock::{ms, now};

#[test]
fn p3_a_waiter_keeps_its_place_while_a_key_expires_on_one_master_after_the_other() {
    for masters in [3, 5] {
        for is_fair in [false, true] {
            for lag in 1..=60 {
                assert_first_waiter_is_served_first(masters, is_fair, lag);
            }
        }
    }
}

/// The masters never free a key at the same moment, and a join that is timed for its end can come a
/// little too early. Here the first master keeps putting that end off, for `lag` milliseconds.
fn assert_first_waiter_is_served_first(masters: usize, is_fair: bool, lag: u64) {
    play(masters, async move |world| {
        let clients = [connect(world).await, connect(world).await];
        run_everywhere(world, "SET a theirs PX 9000");
        let quorum = masters / 2 + 1;
        (quorum..masters).for_each(|master| world.kill(master));
        let served_at = |redlock: Redlock| async move {
            let request = redlock.lock("a");
            let request = if is_fair { request.fair() } else { request };
            let _guard = request.await.unwrap();
            now()
        };
        let mut waiters = Vec::new();
        for redlock in clients {
            waiters.push(tokio::spawn(served_at(redlock)));
            sleep(ms(300)).await;
        }
        for master in &world.masters[1..quorum] {
            master.run("DEL a");
            master.notify(world);
        }
        for _ in 0..lag {
            world.masters[0].run("PEXPIRE a 2");
            sleep(ms(1)).await;
        }
        let second = waiters.pop().unwrap().await.unwrap();
        let first = waiters.pop().unwrap().await.unwrap();
        assert!(
            first < second,
            "{masters} masters, fair: {is_fair}, {lag} ms"
        );
    });
}
