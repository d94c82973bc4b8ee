//! Several permits in one request.

use std::cell::Cell;
use std::time::Duration;

use futures::future::join_all;
use redquorum::{
    Guard, HoldError, InvalidRequest, LockError, LockKind, MemoryMaster, Permits, Redlock, Request,
    Retry, SomeOf, Wait,
};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::helpers::*;

const TURNSTILE: &str = "{gpu}:permit:turnstile";
const TTL: Duration = Duration::from_secs(10);

fn permit(number: usize) -> String {
    format!("{{gpu}}:permit:{number}")
}

/// Holds this permit until it is dropped.
async fn occupy(redlock: &Redlock, number: usize) -> Guard {
    redlock.lock(permit(number)).auto_extend().await.unwrap()
}

fn spawn(request: Request<SomeOf>) -> JoinHandle<Result<Permits, LockError>> {
    tokio::spawn(request.wait(Wait::Forever).into_future())
}

#[track_caller]
fn assert_held(permits: &Permits, masters: &[MemoryMaster]) {
    assert!(permits.is_valid());
    for (number, guard) in permits.numbers().iter().zip(permits.iter()) {
        let has =
            |master: &&MemoryMaster| master.get(permit(*number)).as_deref() == Some(guard.token());
        assert!(masters.iter().filter(has).count() > masters.len() / 2);
    }
}

#[tokio::test(start_paused = true)]
async fn collected_permits_keep_half_of_their_ttl_with_any_smallest_validity() {
    for min_validity in [0, 5_000, 9_600].map(ms) {
        let masters = masters::<3>();
        let rival = occupy(&redlock(&masters), 1).await;
        let redlock = builder(&masters).min_validity(min_validity).build();
        let request = spawn(redlock.unwrap().lock("gpu").some_of(2, 2));
        for _ in 0..200 {
            sleep(TTL / 100).await;
            for key in [&permit(0), TURNSTILE] {
                let left = masters[0].expires_in(key).unwrap();
                assert!(left > TTL / 2, "{min_validity:?}: {key} has {left:?}");
            }
        }
        drop(rival);
        assert_held(&request.await.unwrap().unwrap(), &masters);
    }
}

/// The builder's TTL leaves less than a round trip beyond the smallest validity.
#[tokio::test(start_paused = true)]
async fn a_request_with_a_longer_ttl_has_time_to_take_the_turnstile() {
    for wanted in [1, 2, 64] {
        let masters = masters::<3>();
        delay(&masters, &[20, 20, 20]);
        let redlock = builder(&masters).min_validity(ms(9_870)).build().unwrap();
        let request = redlock.lock("gpu").ttl(3 * TTL).some_of(wanted, 64);
        let permits = request.try_once().await;
        let permits = permits.unwrap_or_else(|error| panic!("{wanted} permits: {error}"));
        assert_held(&permits, &masters);
    }
}

#[tokio::test(start_paused = true)]
async fn free_permits_take_a_few_round_trips() {
    for (wanted, of) in [
        (1, 1),
        (1, 4),
        (2, 2),
        (2, 4),
        (64, 64),
        (64, 1_024),
        (1_024, 1_024),
    ] {
        let masters = masters::<3>();
        delay(&masters, &[1; 3]);
        let redlock = redlock(&masters);
        let began = Instant::now();
        let held = redlock.lock("gpu").some_of(wanted, of).await.unwrap();
        assert!(began.elapsed() <= ms(14), "{:?}", began.elapsed());
        assert_eq!(held.numbers().len(), wanted);
        assert!(held.numbers().is_sorted_by(|a, b| a < b));
        assert_held(&held, &masters);
        assert_eq!(masters[0].keys().len(), wanted);
        held.release().await.unwrap();
        assert_no_keys(&masters);
    }
}

#[tokio::test(start_paused = true)]
async fn bad_requests_are_refused_before_anything_is_sent() {
    let (masters, redlock) = masters_and_client::<3>();
    let refused =
        async |name: &str, wanted, permits| match redlock.lock(name).some_of(wanted, permits).await
        {
            Err(LockError::Invalid(invalid)) => invalid,
            other => panic!("{other:?}"),
        };
    for (wanted, permits) in [(0, 4), (5, 4), (usize::MAX, 1_024)] {
        let expected = InvalidRequest::WantedPermits { wanted, permits };
        assert_eq!(refused("gpu", wanted, permits).await, expected);
    }
    for permits in [0, 1_025] {
        let invalid = refused("gpu", 2, permits).await;
        assert_matches!(invalid, InvalidRequest::Permits { .. });
    }
    assert_eq!(refused("", 2, 4).await, InvalidRequest::EmptyResource);
    let invalid = refused(&"x".repeat(9_000), 2, 4).await;
    assert_matches!(invalid, InvalidRequest::KeyTooLong { .. });
    assert_eq!(executed(&masters), [0; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_single_attempt_gets_all_or_none() {
    for of in [3, 4, 64] {
        let (masters, redlock) = masters_and_client::<3>();
        let _taken = occupy(&redlock, 1).await;
        let refused = redlock.lock("gpu").some_of(of, of).try_once().await;
        assert_matches!(&refused, Err(LockError::Taken { resource, .. }) if resource == "gpu");
        redlock.settled().await;
        assert_eq!(masters[0].keys(), [permit(1).into_bytes()]);
        let rest = redlock.lock("gpu").some_of(of - 1, of).try_once().await;
        assert!(!rest.unwrap().numbers().contains(&1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_does_not_wait_takes_no_permit_if_too_few_are_free() {
    let masters = masters::<3>();
    let _taken = occupy(&redlock(&masters), 1).await;
    let redlock = redlock(&masters);
    let request = || redlock.lock("gpu").some_of(64, 64);
    for request in [request().wait(Wait::No), request().fail_if_busy()] {
        let before = masters[0].executed();
        let refused = request.await;
        assert_matches!(&refused, Err(LockError::Taken { resource, .. }) if resource == "gpu");
        redlock.settled().await;
        let commands = masters[0].executed() - before;
        assert!(commands <= 6, "{commands} commands");
    }
}

#[tokio::test(start_paused = true)]
async fn one_of_several_single_attempts_wins() {
    for delays in [[0, 0, 0], [1, 2, 3]] {
        let masters = masters::<3>();
        delay(&masters, &delays);
        let attempts = (0..6).map(|_| redlock(&masters).lock("gpu").some_of(3, 4).try_once());
        let (won, refused): (Vec<_>, Vec<_>) = join_all(attempts)
            .await
            .into_iter()
            .partition(Result::is_ok);
        assert_eq!(won.len(), 1);
        assert!(refused.into_iter().all(|r| r.unwrap_err().is_busy()));
    }
}

#[tokio::test(start_paused = true)]
async fn one_wait_covers_the_turnstile_and_the_permits() {
    let (masters, redlock) = masters_and_client::<3>();
    let _taken = occupy(&redlock, 0).await;
    let waits = async |millis| {
        let began = Instant::now();
        let request = redlock.lock("gpu").some_of(3, 3).wait(ms(millis));
        let refused = request.await.unwrap_err();
        assert_eq!(began.elapsed(), ms(millis));
        assert_matches!(refused, LockError::WaitedTooLong { .. });
        assert_contains!(refused, "\"gpu\" is held");
    };
    tokio::join!(waits(2_000), waits(3_000), waits(500));
    let request = redlock.lock("gpu").some_of(3, 3).wait(Wait::Forever);
    let refused = request.retry(Retry::default().attempts(3)).await;
    assert_matches!(refused, Err(LockError::Taken { .. }));
    redlock.settled().await;
    assert_eq!(masters[0].keys(), [permit(0).into_bytes()]);
}

#[tokio::test(start_paused = true)]
async fn parts_are_extended_during_the_wait_and_afterwards_only_on_request() {
    for auto_extend in [false, true] {
        let masters = masters::<3>();
        let taken = occupy(&redlock(&masters), 2).await;
        let request = redlock(&masters).lock("gpu").some_of(3, 3).ttl(TTL);
        let waiter = spawn(if auto_extend {
            request.auto_extend()
        } else {
            request
        });
        sleep(ms(100)).await;
        let tokens = || [permit(0), TURNSTILE.into()].map(|key| masters[0].get(key).unwrap());
        let early = tokens();
        sleep(5 * TTL + ms(1_700)).await;
        assert_eq!(tokens(), early);
        drop(taken);
        let held = waiter.await.unwrap().unwrap();
        assert_eq!(held[0].token(), early[0]);
        assert!(held.remaining() > TTL - ms(200), "{held:?}");
        sleep(TTL + ms(1)).await;
        assert!(held.iter().all(|guard| guard.is_valid() == auto_extend));
        assert_eq!(masters[0].keys().len(), 3 * usize::from(auto_extend));
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_part_is_replaced() {
    for is_taken_over in [false, true] {
        let masters = masters::<3>();
        let taken = occupy(&redlock(&masters), 2).await;
        let waiter = spawn(redlock(&masters).lock("gpu").some_of(3, 3));
        sleep(ms(100)).await;
        for master in &masters {
            if is_taken_over {
                master.set(permit(0), "other", Some(ms(2_000)))
            } else {
                master.delete(permit(0))
            }
        }
        sleep(ms(400)).await;
        assert!(!waiter.is_finished());
        drop(taken);
        let held = waiter.await.unwrap().unwrap();
        assert_eq!(held.numbers(), [0, 1, 2]);
        assert_held(&held, &masters);
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_loses_the_turnstile_gives_up_its_part() {
    let masters = masters::<3>();
    let taken = occupy(&redlock(&masters), 2).await;
    let waiter = spawn(redlock(&masters).lock("gpu").some_of(3, 3));
    sleep(ms(100)).await;
    let part = [permit(0), permit(1)];
    for master in &masters {
        assert!(part.iter().all(|key| master.get(key).is_some()));
        assert!(master.get(TURNSTILE).is_some());
        master.set(TURNSTILE, "other", Some(TTL));
    }
    sleep(TTL / 2).await;
    for master in &masters {
        assert!(part.iter().all(|key| master.get(key).is_none()));
    }
    drop(taken);
    assert_held(&waiter.await.unwrap().unwrap(), &masters);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_request_blocks_others_for_one_ttl_and_recovers() {
    let masters = masters::<3>();
    let taken = occupy(&redlock(&masters), 2).await;
    let request = redlock(&masters).lock("gpu").some_of(3, 3);
    let mut stopped = request.wait(Wait::Forever).into_future();
    timeout(ms(100), &mut stopped).await.unwrap_err();
    drop(taken);
    let request = redlock(&masters).lock("gpu").some_of(3, 3);
    let other = request.wait(TTL + ms(300)).await.unwrap();
    timeout(ms(1_000), &mut stopped).await.unwrap_err();
    assert_held(&other, &masters);
    drop(other);
    assert_held(&stopped.await.unwrap(), &masters);
}

/// The permits are free, but the request queues behind a waiter that is no longer polled.
#[tokio::test(start_paused = true)]
async fn a_request_takes_the_missing_permits_together_when_its_wait_ends() {
    for wanted in [1, 2, 64] {
        let masters = masters::<3>();
        delay(&masters, &[20, 20, 20]);
        let taken = redlock(&masters).lock("gpu").some_of(64, 64).await.unwrap();
        let client = redlock(&masters);
        let mut stopped = client.lock("gpu").one_of(64).into_future();
        timeout(ms(500), &mut stopped).await.unwrap_err();
        taken.release().await.unwrap();

        let began = Instant::now();
        let request = client.lock("gpu").some_of(wanted, 64).wait(ms(500));
        assert_held(&request.await.unwrap(), &masters);
        let took = began.elapsed();
        assert!(took < ms(1_000), "{wanted} permits took {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_outlasts_an_outage_that_is_longer_than_its_ttl() {
    let masters = masters::<3>();
    let taken = occupy(&redlock(&masters), 2).await;
    let waiter = spawn(redlock(&masters).lock("gpu").some_of(3, 3));
    sleep(ms(100)).await;
    masters[..2].iter().for_each(MemoryMaster::stall);
    sleep(2 * TTL).await;
    drop(taken);
    heal(&masters).await;
    assert_held(&waiter.await.unwrap().unwrap(), &masters);
}

#[tokio::test(start_paused = true)]
async fn a_ttl_that_is_too_short_ends_in_an_error() {
    let masters = masters::<3>();
    delay(&masters, &[10; 3]);
    let request = redlock(&masters).lock("gpu").some_of(2, 4).ttl(ms(30));
    let refused = timeout(ms(1_200), request.wait(ms(1_000))).await.unwrap();
    let refused = refused.unwrap_err();
    assert_contains!(refused, "\"gpu\"");
    heal(&masters).await;
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_cancelled_at_any_time_leaves_nothing() {
    let mut completed = 0;
    for millis in 0..60 {
        let (masters, redlock) = masters_and_client::<3>();
        let taken = occupy(&redlock, 2).await;
        delay(&masters, &[1, 1, 2]);
        let request = redlock.lock("gpu").some_of(3, 3);
        let (result, ()) = tokio::join!(timeout(ms(millis), request), async {
            sleep(ms(15)).await;
            drop(taken);
        });
        completed += usize::from(result.is_ok());
        drop(result);
        heal(&masters).await;
        assert_no_keys(&masters);
    }
    assert!((1..50).contains(&completed), "{completed}");
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_ends_the_wait_and_releases_the_part() {
    let masters = masters::<3>();
    let _taken = occupy(&redlock(&masters), 2).await;
    let redlock = redlock(&masters);
    let waiters = [(); 2].map(|()| spawn(redlock.lock("gpu").some_of(3, 3)));
    sleep(ms(100)).await;
    redlock.shutdown(ms(1_000)).await.unwrap();
    for waiter in waiters {
        assert_matches!(waiter.await.unwrap(), Err(LockError::Shutdown));
    }
    assert_eq!(masters[0].keys(), [permit(2).into_bytes()]);
}

#[tokio::test(start_paused = true)]
async fn a_minimum_hold_counts_from_the_last_permit() {
    for (min_hold, of) in [(TTL / 2, 2), (TTL / 2, 4), (6 * TTL, 2), (6 * TTL, 64)] {
        let masters = masters::<3>();
        let taken = redlock(&masters).lock("gpu").some_of(of - 1, of);
        let taken = taken.auto_extend().await.unwrap();
        let request = redlock(&masters).lock("gpu").some_of(of, of);
        let waiter = spawn(request.min_hold(min_hold));
        sleep(2 * TTL).await;
        drop(taken);
        waiter.await.unwrap().unwrap().release().await.unwrap();
        for number in 0..of {
            let left = masters[0].expires_in(permit(number)).unwrap();
            assert!(left.abs_diff(min_hold) < ms(10), "{left:?}");
        }
        assert_eq!(masters[0].get(TURNSTILE), None);
    }
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_one_permit_ends_the_section() {
    let masters = masters::<3>();
    let request = redlock(&masters).lock("gpu").some_of(2, 4);
    let ended = request.hold(async |lease| {
        sleep(3 * TTL).await;
        let last = lease.each().last().unwrap().permit().unwrap();
        for master in &masters {
            master.delete(permit(last));
        }
        sleep(TTL).await;
    });
    let began = Instant::now();
    assert_matches!(ended.await, Err(HoldError::Lost { value: None, .. }));
    assert!(began.elapsed() >= 3 * TTL);
    heal(&masters).await;
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn s18_workers_of_all_sizes_are_served_in_turn() {
    let masters = masters::<3>();
    delay(&masters, &[1, 1, 2]);
    let redlock = redlock(&masters);
    let is_in_use = [const { Cell::new(false) }; 4];
    let end = Instant::now() + 2 * TTL;
    let work = async |wanted: usize| {
        while Instant::now() < end {
            let request = redlock.lock("gpu").some_of(wanted, 4).wait(ms(3_000));
            let held = request.await.unwrap();
            for number in held.numbers() {
                assert!(!is_in_use[*number].replace(true), "a number twice");
            }
            sleep(ms(50)).await;
            for number in held.numbers() {
                is_in_use[*number].set(false);
            }
        }
    };
    join_all([2, 2, 2, 2, 3, 4, 1, 1, 1, 1, 1].map(&work)).await;
}

#[tokio::test(start_paused = true)]
async fn the_turnstile_is_under_the_prefix_and_is_not_listed_as_a_permit() {
    let masters = masters::<3>();
    let redlock = builder(&masters).key_prefix("lock:").build().unwrap();
    let _taken = occupy(&redlock, 1).await;
    let _waiter = spawn(redlock.lock("gpu").some_of(2, 2));
    sleep(ms(100)).await;
    assert!(masters[0].get(format!("lock:{TURNSTILE}")).is_some());
    for found in [redlock.find("gpu").await, redlock.list("gpu").await] {
        let [semaphore] = &found.unwrap()[..] else {
            panic!("one semaphore");
        };
        assert_eq!(semaphore.kind, LockKind::Permits);
        let numbers: Vec<_> = semaphore.holders.iter().map(|held| held.permit).collect();
        assert_eq!(numbers, [Some(0), Some(1)]);
    }
    drop(redlock.lock("gpu").try_once().await.unwrap());
}
