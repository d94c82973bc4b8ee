//! What the error of a refused request says: the lock is busy, a quorum is missing, or the
//! validity is used up.

use std::time::Duration;

use redquorum::{Fault, LockError, MemoryMaster, Retry, Vote, Wait};
use tokio::time::{Instant, sleep};

use crate::helpers::*;

#[tokio::test(start_paused = true)]
async fn taken_is_told_from_no_quorum() {
    let masters = masters::<5>();
    masters[0].cut_off();
    masters[1].cut_off();
    take_elsewhere(&masters[2..3], None);
    let redlock = redlock(&masters);
    let refused = redlock.lock(KEY).try_once().await.unwrap_err();
    assert_matches!(refused, LockError::Taken { .. });
    masters[2].cut_off();
    let refused = redlock.lock(KEY).try_once().await.unwrap_err();
    assert_matches!(refused, LockError::NoQuorum { .. });
}

#[tokio::test(start_paused = true)]
async fn one_refusal_beside_two_hung_masters_is_not_busy() {
    let masters = masters::<3>();
    let _holder = redlock(&masters).lock(KEY).await.unwrap();
    let other = redlock(&masters);
    masters[2].stall();
    drop(other.lock("finds it silent").await.unwrap());
    sleep(ms(1_000)).await;
    masters[1].stall();
    let error = other.lock(KEY).wait(ms(1_500)).await.unwrap_err();
    assert!(!error.is_busy(), "{error}");
}

#[tokio::test(start_paused = true)]
async fn three_of_five_masters_gone_is_said_at_once_and_by_name() {
    let masters = masters::<5>();
    for gone in [0, 2, 4] {
        masters[gone].cut_off();
    }
    let began = Instant::now();
    let refused = redlock(&masters).lock(KEY).try_once().await.unwrap_err();
    assert_eq!(began.elapsed(), Duration::ZERO);
    assert_matches!(refused, LockError::NoQuorum { needed: 3, .. });
    let text = refused.to_string();
    assert_contains!(text, "cut off [m1, m3, m5]");
    let report = refused.report().unwrap();
    assert_eq!(report.count(Vote::Absent), 3);
    assert_matches!(report.first_fault(), Some(Fault::Unreachable { .. }));
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn busy_differs_from_broken_however_a_request_waits() {
    for is_broken in [false, true] {
        let masters = masters::<3>();
        let _holder = redlock(&masters).lock(KEY).auto_extend().await.unwrap();
        masters
            .iter()
            .filter(|_| is_broken)
            .for_each(MemoryMaster::kill);
        let request = redlock(&masters).lock(KEY);
        for request in [
            request.clone(),
            request.clone().wait(Wait::No),
            request.clone().wait(Duration::ZERO),
            request.clone().wait(ms(1)),
            request.retry(Retry::default().attempts(2)),
        ] {
            assert_eq!(request.clone().await.unwrap_err().is_busy(), !is_broken);
            assert_eq!(
                request.hold(async |_| ()).await.unwrap_err().is_busy(),
                !is_broken
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_resource_is_shown_in_errors_and_cut_if_it_is_long() {
    let masters = masters::<3>();
    masters.iter().for_each(MemoryMaster::cut_off);
    let redlock = redlock(&masters);
    let refused = redlock.lock(KEY).try_once().await.unwrap_err();
    assert_contains!(refused, KEY);
    let refused = redlock.lock(vec![b'x'; 8 * 1024]).try_once().await;
    assert!(refused.unwrap_err().to_string().len() < 1000);
}

#[tokio::test(start_paused = true)]
async fn a_wait_that_is_over_says_what_the_last_attempt_came_to() {
    let masters = masters::<3>();
    masters.iter().for_each(MemoryMaster::cut_off);
    let refused = redlock(&masters).lock(KEY).wait(ms(100)).await.unwrap_err();
    let LockError::WaitedTooLong { last, .. } = &refused else {
        panic!("{refused}");
    };
    assert!(matches!(**last, LockError::NoQuorum { .. }), "{refused}");
    assert_contains!(refused, &last.to_string());
    assert_matches!(refused.cause(), LockError::NoQuorum { .. });
    assert_eq!(refused.report().unwrap().count(Vote::Absent), 3);
}
