//! Locks whose keys are deleted while they are held. No extension is due during a test, so only a
//! master's notification can reveal the loss.

use std::future::pending;
use std::ops::Range;
use std::time::Duration;

use redquorum::{Guard, HoldError, LossReason, Vote};
use tokio::time::{sleep, timeout};

use crate::support::client;
use crate::support::fleet::Fleet;
use crate::support::wait::{LIMIT, LONG_TTL, eventually, finished};

/// Longer than a master is waited for by default.
const A_WHILE: Duration = Duration::from_millis(200);

/// No master is skipped for a late reply, so each gets every command.
async fn watched_lock(fleet: &Fleet, is_auto_extended: bool) -> Guard {
    let builder = fleet.builder().ttl(LONG_TTL).master_timeout(LIMIT);
    let mut request = client::connect(builder).await.lock("a").ttl(LONG_TTL);
    if is_auto_extended {
        request = request.auto_extend();
    }
    let lock = fleet.hold(request).await;
    eventually("all grant it", async || lock.granted() == fleet.len()).await;
    tokio::spawn(lock.lost());
    until_watched(fleet).await;
    lock
}

async fn until_watched(fleet: &Fleet) {
    for master in fleet.iter() {
        let is_watched = async || master.tracked_keys().await == 1;
        eventually("the key is watched", is_watched).await;
    }
}

async fn until_keys_outlive(fleet: &Fleet, time: Duration) {
    for master in fleet.iter() {
        let is_extended = async || master.ask::<i64>("TTL a").await > time.as_secs() as i64;
        eventually("the key is extended", is_extended).await;
    }
}

async fn delete(fleet: &Fleet, masters: Range<usize>) {
    for master in masters {
        assert_eq!(fleet[master].ask::<u64>("DEL a").await, 1);
    }
}

fn assert_gone_on(loss: &LossReason, masters: usize) {
    let LossReason::Gone { report } = loss else {
        panic!("it is gone: {loss}");
    };
    assert!(report.count(Vote::No) >= masters, "{report}");
}

/// Deletes the key on two of five masters, which is no loss, and then on a third.
async fn is_lost_with_its_quorum(fleet: &Fleet, lock: &Guard) {
    until_watched(fleet).await;
    delete(fleet, 0..2).await;
    timeout(A_WHILE, lock.lost()).await.unwrap_err();
    delete(fleet, 2..3).await;
    assert_gone_on(&finished(lock.lost()).await, 3);
    assert!(!lock.is_valid());
    fleet.assert_no_keys().await;
}

#[tokio::test]
async fn s11_a_deletion_on_three_of_five_is_told_before_and_after_extensions() {
    for extensions in [0, 3] {
        let fleet = Fleet::start(5).await;
        let lock = watched_lock(&fleet, false).await;
        for number in 1..=extensions {
            lock.extend((number + 1) * LONG_TTL).await.unwrap();
            until_keys_outlive(&fleet, number * LONG_TTL).await;
        }
        is_lost_with_its_quorum(&fleet, &lock).await;
    }
}

#[tokio::test]
async fn s11_a_deletion_is_told_between_automatic_extensions() {
    let fleet = Fleet::start(1).await;
    let lock = watched_lock(&fleet, true).await;
    for _ in 0..2 {
        // A shorter lease makes the automatic extension due.
        lock.extend(LONG_TTL / 2).await.unwrap();
        eventually("it is extended", async || lock.remaining() > LONG_TTL / 2).await;
    }
    until_watched(&fleet).await;
    delete(&fleet, 0..1).await;
    assert_gone_on(&finished(lock.lost()).await, 1);
}

#[tokio::test]
async fn s09_s11_a_key_that_was_given_back_is_watched_again() {
    let fleet = Fleet::start(5).await;
    let lock = watched_lock(&fleet, false).await;
    delete(&fleet, 0..2).await;
    lock.extend(2 * LONG_TTL).await.unwrap();
    until_keys_outlive(&fleet, LONG_TTL).await;
    until_watched(&fleet).await;
    // The last deletion is of a key that was given back.
    delete(&fleet, 3..5).await;
    delete(&fleet, 0..1).await;
    assert_gone_on(&finished(lock.lost()).await, 3);
}

#[tokio::test]
async fn s11_a_section_under_a_lock_that_is_deleted_is_dropped() {
    let fleet = Fleet::start(1).await;
    let redlock = client::connect(fleet.builder().ttl(LONG_TTL)).await;
    let section = redlock.lock("a").hold(async |_| {
        until_watched(&fleet).await;
        delete(&fleet, 0..1).await;
        pending::<()>().await
    });
    let outcome = finished(section).await;
    let Err(HoldError::Lost { reason, .. }) = outcome else {
        panic!("it is lost: {outcome:?}");
    };
    assert_gone_on(&reason, 1);
}

#[tokio::test]
async fn s11_masters_that_restart_empty_are_noticed_when_they_are_back() {
    let mut fleet = Fleet::start(5).await;
    let lock = watched_lock(&fleet, false).await;
    for master in fleet.iter_mut().take(3) {
        assert!(lock.is_valid());
        master.restart().await;
        eventually("it is checked", async || {
            master.commandstats("get").await > 0
        })
        .await;
    }
    assert_gone_on(&finished(lock.lost()).await, 3);
}

#[tokio::test]
async fn an_expiring_lock_that_nobody_watches_is_not_looked_at() {
    let fleet = Fleet::start(1).await;
    let redlock = fleet.client().await;
    let before = fleet[0].commandstats("get").await;
    let expiring = redlock.lock("a").ttl(Duration::from_secs(10));
    let _lock = expiring.await.unwrap();
    sleep(2 * A_WHILE).await;
    assert_eq!(fleet[0].commandstats("get").await, before);
}

#[tokio::test]
async fn s11_what_silent_masters_say_too_late_is_asked_again() {
    let mut fleet = Fleet::start(3).await;
    let redlock = client::connect(fleet.builder().ttl(LONG_TTL)).await;
    let lock = fleet.hold(redlock.lock("a")).await;
    eventually("all grant it", async || lock.granted() == 3).await;
    delete(&fleet, 0..2).await;
    fleet[0].stop();
    fleet[1].stop();
    timeout(A_WHILE, lock.lost()).await.unwrap_err();
    fleet[0].cont();
    fleet[1].cont();
    assert_gone_on(&finished(lock.lost()).await, 2);
}
