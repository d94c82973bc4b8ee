//! `NamedLocks`: acquire, extend and release by name.

use std::time::Duration;

use redquorum::{ExtendError, MemoryMaster, NamedLocks, Redlock};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::helpers::*;

const TTL: Duration = Duration::from_secs(90);

/// The clients have the settings of a port.
async fn two_processes(masters: &[MemoryMaster]) -> [NamedLocks; 2] {
    let builder = || {
        Redlock::builder()
            .memory_masters(masters)
            .max_pause(ms(3_000))
    };
    let connect = async || NamedLocks::new(&builder().connect().await.unwrap());
    [connect().await, connect().await]
}

async fn is_busy(locks: &NamedLocks) -> bool {
    let acquired = locks.acquire(KEY, TTL).await;
    acquired.is_err_and(|error| error.is_busy())
}

async fn is_lost(locks: &NamedLocks) -> bool {
    matches!(locks.extend(KEY, TTL).await, Err(ExtendError::Lost { .. }))
}

#[tokio::test(start_paused = true)]
async fn only_the_holder_extends_and_releases() {
    for count in [1, 2, 64] {
        let masters = &masters::<64>()[..count];
        let [one, other] = two_processes(masters).await;
        one.acquire(KEY, TTL).await.unwrap();
        assert!(is_lost(&other).await);
        assert!(!other.release(KEY).await.unwrap());
        for locks in [&one, &other] {
            assert!(is_busy(locks).await);
        }
        sleep(TTL).await;
        other.acquire(KEY, TTL).await.unwrap();
        assert!(is_lost(&one).await);
        assert!(!one.release(KEY).await.unwrap());
        other.extend(KEY, TTL).await.unwrap();
        assert!(other.clone().release(KEY).await.unwrap());
        sleep(ms(100)).await;
        assert_no_keys(masters);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lock_that_is_never_released_fails_no_drain_and_stays_for_its_ttl() {
    for ttl in [ms(2_000), ms(900_000)] {
        let masters = masters::<1>();
        let redlock = redlock(&masters);
        let locks = NamedLocks::new(&redlock);
        locks.acquire(KEY, ttl).await.unwrap();
        redlock.drain(ms(1_000)).await.unwrap();
        drop((locks, redlock));
        sleep(ms(1_000)).await;
        assert_eq!(masters[0].expires_in(KEY), Some(ttl - ms(1_000)));
    }
}

#[tokio::test(start_paused = true)]
async fn extensions_keep_a_lock_for_a_day_beside_names_that_come_and_go() {
    let [one, other] = two_processes(&masters::<1>()).await;
    one.acquire(KEY, TTL).await.unwrap();
    for minute in 0..24 * 60 {
        sleep(ms(60_000)).await;
        one.acquire(&minute.to_string(), TTL).await.unwrap();
        one.extend(KEY, TTL).await.unwrap();
        assert!(is_busy(&other).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stall_at_any_moment_neither_loses_an_extended_lock_nor_keeps_a_released_one() {
    let masters = masters::<1>();
    let [locks, _] = two_processes(&masters).await;
    masters[0].delay(ms(5));
    let stall = async |after, length| {
        sleep(after).await;
        masters[0].stall();
        sleep(length).await;
        masters[0].resume();
    };
    for length in [3_000, 12_000, 60_000].map(ms) {
        for after in (0..60).step_by(3).map(ms) {
            locks.acquire(KEY, TTL).await.unwrap();
            let (extended, ()) = tokio::join!(locks.extend(KEY, TTL), stall(after, length));
            let is_lost = matches!(extended, Err(ExtendError::Lost { .. }));
            assert!(!is_lost, "{after:?}");
            sleep(ms(100)).await;
            locks.extend(KEY, TTL).await.unwrap();
            let _ = tokio::join!(timeout(ms(500), locks.release(KEY)), stall(after, length));
            sleep(ms(1_000)).await;
            assert_eq!(masters[0].get(KEY), None, "{after:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn extensions_and_releases_need_not_wait_for_the_pause_after_a_restart() {
    for has_data in [false, true] {
        let masters = masters::<1>();
        let [locks, _] = two_processes(&masters).await;
        locks.acquire(KEY, TTL).await.unwrap();
        if has_data {
            masters[0].save();
        }
        restart(&masters[0]);
        sleep(ms(100)).await;
        locks.extend(KEY, TTL).await.unwrap();
        locks.release(KEY).await.unwrap();
        assert_eq!(masters[0].get(KEY), None);
    }
}

#[tokio::test(start_paused = true)]
async fn an_extension_that_is_cancelled_or_meets_a_release_does_no_harm() {
    let masters = masters::<1>();
    let [locks, other] = two_processes(&masters).await;
    masters[0].delay(ms(5));
    for after in (0..120).step_by(3).map(ms) {
        locks.acquire(KEY, TTL).await.unwrap();
        let _ = timeout(after, locks.extend(KEY, TTL)).await;
        sleep(ms(200)).await;
        assert!(is_busy(&other).await, "{after:?}");
        let releasing = async {
            sleep(after).await;
            assert!(locks.release(KEY).await.unwrap(), "{after:?}");
            assert_eq!(masters[0].get(KEY), None, "{after:?}");
        };
        let (extended, ()) = tokio::join!(biased; locks.extend(KEY, TTL), releasing);
        extended.unwrap();
        sleep(ms(200)).await;
        assert_no_keys(&masters);
    }
}

#[tokio::test(start_paused = true)]
async fn names_that_are_never_released_are_forgotten() {
    let [locks, _] = two_processes(&masters::<1>()).await;
    for name in 0..100 {
        locks.acquire(name.to_string(), TTL).await.unwrap();
    }
    assert_contains!(format!("{locks:?}"), "names: 100,");
    sleep(2 * TTL + ms(601_010)).await;
    assert_contains!(format!("{locks:?}"), "names: 0,");
}

#[tokio::test(start_paused = true)]
async fn forgetting_an_expired_lock_keeps_the_next_one_of_that_name() {
    let [locks, other] = two_processes(&masters::<1>()).await;
    locks.acquire(KEY, TTL).await.unwrap();
    sleep(TTL).await;
    locks.acquire(KEY, 10 * TTL).await.unwrap();
    sleep(2 * TTL).await;
    assert!(is_busy(&other).await);
    assert!(locks.release(KEY).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_release_that_is_cancelled_behind_an_extension_still_frees_the_lock() {
    let masters = masters::<1>();
    let [locks, _] = two_processes(&masters).await;
    locks.acquire(KEY, TTL).await.unwrap();
    masters[0].delay(ms(10));
    let releasing = timeout(ms(1), locks.release(KEY));
    let (extended, released) = tokio::join!(biased; locks.extend(KEY, TTL), releasing);
    assert_matches!((extended, released), (Ok(_), Err(_)));
    sleep(ms(200)).await;
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn in_one_task_a_release_that_may_be_a_former_holder_s_frees_nothing() {
    for (ttl, overrun, formers) in [
        (TTL, ms(1), 1),
        (ms(200), ms(50_000), 1),
        (ms(200), ms(1), 5),
    ] {
        let [locks, _] = two_processes(&masters::<1>()).await;
        for _ in 0..formers {
            locks.acquire(KEY, ttl).await.unwrap();
            sleep(ttl + overrun).await;
        }
        locks.acquire(KEY, TTL).await.unwrap();
        for _ in 0..formers {
            assert!(!locks.release(KEY).await.unwrap());
            assert!(is_busy(&locks).await);
        }
        locks.extend(KEY, TTL).await.unwrap();
        assert!(locks.release(KEY).await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_that_has_outlasted_its_lock_neither_extends_nor_frees_a_later_one() {
    for overrun in [ms(1_000), ms(500_000)] {
        let [locks, _] = two_processes(&masters::<1>()).await;
        let late = locks.clone();
        let late = tokio::spawn(async move {
            late.acquire(KEY, ms(1_000)).await.unwrap();
            sleep(ms(1_000) + overrun).await;
            assert!(is_lost(&late).await);
            assert!(!late.release(KEY).await.unwrap());
        });
        // The other tasks are not held up by the release that is still to come.
        sleep(ms(1_100)).await;
        locks.acquire(KEY, TTL).await.unwrap();
        assert!(locks.release(KEY).await.unwrap());
        locks.acquire(KEY, 10 * TTL).await.unwrap();
        late.await.unwrap();
        assert!(is_busy(&locks).await);
        assert!(locks.release(KEY).await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn one_missing_release_does_not_disable_all_later_ones() {
    let [locks, _] = two_processes(&masters::<1>()).await;
    let ttl = ms(10_000);
    locks.acquire(KEY, ttl).await.unwrap();
    let mut freed = Vec::new();
    for _ in 0..10 {
        sleep(ttl + ms(100)).await;
        locks.acquire(KEY, ttl).await.unwrap();
        freed.push(locks.release(KEY).await.unwrap());
    }
    assert_eq!(freed, [[false; 6].as_slice(), &[true; 4]].concat());
}

/// Acquires so many names that their locks become dormant, and waits for that.
async fn crowd(locks: &NamedLocks) {
    locks.acquire(KEY, TTL).await.unwrap();
    for name in 0..1_000 {
        locks.acquire(name.to_string(), TTL).await.unwrap();
    }
    sleep(ms(11_500)).await;
    assert_contains!(format!("{locks:?}"), "dormant: 1001,");
    assert!(Handle::current().metrics().num_alive_tasks() < 20);
}

#[tokio::test(start_paused = true)]
async fn one_of_very_many_locks_is_still_held_extended_and_released() {
    let masters = masters::<3>();
    let [locks, other] = two_processes(&masters).await;
    crowd(&locks).await;
    assert!(is_busy(&locks).await && is_busy(&other).await);
    assert!(locks.release("0").await.unwrap());
    other.acquire("0", TTL).await.unwrap();
    locks.extend(KEY, 2 * TTL).await.unwrap();
    sleep(TTL).await;
    assert!(is_busy(&other).await);
    assert!(locks.release(KEY).await.unwrap());

    other.acquire("1", TTL).await.unwrap();
    assert!(!locks.release("1").await.unwrap());
    assert!(locks.extend("2", TTL).await.is_err());
    assert!(other.release("1").await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn s20_very_many_locks_are_all_set_again_after_each_restart() {
    let masters = masters::<1>();
    let [locks, other] = two_processes(&masters).await;
    crowd(&locks).await;
    drop(locks);
    for _ in 0..2 {
        masters[0].restart();
        sleep(ms(3_000)).await;
        assert_eq!(masters[0].keys().len(), 1_001);
        assert!(is_busy(&other).await);
        sleep(ms(21_000)).await;
    }
}
