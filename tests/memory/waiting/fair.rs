//! Fair requests on in-memory masters, and the requests that can't be fair.

use redquorum::{InvalidRequest, LockError, Wait};
use tokio::time::Instant;

use crate::helpers::*;
use crate::support::order::{Style, burst, rush};

#[tokio::test(start_paused = true)]
async fn p3_a_burst_of_fair_requests_is_not_overtaken() {
    for count in [1, 5] {
        for styles in [[Style::Guard; 2], [Style::Section, Style::Fenced]] {
            let masters = &masters::<5>()[..count];
            let ledger = burst([&redlock(masters), &redlock(masters)], styles).await;
            assert_eq!(ledger.overtakings(), [""; 0]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn p3_fair_requests_of_any_style_keep_their_order() {
    for seed in 0..24 {
        let masters = &masters::<5>()[..[1, 5][seed as usize % 2]];
        delay(masters, &[seed / 2 % 2; 5]);
        let processes =
            Vec::from_iter((0..[1, 2, 64][seed as usize % 3]).map(|_| redlock(masters)));
        let ledger = rush(seed, &processes, &[]).await;
        assert_eq!(ledger.overtakings(), [""; 0], "seed {seed}");
    }
}

/// On paused time, their times of arrival are equal.
#[tokio::test(start_paused = true)]
async fn p3_fair_requests_that_arrive_at_the_same_instant_are_all_served() {
    for (clients, requests) in [(2, 3), (3, 3), (2, 64)] {
        let masters = masters::<1>();
        let clients = Vec::from_iter((0..clients).map(|_| redlock(&masters)));
        let turns = clients.iter().cycle().take(requests).map(async |client| {
            let lock = client.lock(KEY).fair().await.unwrap();
            lock.release().await.unwrap();
        });
        let began = Instant::now();
        futures::future::join_all(turns).await;
        assert!(began.elapsed() <= ms(10), "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn read_locks_and_permits_refuse_to_be_fair() {
    let (masters, redlock) = masters_and_client::<1>();
    let fair = || redlock.lock(KEY).fair();
    for error in [
        fair().shared().await.unwrap_err(),
        fair().one_of(2).await.unwrap_err(),
        fair().some_of(2, 3).await.unwrap_err(),
    ] {
        assert!(
            matches!(error, LockError::Invalid(InvalidRequest::Fair)),
            "{error}"
        );
    }
    assert_eq!(executed(&masters), [0]);
}

#[tokio::test(start_paused = true)]
async fn a_fair_request_that_does_not_wait_fails_at_once() {
    let (masters, redlock) = masters_and_client::<3>();
    let _held = hold(&masters, ms(10_000)).await;
    let began = Instant::now();
    let fair = || redlock.lock(KEY).fair();
    for request in [
        fair().fail_if_busy(),
        fair().wait(Wait::No),
        fair().wait(ms(0)),
        fair().retry(crate::support::single_round()),
    ] {
        assert!(request.await.unwrap_err().is_busy());
    }
    assert_eq!(began.elapsed(), ms(0));
}

#[tokio::test(start_paused = true)]
async fn p4_a_fair_request_behind_others_is_not_told_busy_in_an_outage() {
    let (masters, redlock) = masters_and_client::<3>();
    let _held = redlock.lock(KEY).fair().await.unwrap();
    let waiter = || redlock.lock(KEY).fair().wait(ms(500));
    assert!(waiter().await.unwrap_err().is_busy());
    masters[..2].iter().for_each(|master| master.kill());
    let error = waiter().await.unwrap_err();
    assert!(
        matches!(error.cause(), LockError::NoQuorum { .. }),
        "{error}"
    );
}
