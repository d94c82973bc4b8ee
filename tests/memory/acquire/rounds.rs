//! Rounds on masters that are slow, silent or lose messages (S4, S5, S6, S8).

use std::collections::HashSet;
use std::time::Duration;

use redquorum::{LockError, MemoryMaster, Retry, Vote};
use tokio::time::{Instant, sleep};

use crate::helpers::*;

#[tokio::test(start_paused = true)]
async fn the_round_is_lost_at_the_reply_that_rules_a_quorum_out() {
    let masters = masters::<5>();
    take_elsewhere(&masters[..3], None);
    delay(&masters, &[2, 7, 4, 0, 0]);
    masters[4].stall();
    let refused = redlock(&masters).lock(KEY).try_once().await.unwrap_err();
    assert_matches!(refused, LockError::Taken { elapsed, .. } if elapsed == ms(14));
    let report = refused.report().unwrap();
    assert_eq!((report.count(Vote::Yes), report.count(Vote::No)), (1, 3));
    assert_eq!(report.masters()[4].vote, None, "it was not waited for");
    assert_eq!(report.masters()[1].latency, Some(ms(14)));
}

/// Three masters of which two never grant the lock, and decide after [`ROUND`].
pub(crate) fn contested() -> [MemoryMaster; 3] {
    let masters = masters::<3>();
    take_elsewhere(&masters[1..], None);
    delay(&masters, &[0, 5, 5]);
    masters
}

pub(crate) const ROUND: Duration = Duration::from_millis(10);

/// The tokens that the first master saw until the wait was over, and how many attempts
/// the error tells of.
pub(crate) async fn tokens_and_attempts(
    masters: &[MemoryMaster; 3],
    wait: Duration,
) -> (usize, u32) {
    let request = redlock(masters).lock(KEY).wait(wait);
    // Without a limit on its attempts, the request would wait in the queue.
    let request = request.retry(Retry::default().attempts(1_000).cap(ms(250)));
    let request = tokio::spawn(request.into_future());
    let mut tokens = HashSet::new();
    while !request.is_finished() {
        tokens.extend(masters[0].get(KEY));
        sleep(ms(1)).await;
    }
    let LockError::WaitedTooLong { attempts, .. } = request.await.unwrap().unwrap_err() else {
        panic!("it can't be had");
    };
    (tokens.len(), attempts)
}

#[tokio::test(start_paused = true)]
async fn s04_every_round_has_a_fresh_token() {
    let masters = contested();
    let (tokens, attempts) = tokens_and_attempts(&masters, ms(1000)).await;
    assert!(attempts > 3);
    assert_eq!(tokens, attempts as usize);
}

#[tokio::test(start_paused = true)]
async fn s05_an_acquisition_that_was_not_answered_is_no_vote_and_leaves_nothing() {
    for lose in LOSSES {
        let (masters, redlock) = masters_and_client::<3>();
        for chosen in choices(&masters) {
            chosen.iter().for_each(|master| lose(master, 1));
            let began = Instant::now();
            let outcome = redlock.lock(KEY).try_once().await;
            match chosen.len() {
                0 | 1 => {
                    let lock = outcome.unwrap();
                    assert_eq!(began.elapsed(), Duration::ZERO);
                    assert_eq!(lock.granted(), 3 - chosen.len());
                    drop(lock);
                }
                _ => {
                    let refused = outcome.unwrap_err();
                    assert_matches!(refused, LockError::NoQuorum { .. });
                }
            }
            assert_no_keys(&masters);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn s06_a_lost_round_releases_on_all_masters() {
    let masters = masters::<5>();
    take_elsewhere(&masters[1..4], None);
    let refused = redlock(&masters).lock(KEY).try_once().await;
    assert!(refused.is_err());
    assert_eq!(masters[0].get(KEY), None);
    assert_eq!(masters[4].get(KEY), None);
    assert_eq!(executed(&masters), [2; 5], "those that refused it too");
    assert_eq!(having(&masters, "other"), 3);
}

#[tokio::test(start_paused = true)]
async fn s06_a_lost_round_releases_without_waiting_for_stragglers() {
    let masters = masters::<5>();
    take_elsewhere(&masters[1..4], None);
    masters[4].stall();
    let began = Instant::now();
    let refused = redlock(&masters).lock(KEY).try_once().await;
    assert!(refused.is_err());
    assert_eq!(masters[0].get(KEY), None);
    assert_eq!(began.elapsed(), Duration::ZERO);
    masters[4].resume();
    assert_eq!(masters[4].get(KEY), None, "the release came after its SET");
    assert_eq!(masters[4].executed(), 2);
}

#[tokio::test(start_paused = true)]
async fn s06_the_next_round_follows_the_release_of_the_last_on_each_master() {
    let masters = masters::<3>();
    delay(&masters, &[30, 0, 0]);
    take_elsewhere(&masters[1..], Some(ms(20)));
    // Rounds are lost in no time, and won while the first of them is still on
    // its way to the slow master.
    let lock = redlock(&masters).lock(KEY).await.unwrap();
    sleep(ms(100)).await;
    assert_eq!(having(&masters, lock.token()), 3);
    assert_eq!(lock.granted(), 3);
}

#[tokio::test(start_paused = true)]
async fn s06_its_own_key_of_a_lost_round_does_not_block_the_next() {
    let (masters, redlock) = masters_and_client::<3>();
    take_elsewhere(&masters[1..2], None);
    masters[2].lose_replies(1);
    // The first round has one grant, one refusal and one silence. Nobody holds the lock, so there
    // is another.
    let second = redlock.lock(KEY).try_once().await.unwrap();
    assert_eq!(second.granted(), 2);
}

#[tokio::test(start_paused = true)]
async fn s08_late_grants_after_a_refusal_are_released() {
    let masters = masters::<5>();
    take_elsewhere(&masters[..3], None);
    delay(&masters, &[0, 0, 0, 20, 90]);
    let began = Instant::now();
    let refused = redlock(&masters).lock(KEY).try_once().await;
    assert!(refused.is_err());
    assert_eq!(began.elapsed(), Duration::ZERO);
    assert_eq!(masters[3].executed(), 0, "it has not arrived yet");
    sleep(ms(100)).await;
    assert!(masters[3].executed() >= 2);
    assert!(masters[4].executed() >= 2);
    assert_no_keys(&masters[3..]);
}

#[tokio::test(start_paused = true)]
async fn s08_late_grants_after_a_win_are_kept_and_counted() {
    let masters = masters::<5>();
    delay(&masters, &[0, 0, 0, 10, 20]);
    let lock = redlock(&masters).lock(KEY).await.unwrap();
    assert_eq!(lock.granted(), 3);
    sleep(ms(30)).await;
    assert_eq!(lock.granted(), 4);
    sleep(ms(20)).await;
    assert_eq!(lock.granted(), 5);
    assert_eq!(having(&masters, lock.token()), 5);
    delay(&masters, &[0; 5]);
    assert_eq!(lock.release().await.unwrap().removed, 5);
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn s08_a_late_refusal_after_a_win_is_not_counted() {
    let masters = masters::<3>();
    take_elsewhere(&masters[2..], None);
    delay(&masters, &[0, 0, 10]);
    let lock = redlock(&masters).lock(KEY).await.unwrap();
    sleep(ms(30)).await;
    assert_eq!(lock.granted(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_key_that_a_dead_client_left_on_a_minority_does_not_block() {
    let masters = masters::<5>();
    masters[0].set(KEY, "dead", Some(ms(86_400_000)));
    masters[3].set(KEY, "dead", Some(ms(86_400_000)));
    let began = Instant::now();
    let lock = redlock(&masters).lock(KEY).await.unwrap();
    assert_eq!(began.elapsed(), Duration::ZERO);
    assert_eq!(lock.granted(), 3);
    assert_eq!(lock.release().await.unwrap().removed, 3);
    assert_eq!(having(&masters, "dead"), 2);
}

#[tokio::test(start_paused = true)]
async fn a_holder_whose_other_master_is_down_is_no_tie() {
    let masters = masters::<3>();
    take_elsewhere(&masters[..2], None);
    masters[1].kill();
    let refused = redlock(&masters).lock(KEY).try_once().await;
    assert_matches!(refused, Err(LockError::Taken { .. }));
    assert_eq!(masters[2].executed(), 2, "one attempt, and its release");
}
