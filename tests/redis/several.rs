//! Several locks at once, which the tasks of several processes want in any order.

use crate::support;

use std::time::Duration;

use futures::future::join_all;
use support::crowd::connected;
use support::fleet::Fleet;
use support::rng::random;
use tokio::time::{sleep, timeout};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_that_want_any_two_of_ten_locks_never_deadlock() {
    let _peace = support::machine::busy().await;
    let fleet = Fleet::start(5).await;
    let processes = join_all((0..4).map(|_| connected(&fleet))).await;
    let work = async |task: usize| {
        for _ in 0..20 {
            let names = [(); 2].map(|()| (random() % 10).to_string());
            let request = processes[task % 4].lock_all(names);
            let held = timeout(Duration::from_secs(10), request).await;
            let held = held.expect("there is no deadlock").unwrap();
            sleep(Duration::from_millis(2)).await;
            held.release().await.unwrap();
        }
    };
    join_all((0..20).map(&work)).await;
}
