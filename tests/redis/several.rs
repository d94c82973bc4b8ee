//! Several locks at once, which the tasks of several processes want in any order.

use std::time::Duration;

use futures::future::join_all;
use redquorum::Wait;
use tokio::time::sleep;

use crate::support::fleet::Fleet;
use crate::support::rng::random;
use crate::support::wait::{LONG_TTL, finished};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_that_want_any_two_of_five_locks_never_deadlock() {
    let fleet = Fleet::start(3).await;
    let processes = join_all((0..4).map(|_| fleet.client())).await;
    let work = async |task: usize| {
        for _ in 0..10 {
            let names = [(); 2].map(|()| (random() % 5).to_string());
            let request = processes[task % 4].lock_all(names).ttl(LONG_TTL);
            let held = request.wait(Wait::Forever).await.unwrap();
            sleep(Duration::from_millis(2)).await;
            held.release().await.unwrap();
        }
    };
    finished(join_all((0..12).map(&work))).await;
}
