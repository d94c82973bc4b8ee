//! When a request gives up waiting, and what its error says of the wait.

use std::time::Duration;

use redquorum::{LockError, MemoryMaster, Retry, Wait};
use tokio::time::{Instant, sleep};

use super::backoff::retry;
use crate::acquire::rounds::{ROUND, contested, tokens_and_attempts};
use crate::helpers::*;

#[tokio::test(start_paused = true)]
async fn without_waiting_there_is_one_attempt() {
    let masters = masters::<3>();
    take_elsewhere(&masters, None);
    let redlock = redlock(&masters);
    let began = Instant::now();
    for refused in [
        redlock.lock(KEY).wait(Wait::No).await,
        redlock.lock(KEY).try_once().await,
        redlock.lock(KEY).wait(Wait::Forever).try_once().await,
    ] {
        let refused = refused.unwrap_err();
        assert_matches!(refused, LockError::Taken { .. });
    }
    assert_eq!(began.elapsed(), Duration::ZERO);
    assert_eq!(executed(&masters), [6; 3], "three times taken and released");
}

#[tokio::test(start_paused = true)]
async fn the_wait_ends_on_time_and_says_how_it_was_spent() {
    let masters = masters::<3>();
    take_elsewhere(&masters, None);
    for wait in [1, 7, 100, 1000] {
        let before = masters[0].executed();
        let began = Instant::now();
        let refused = redlock(&masters).lock(KEY).wait(ms(wait)).await;
        assert_eq!(began.elapsed(), ms(wait));
        let Err(LockError::WaitedTooLong {
            waited,
            attempts,
            last,
        }) = refused
        else {
            panic!("{refused:?}");
        };
        assert_eq!(waited, ms(wait));
        assert_eq!(masters[0].executed() - before, 2 * attempts as usize);
        assert!(attempts >= 2, "the last one is at the end");
        assert_matches!(*last, LockError::Taken { .. });
    }
}

#[tokio::test(start_paused = true)]
async fn the_wait_ends_with_the_attempt_under_way_at_the_latest() {
    let masters = masters::<3>();
    masters
        .iter()
        .for_each(|master| master.lose_requests(usize::MAX));
    let redlock = redlock(&masters);
    for wait in [1, 49, 51, 200, 333] {
        let began = Instant::now();
        let refused = redlock.lock(KEY).wait(ms(wait)).await;
        assert!(refused.is_err());
        let spent = began.elapsed();
        assert!(spent >= ms(wait) && spent <= ms(wait + 50), "{spent:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_for_ever_outlasts_another_owner_and_a_time_without_masters() {
    let masters = masters::<3>();
    let long = Duration::from_secs(300);
    take_elsewhere(&masters, Some(long));
    let redlock = redlock(&masters);
    let began = Instant::now();
    let lock = redlock.lock(KEY).wait(Wait::Forever).await.unwrap();
    assert!(began.elapsed() >= long);
    lock.release().await.unwrap();

    masters.iter().for_each(MemoryMaster::kill);
    let restarted = masters.clone();
    tokio::spawn(async move {
        sleep(long).await;
        restarted.iter().for_each(MemoryMaster::restart);
    });
    let began = Instant::now();
    let lock = redlock.lock(KEY).wait(Wait::Forever).await.unwrap();
    assert!(began.elapsed() >= long);
    assert!(lock.is_valid());
}

#[tokio::test(start_paused = true)]
async fn attempts_are_counted_with_the_first() {
    let masters = masters::<3>();
    take_elsewhere(&masters, None);
    for most in 1..5 {
        let before = masters[0].executed();
        let request = redlock(&masters).lock(KEY).wait(Wait::Forever);
        let refused = request.retry(Retry::default().attempts(most)).await;
        assert_matches!(refused, Err(LockError::Taken { .. }));
        assert_eq!(masters[0].executed() - before, 2 * most as usize);
    }
}

/// It is not given up for another one. In some of these waits, there is one at the end.
#[tokio::test(start_paused = true)]
async fn an_attempt_that_is_under_way_when_the_wait_is_over_is_the_last_one() {
    for wait in 100..200 {
        let masters = contested();
        let began = Instant::now();
        let (tokens, attempts) = tokens_and_attempts(&masters, ms(wait)).await;
        assert_eq!(tokens, attempts as usize, "in {wait} ms");
        let late = began.elapsed().saturating_sub(ms(wait));
        // The attempt, and two reads that explain a foreign value.
        assert!(late <= 3 * ROUND + ms(2), "{late:?} after {wait} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn attempts_that_use_up_their_validity_without_votes_count_for_max_outage() {
    for hung in [2, 3] {
        let masters = masters::<3>();
        masters[..hung].iter().for_each(|master| master.stall());
        let redlock = builder(&masters).min_validity(ms(9_500)).build().unwrap();
        let began = Instant::now();
        let request = redlock.lock(KEY).wait(ms(60_000)).max_outage(ms(2_000));
        let error = request.await.unwrap_err();
        assert_matches!(error, LockError::NoQuorum { .. });
        assert!((ms(2_000)..ms(3_000)).contains(&began.elapsed()), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_wait_and_max_outage_end_a_pause() {
    let masters = masters::<3>();
    masters.iter().for_each(MemoryMaster::cut_off);
    let request = redlock(&masters).lock(KEY).retry(retry(9, Duration::MAX));
    for request in [request.clone().wait(ms(700)), request.max_outage(ms(700))] {
        let began = Instant::now();
        request.await.unwrap_err();
        assert_eq!(began.elapsed(), ms(700));
    }
}
