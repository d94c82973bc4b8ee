//! Processes that want the same lock again and again: each gets it.

use crate::support;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use support::crowd::{busy, connected};
use support::fleet::Fleet;
use support::machine::Watch;
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// What one waits for in turn with another process, at the median. That gives way
/// after 10 ms.
const TURN: Duration = Duration::from_millis(50);

/// Another process has its turn soon, at the median.
async fn assert_turns_beside(tasks: usize) {
    let fleet = Fleet::start(3).await;
    let (here, there) = (connected(&fleet).await, connected(&fleet).await);
    let machine = Watch::begin();
    let over = Arc::default();
    let busy = busy(&here, tasks, &over);
    let mut waits = Vec::new();
    for _ in 0..15 {
        let began = Instant::now();
        if let Ok(lock) = timeout(SECOND, there.lock("a").into_future()).await {
            lock.unwrap().release().await.unwrap();
        }
        waits.push(began.elapsed());
        sleep(SECOND / 50).await;
    }
    over.store(true, Ordering::Relaxed);
    let mut turns = 0;
    for task in busy {
        turns += task.await.unwrap();
    }
    waits.sort();
    println!("{tasks} tasks had it {turns} times; the other process waited {waits:?}");
    machine.assert_within(TURN, waits[waits.len() / 2]);
}

#[tokio::test]
async fn a_process_of_one_task_lets_others_have_their_turn() {
    let _peace = crate::support::machine::alone().await;
    assert_turns_beside(1).await;
}

#[tokio::test]
async fn a_process_of_many_tasks_lets_others_have_their_turn() {
    let _peace = crate::support::machine::alone().await;
    assert_turns_beside(8).await;
}
