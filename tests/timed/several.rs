//! Several locks at once, which the tasks of several processes want in any order.

use crate::support;

use std::time::{Duration, Instant};

use redquorum::Redlock;
use support::crowd::connected;
use support::fleet::Fleet;
use support::server::random;
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
const SECTION: Duration = Duration::from_millis(2);

/// Takes so many of ten locks at a time, again and again; says how often.
async fn turns(redlock: Redlock, locks: usize) -> usize {
    let began = Instant::now();
    let mut turns = 0;
    while began.elapsed() < 3 * SECOND {
        let names = (0..locks).map(|_| format!("{}", random() % 10));
        let held = timeout(10 * SECOND, redlock.lock_all(names).into_future()).await;
        let held = held.expect("there is no deadlock").unwrap();
        sleep(SECTION).await;
        held.release().await.unwrap();
        turns += 1;
    }
    turns
}

async fn turns_of_all(processes: &[Redlock], locks: usize) -> usize {
    let mut tasks = Vec::new();
    for redlock in processes {
        for _ in 0..5 {
            tasks.push(tokio::spawn(turns(redlock.clone(), locks)));
        }
    }
    let mut all = Vec::new();
    for task in tasks {
        all.push(task.await.unwrap());
    }
    println!("{locks} of ten locks at a time: {all:?}");
    assert!(all.iter().all(|turns| *turns > 0), "{all:?}");
    all.iter().sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_wants_two_locks_at_a_time_has_half_as_many_as_with_one() {
    let _peace = support::machine::alone().await;
    let fleet = Fleet::start(5).await;
    let mut processes = Vec::new();
    for _ in 0..4 {
        processes.push(connected(&fleet).await);
    }
    let one = turns_of_all(&processes, 1).await;
    let two = turns_of_all(&processes, 2).await;
    let of_two = 2 * two;
    println!("{one} locks one by one, {of_two} two at a time");
    assert!(2 * of_two >= one, "{of_two} locks instead of {one}");
}
