//! With a minority down, a waiter needs the call of every master that is left.

use redquorum::Redlock;
use tokio::time::sleep;

use super::{connect, play, run_everywhere};
use crate::engine::clock::{ms, now};

/// The masters never free a key at the same moment, and a join that is timed for its end can come a
/// little too early. Here the second master keeps putting that end off.
#[test]
fn p3_a_fair_request_keeps_its_place_while_a_key_expires_on_one_master_after_the_other() {
    for lag in 1..=60 {
        play(3, async move |world| {
            let clients = [connect(world).await, connect(world).await];
            run_everywhere(world, "SET a theirs PX 9000");
            world.kill(2);
            let served_at = async |redlock: Redlock| {
                let _guard = redlock.lock("a").fair().await.unwrap();
                now()
            };
            let mut waiters = Vec::new();
            for redlock in clients {
                waiters.push(tokio::spawn(served_at(redlock)));
                sleep(ms(300)).await;
            }
            world.masters[0].run("DEL a");
            world.masters[0].notify(world);
            for _ in 0..lag {
                world.masters[1].run("PEXPIRE a 2");
                sleep(ms(1)).await;
            }
            let second = waiters.pop().unwrap().await.unwrap();
            let first = waiters.pop().unwrap().await.unwrap();
            assert!(first < second, "{lag} ms");
        });
    }
}
