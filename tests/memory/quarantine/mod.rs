//! Masters that lost their memory, and when they vote again (S13): exact timing
//! on in-process masters. On real ones: `redis/quarantine`.

mod messages;
mod reclaim;

use std::time::Duration;

use redquorum::{Builder, ExtendError, Fault, Guard, LockError, MemoryMaster, Redlock, Vote};
use tokio::time::{Instant, sleep};

use crate::helpers::*;
use crate::support::time::SECOND;

/// With so short a TTL of its own that the quarantine goes by the requests'.
pub(crate) fn builder(masters: &[MemoryMaster]) -> Builder {
    crate::helpers::builder(masters).ttl(ms(10))
}

fn redlock(masters: &[MemoryMaster]) -> Redlock {
    builder(masters).build().unwrap()
}

pub(crate) async fn take(redlock: &Redlock, ttl: Duration) -> Result<Guard, LockError> {
    redlock.lock(KEY).ttl(ttl).try_once().await
}

/// What is left of each master's quarantine.
fn quarantines(refused: &LockError) -> Vec<Option<Duration>> {
    let masters = refused.report().unwrap().masters().iter();
    let remaining = masters.map(|master| match master.fault {
        Some(Fault::Quarantined { remaining }) => Some(remaining),
        _ => None,
    });
    remaining.collect()
}

#[tokio::test(start_paused = true)]
async fn s13_a_master_that_came_up_has_no_vote_for_the_ttl_that_is_asked_for() {
    let masters = masters::<3>();
    let redlock = redlock(&masters);
    masters[1..].iter().for_each(restart);
    sleep(ms(400)).await;
    let refused = take(&redlock, SECOND).await.unwrap_err();
    assert_matches!(refused, LockError::NoQuorum { .. });
    assert_eq!(quarantines(&refused), [None, Some(ms(600)), Some(ms(600))]);
    assert_eq!(refused.report().unwrap().count(Vote::Absent), 2);
    assert!(
        refused
            .to_string()
            .contains("in quarantine for another 600 ms"),
        "{refused}"
    );
    // A shorter lock can't have been forgotten any more.
    take(&redlock, ms(400))
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
    let refused = take(&redlock, ms(401)).await.unwrap_err();
    assert_eq!(quarantines(&refused)[1..], [Some(ms(1)); 2]);

    sleep(ms(599)).await;
    take(&redlock, SECOND).await.unwrap_err();
    sleep(ms(1)).await;
    drop(take(&redlock, SECOND).await.unwrap());
}

/// A client with the same defaults, that asks for a shorter lock.
#[tokio::test(start_paused = true)]
async fn s13_a_short_request_does_not_shorten_the_quarantine_of_the_usual_locks() {
    let masters = masters::<5>();
    let first = crate::helpers::redlock(&masters);
    let second = crate::helpers::redlock(&masters);
    let lock = first.lock(KEY).ttl(10 * SECOND).await.unwrap();
    masters[..3].iter().for_each(restart);
    let request = second.lock(KEY).ttl(SECOND);
    let next = request.await.unwrap();
    assert!(!lock.is_valid(), "{:?} were left", lock.remaining());
    drop(next);
}

#[tokio::test(start_paused = true)]
async fn s13_a_master_in_quarantine_is_not_asked() {
    let masters = masters::<3>();
    restart(&masters[0]);
    let lock = take(&redlock(&masters), SECOND).await.unwrap();
    assert_eq!(lock.granted(), 2);
    assert_eq!(masters[0].executed(), 0);
    lock.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn s13_a_master_that_was_only_cut_off_votes_at_once() {
    let masters = masters::<3>();
    for master in &masters {
        master.cut_off();
        master.restart();
    }
    drop(take(&redlock(&masters), SECOND).await.unwrap());
}

/// One lock on a bare quorum, of which one master restarts empty, at various times.
/// Says whether there were two holders at any time.
async fn were_there_two(quarantine: bool) -> bool {
    let mut two = false;
    for at in (0..=100).step_by(8) {
        let masters = masters::<3>();
        masters[2].set(KEY, "other", Some(ms(1)));
        let first = take(&redlock(&masters), ms(100)).await.unwrap();
        let second = builder(&masters).restart_quarantine(quarantine);
        let second = second.build().unwrap();
        sleep(ms(at)).await;
        restart(&masters[1]);
        let lock = loop {
            match take(&second, ms(100)).await {
                Ok(lock) => break lock,
                Err(_) => sleep(ms(1)).await,
            }
        };
        two |= first.is_valid() && lock.is_valid();
    }
    two
}

#[tokio::test(start_paused = true)]
async fn s13_a_master_that_restarts_empty_never_makes_two_holders() {
    assert!(!were_there_two(true).await);
}

#[tokio::test(start_paused = true)]
async fn s13_without_the_quarantine_there_are_two_holders() {
    assert!(were_there_two(false).await);
}

#[tokio::test(start_paused = true)]
async fn s13_a_request_waits_for_just_as_many_quarantines_as_a_quorum_needs() {
    let masters = masters::<5>();
    let redlock = redlock(&masters);
    for master in &masters[1..] {
        restart(master);
        sleep(ms(100)).await;
    }
    // They vote again in 600, 700, 800 and 900 ms; two of them are needed.
    let asked = Instant::now();
    let lock = redlock
        .lock(KEY)
        .ttl(SECOND)
        .wait(5 * SECOND)
        .await
        .unwrap();
    assert_eq!(asked.elapsed(), ms(700));
    assert_eq!(lock.granted(), 3);
}

#[tokio::test(start_paused = true)]
async fn s13_a_request_sleeps_until_the_quarantine_is_over() {
    let masters = masters::<3>();
    masters[1..].iter().for_each(restart);
    let request = redlock(&masters)
        .lock(KEY)
        .ttl(10 * SECOND)
        .wait(60 * SECOND);
    let asked = Instant::now();
    let lock = request.await.unwrap();
    assert_eq!(asked.elapsed(), 10 * SECOND);
    // A few attempts before it knows, one after; each with its release.
    assert!(masters[0].executed() < 8, "{}", masters[0].executed());
    drop(lock);
}

#[tokio::test(start_paused = true)]
async fn s13_a_wait_that_ends_before_the_quarantine_is_refused_at_once() {
    let masters = masters::<3>();
    masters[1..].iter().for_each(restart);
    let redlock = redlock(&masters);
    let request = redlock.lock(KEY).ttl(10 * SECOND);
    let asked = Instant::now();
    let refused = request.clone().wait(ms(9_999)).await.unwrap_err();
    assert_eq!(asked.elapsed(), Duration::ZERO);
    assert_matches!(refused, LockError::NoQuorum { .. });
    assert_eq!(quarantines(&refused)[1..], [Some(10 * SECOND); 2]);
    let advice = "they may have forgotten locks; try again then, or use a longer wait";
    assert_contains!(refused, advice);

    drop(request.wait(10 * SECOND).await.unwrap());
    assert_eq!(asked.elapsed(), 10 * SECOND);
}

/// Another master may be back at any time.
#[tokio::test(start_paused = true)]
async fn s13_a_request_waits_for_a_master_with_another_fault_than_its_age() {
    let masters = masters::<3>();
    masters[1].cut_off();
    restart(&masters[2]);
    let redlock = redlock(&masters);
    let back = masters[1].clone();
    tokio::spawn(async move {
        sleep(SECOND).await;
        back.restart();
    });
    let request = redlock.lock(KEY).ttl(10 * SECOND).wait(4 * SECOND);
    drop(request.await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn s13_a_master_that_restarts_while_one_waits_for_it_begins_anew() {
    let masters = masters::<3>();
    masters[1..].iter().for_each(restart);
    let again = masters.clone();
    tokio::spawn(async move {
        sleep(ms(900)).await;
        again[1..].iter().for_each(restart);
    });
    let asked = Instant::now();
    let request = redlock(&masters).lock(KEY).ttl(SECOND).wait(5 * SECOND);
    drop(request.await.unwrap());
    assert_eq!(asked.elapsed(), ms(1900));
}

#[tokio::test(start_paused = true)]
async fn s13_the_quarantine_lasts_for_the_longest_ttl_that_is_allowed() {
    let masters = masters::<3>();
    let builder = builder(&masters).ttl(SECOND).max_ttl(5 * SECOND);
    let redlock = builder.build().unwrap();
    masters.iter().for_each(restart);
    sleep(ms(1500)).await;
    let refused = take(&redlock, SECOND).await.unwrap_err();
    assert_eq!(quarantines(&refused), [Some(ms(3500)); 3]);
    sleep(ms(3500)).await;
    drop(take(&redlock, SECOND).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn s13_the_no_of_a_master_in_quarantine_proves_a_loss() {
    let masters = masters::<3>();
    let lock = take(&redlock(&masters), SECOND).await.unwrap();
    masters[1..].iter().for_each(restart);
    take_elsewhere(&masters[1..], None);
    let lost = lock.extend(SECOND).await.unwrap_err();
    assert_matches!(lost, ExtendError::Lost { .. });
}

#[tokio::test(start_paused = true)]
async fn s13_a_short_extension_does_not_shorten_the_quarantine() {
    let masters = masters::<3>();
    let redlock = builder(&masters).ttl(ms(100)).build().unwrap();
    masters[2].kill();
    let lock = redlock.lock(KEY).ttl(ms(5_000)).await.unwrap();
    masters[2].restart();
    masters[1].kill();
    sleep(ms(1_000)).await;
    let extended = lock.extend(ms(500)).await;
    assert_matches!(extended, Err(ExtendError::Unknown { .. }));
}
