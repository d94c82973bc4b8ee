//! What the tasks of one process know of each other keeps none of them waiting.

use std::future::IntoFuture;
use std::time::Duration;

use futures::future::join_all;
use redquorum::{LockError, Retry, Wait};
use tokio::time::{Instant, sleep, timeout};

use super::backoff::retry;
use crate::helpers::*;
use crate::support::kind::Kind;

/// Pauses that suit locks that are held for long, where masters don't tell.
fn patient() -> Retry {
    Retry::default().base(ms(10_000)).cap(ms(10_000))
}

/// The lease of a guard that is still around ended long ago: the lock is free, and
/// whoever asks for it has it at once.
#[tokio::test(start_paused = true)]
async fn a_guard_that_outlives_its_lease_keeps_nobody_of_its_process_waiting() {
    let (masters, redlock) = masters_and_client::<3>();
    let mut longest = Duration::ZERO;
    for _ in 0..10 {
        let expired = redlock.lock(KEY).ttl(ms(100)).await.unwrap();
        sleep(ms(200)).await;
        assert!(!expired.is_valid());
        assert_no_keys(&masters);
        let began = Instant::now();
        let request = redlock.lock(KEY).wait(Wait::Forever).retry(patient());
        let next = request.await.unwrap();
        longest = longest.max(began.elapsed());
        next.release().await.unwrap();
        drop(expired);
        redlock.settled().await;
    }
    assert!(
        longest < ms(10),
        "the lock was free, and had after {longest:?}"
    );
}

/// The same of a guard that is never dropped: for as long as the process lives.
#[tokio::test(start_paused = true)]
async fn a_guard_that_is_forgotten_keeps_nobody_waiting_after_its_lease() {
    let (masters, redlock) = masters_and_client::<3>();
    std::mem::forget(redlock.lock(KEY).ttl(ms(100)).await.unwrap());
    sleep(ms(3_600_000)).await;
    assert_no_keys(&masters);
    let mut longest = Duration::ZERO;
    for _ in 0..10 {
        let began = Instant::now();
        let request = redlock.lock(KEY).wait(ms(5_000)).retry(patient());
        let next = request.await.unwrap();
        longest = longest.max(began.elapsed());
        next.release().await.unwrap();
    }
    assert!(
        longest < ms(10),
        "the lock was free, and had after {longest:?}"
    );
}

/// A pause is what is between two attempts, so one attempt has none.
#[tokio::test(start_paused = true)]
async fn one_attempt_takes_no_pause_though_a_task_of_this_process_has_the_lock() {
    let redlock = redlock(&masters::<3>());
    let _held = redlock.lock(KEY).ttl(ms(3_600_000)).await.unwrap();
    let mut longest = Duration::ZERO;
    for _ in 0..10 {
        let began = Instant::now();
        let request = redlock.lock(KEY).wait(Wait::Forever);
        let refused = request.retry(patient().attempts(1)).await.unwrap_err();
        assert_matches!(refused, LockError::Taken { .. });
        longest = longest.max(began.elapsed());
    }
    assert!(longest < ms(10), "one attempt took {longest:?}");
}

#[tokio::test(start_paused = true)]
async fn a_lock_of_this_process_is_waited_for_without_asking_the_masters() {
    let (masters, redlock) = masters_and_client::<3>();
    let _held = redlock.lock(KEY).await.unwrap();
    for _ in 0..10 {
        timeout(ms(20), redlock.lock(KEY)).await.unwrap_err();
    }
    assert_eq!(executed(&masters), [1; 3]);
}

/// Tasks that asked at the same time would split the votes.
#[tokio::test(start_paused = true)]
async fn while_an_attempt_is_unanswered_one_more_task_tries_each_second() {
    let masters = masters::<3>();
    let redlock = builder(&masters).master_timeout(ms(5_000)).build().unwrap();
    for master in &masters {
        master.lose_replies(usize::MAX);
    }
    for _ in 0..10 {
        tokio::spawn(redlock.lock(KEY).into_future());
    }
    for attempts in 1..=2 {
        sleep(ms(999)).await;
        assert_eq!(executed(&masters), [attempts; 3]);
    }
}

/// Some of them try out of turn during the quarantine, and are told how long it will last.
#[tokio::test(start_paused = true)]
async fn tasks_that_have_waited_out_a_quarantine_follow_each_other_without_a_gap() {
    let work = ms(25);
    for kind in [Kind::Plain, Kind::Fenced, Kind::OneOf, Kind::Run] {
        for tasks in [2, 20, 64] {
            let (masters, redlock) = masters_and_client::<1>();
            restart(&masters[0]);
            let began = Instant::now();
            let turns = (0..tasks).map(async |task| {
                sleep(ms(10) * task).await;
                let held = kind.call(&redlock, KEY).acquire(Wait::Forever).await;
                sleep(work).await;
                held.unwrap().release().await.unwrap();
            });
            futures::future::join_all(turns).await;
            let idle = began.elapsed() - ms(10_000) - work * tasks;
            assert!(idle < ms(100), "{tasks} of {kind:?}: {idle:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn p3_tasks_with_a_long_backoff_hand_the_lock_on_at_once() {
    let request = redlock(&masters::<3>()).lock(KEY);
    let request = request.retry(retry(2, Duration::MAX));
    let began = Instant::now();
    join_all((0..64).map(async |number| {
        let _held = request.clone().await.unwrap();
        assert_eq!(began.elapsed(), ms(50 * number));
        sleep(ms(50)).await;
    }))
    .await;
}

/// The first in the queue of a process has its turn, and never polls.
#[tokio::test(start_paused = true)]
async fn a_request_that_is_kept_and_not_polled_delays_the_next_by_one_poll() {
    let request = redlock(&masters::<3>()).lock(KEY).wait(Wait::Forever);
    let lock = request.clone().await.unwrap();
    let mut kept = request.clone().into_future();
    timeout(ms(100), &mut kept).await.unwrap_err();
    let mut next = request.into_future();
    timeout(ms(100), &mut next).await.unwrap_err();
    lock.release().await.unwrap();
    for waiter in [next, kept] {
        let lock = timeout(ms(1_000), waiter).await.expect("it has its turn");
        lock.unwrap().release().await.unwrap();
    }
}
