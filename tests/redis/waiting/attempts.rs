//! Waiters make no needless attempts.

use std::time::Instant;

use futures::future::join_all;
use redquorum::{LockError, Retry, Wait};
use tokio::time::sleep;

use super::{call, ms};
use crate::support::fleet::Fleet;
use crate::support::kind::Kind::Plain;
use crate::support::wait::finished;

/// One has a key that nobody releases, and one refuses writes: two of three look free.
#[tokio::test]
async fn masters_that_look_free_and_refuse_are_not_asked_in_a_tight_loop() {
    let fleet = Fleet::start(3).await;
    let processes = join_all((0..3).map(|_| fleet.client())).await;
    fleet[0].run("SET Plain orphan EX 3600").await;
    fleet[1].run("CONFIG SET min-replicas-to-write 1").await;
    let turn = |redlock| call(Plain, redlock).hold(Wait::Forever, || ());
    let turns = tokio::spawn(join_all(processes.iter().map(turn)));
    sleep(ms(500)).await;
    let began = Instant::now();
    let before = fleet[2].commandstats("set").await;
    sleep(ms(2_000)).await;
    let attempts = fleet[2].commandstats("set").await - before;
    let rate = attempts as f64 / began.elapsed().as_secs_f64();
    assert!(rate <= 150.0, "{rate} attempts a second");
    assert!(!turns.is_finished());
    fleet[0].wipe().await;
    for turn in finished(turns).await.unwrap() {
        turn.unwrap();
    }
}

#[tokio::test]
async fn no_more_attempts_are_made_than_are_allowed() {
    let fleet = Fleet::start(1).await;
    let redlock = fleet.client().await;
    fleet[0].run("SET a theirs EX 3600").await;
    for most in 1..6 {
        let before = fleet[0].commandstats("set").await;
        let request = redlock.lock("a").retry(Retry::default().attempts(most));
        let request = tokio::spawn(request.wait(Wait::Forever).into_future());
        // Each change of the key wakes the waiter.
        let touch = async {
            while !request.is_finished() {
                fleet[0].run("EXPIRE a 3600").await;
                sleep(ms(20)).await;
            }
        };
        finished(touch).await;
        let refused = request.await.unwrap().unwrap_err();
        assert_matches!(refused, LockError::Taken { .. });
        let attempts = fleet[0].commandstats("set").await - before;
        assert!(attempts <= most.into(), "{attempts} of {most}");
    }
}
