//! Masters that hang or are gone: what a minority of them costs, and which commands they are sent.

use std::time::Duration;

use redquorum::{Builder, Fault, LockError, MemoryMaster, Redlock};
use tokio::time::{Instant, sleep};

use crate::helpers::*;
use crate::overload::patient;

/// Runs the operation while the master is known to be silent, which it is for 20 ms more.
pub(crate) async fn while_silent<T>(
    redlock: &Redlock,
    master: &MemoryMaster,
    operation: impl Future<Output = T>,
) -> T {
    master.stall();
    drop(redlock.lock("other").await.unwrap());
    redlock.settled().await;
    assert_eq!(redlock.masters().await.voting(), 2);
    let resume = async {
        sleep(ms(20)).await;
        master.resume();
    };
    tokio::join!(operation, resume).0
}

#[tokio::test(start_paused = true)]
async fn a_minority_that_is_stalled_or_down_costs_nothing() {
    let masters = masters::<5>();
    masters[0].stall();
    masters[3].cut_off();
    let began = Instant::now();
    let lock = redlock(&masters).lock(KEY).await.unwrap();
    assert_eq!(began.elapsed(), Duration::ZERO);
    assert_eq!(lock.granted(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_silent_master_is_sent_no_releases_of_locks_that_it_was_not_asked_for() {
    let (masters, redlock) = masters_and_client::<3>();
    masters[0].stall();
    drop(redlock.lock(KEY).await.unwrap());
    sleep(ms(200)).await;
    for _ in 0..100 {
        let lock = redlock.lock(KEY).await.unwrap();
        lock.release().await.unwrap();
    }
    masters[0].resume();
    assert!(masters[0].executed() < 5, "{}", masters[0].executed());
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn a_round_that_takes_longer_than_its_validity_accuses_no_master() {
    let (masters, redlock) = masters_and_client::<3>();
    for master in &masters {
        master.stall();
    }
    let early = redlock.lock("short").ttl(ms(20)).try_once().await;
    assert!(early.is_err());
    // They had 18 ms to answer, not 50. So none counts as silent, and a health check asks them.
    for master in redlock.masters().await.masters() {
        assert!(
            matches!(master.fault, Some(Fault::TimedOut { .. })),
            "{master:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn p2_needed_masters_get_a_tenth_of_the_ttl_within_the_wait_or_the_explicit_timeout() {
    for (ttl, wait, explicit, expected) in [
        (10_000, 0, None, 1000),
        (60_000, 0, None, 1000),
        (2000, 0, None, 200),
        (200, 0, None, 50),
        (10_000, 300, None, 300),
        (10_000, 1, None, 50),
        (10_000, 0, Some(70), 70),
    ] {
        let masters = masters::<3>();
        masters[1..].iter().for_each(MemoryMaster::stall);
        let builder = builder(&masters).ttl(ms(ttl)).wait(ms(wait));
        let redlock = explicit
            .map(ms)
            .into_iter()
            .fold(builder, Builder::master_timeout)
            .build()
            .unwrap();
        // The second time, they are known to be silent.
        for _ in 0..2 {
            let began = Instant::now();
            let refused = redlock.lock(KEY).await.unwrap_err();
            assert_eq!(began.elapsed(), ms(expected));
            assert_matches!(refused.cause(), LockError::NoQuorum { .. });
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_minority_holds_nobody_up() {
    let masters = masters::<3>();
    let redlock = patient(&masters);
    masters[0].stall();
    let began = Instant::now();
    for _ in 0..1_500 {
        drop(redlock.lock(KEY).try_once().await.unwrap());
    }
    assert_eq!(began.elapsed(), ms(0));
}
