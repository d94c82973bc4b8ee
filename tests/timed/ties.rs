//! Several processes that ask for one lock at the same moment: one of them has it.

use crate::support;

use std::time::Duration;

use futures::future::join_all;
use redquorum::{LockError, Redlock};
use support::fleet::Fleet;

const SECOND: Duration = Duration::from_secs(1);

/// How often they meet. `REDQUORUM_TIES=200` for more.
fn meetings() -> usize {
    let wanted = std::env::var("REDQUORUM_TIES").ok();
    wanted.and_then(|count| count.parse().ok()).unwrap_or(25)
}

/// Each has connections of its own, which are made when it asks.
async fn one_of_ten_has_it(masters: usize) {
    let fleet = Fleet::start(masters).await;
    for meeting in 0..meetings() {
        let builder = support::builder()
            .masters(fleet.urls())
            .connect_timeout(5 * SECOND);
        let processes: Vec<Redlock> = (0..10).map(|_| builder.clone().build().unwrap()).collect();
        let asking = processes.iter().map(|process| process.lock("a").try_once());
        let answers = join_all(asking).await;
        let winners = answers.iter().filter(|answer| answer.is_ok()).count();
        assert_eq!(winners, 1, "{meeting}: {answers:?}");
        let taken = |answer: &&Result<_, _>| matches!(answer, Err(LockError::Taken { .. }));
        assert_eq!(answers.iter().filter(taken).count(), 9, "{answers:?}");
        for lock in answers.into_iter().flatten() {
            lock.release().await.unwrap();
        }
        fleet.assert_free("a", 5 * SECOND).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_ten_that_ask_three_masters_at_once_has_the_lock() {
    let _peace = support::machine::alone().await;
    one_of_ten_has_it(3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_ten_that_ask_five_masters_at_once_has_the_lock() {
    let _peace = support::machine::alone().await;
    one_of_ten_has_it(5).await;
}
