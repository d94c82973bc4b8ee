//! The manual's recipe for acquire, renew and release by name.

use std::time::Duration;

use redquorum::MemoryMaster;
use tokio::time::{sleep, timeout};

use super::ports::by_name::{Locks, NamedLocks};
use super::ports::guard;
use crate::helpers::*;

const TTL: Duration = Duration::from_secs(90);

async fn two_processes(masters: &[MemoryMaster]) -> [NamedLocks; 2] {
    let connect = || NamedLocks::connect(guard::builder().memory_masters(masters));
    [connect().await.unwrap(), connect().await.unwrap()]
}

#[tokio::test(start_paused = true)]
async fn only_the_holder_renews_and_releases() {
    for count in [1, 2, 64] {
        let masters = &masters::<64>()[..count];
        let [one, other] = two_processes(masters).await;
        assert!(one.acquire(KEY, TTL).await.unwrap());
        assert!(!other.renew(KEY, TTL).await.unwrap());
        other.release(KEY).await.unwrap();
        for locks in [&one, &other] {
            assert!(!locks.acquire(KEY, TTL).await.unwrap());
        }
        sleep(TTL).await;
        assert!(other.acquire(KEY, TTL).await.unwrap());
        assert!(!one.renew(KEY, TTL).await.unwrap());
        one.release(KEY).await.unwrap();
        assert!(other.renew(KEY, TTL).await.unwrap());
        other.release(KEY).await.unwrap();
        sleep(ms(100)).await;
        assert_no_keys(masters);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lock_that_is_never_released_fails_no_drain_and_stays_for_its_ttl() {
    for ttl in [ms(2_000), ms(900_000)] {
        let masters = masters::<1>();
        let [locks, _] = two_processes(&masters).await;
        assert!(locks.acquire(KEY, ttl).await.unwrap());
        redlock(&masters).drain(ms(1_000)).await.unwrap();
        locks.settled().await;
        drop(locks);
        sleep(ms(1_000)).await;
        assert_eq!(masters[0].expires_in(KEY), Some(ttl - ms(1_000)));
    }
}

#[tokio::test(start_paused = true)]
async fn renewals_keep_a_lock_for_a_day_beside_names_that_come_and_go() {
    let [one, other] = two_processes(&masters::<1>()).await;
    assert!(one.acquire(KEY, TTL).await.unwrap());
    for minute in 0..24 * 60 {
        sleep(ms(60_000)).await;
        assert!(one.acquire(&minute.to_string(), TTL).await.unwrap());
        assert!(one.renew(KEY, TTL).await.unwrap(), "minute {minute}");
        assert!(!other.acquire(KEY, TTL).await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn a_stall_at_any_moment_neither_loses_a_renewed_lock_nor_keeps_a_released_one() {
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
            assert!(locks.acquire(KEY, TTL).await.unwrap());
            let (renewed, ()) = tokio::join!(locks.renew(KEY, TTL), stall(after, length));
            assert_ne!(renewed.ok(), Some(false), "{after:?}");
            sleep(ms(100)).await;
            assert!(locks.renew(KEY, TTL).await.unwrap(), "{after:?}");
            let _ = tokio::join!(timeout(ms(500), locks.release(KEY)), stall(after, length));
            sleep(ms(1_000)).await;
            assert_eq!(masters[0].get(KEY), None, "{after:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn renewals_and_releases_need_not_wait_for_the_pause_after_a_restart() {
    for has_data in [false, true] {
        let masters = masters::<1>();
        let [locks, _] = two_processes(&masters).await;
        assert!(locks.acquire(KEY, TTL).await.unwrap());
        if has_data {
            masters[0].save();
        }
        restart(&masters[0]);
        sleep(ms(100)).await;
        assert!(locks.renew(KEY, TTL).await.unwrap());
        locks.release(KEY).await.unwrap();
        assert_eq!(masters[0].get(KEY), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_renewal_that_is_cancelled_or_meets_a_release_does_no_harm() {
    let masters = masters::<1>();
    let [locks, other] = two_processes(&masters).await;
    masters[0].delay(ms(5));
    for after in (0..120).step_by(3).map(ms) {
        assert!(locks.acquire(KEY, TTL).await.unwrap(), "{after:?}");
        let _ = timeout(after, locks.renew(KEY, TTL)).await;
        sleep(ms(200)).await;
        assert!(!other.acquire(KEY, TTL).await.unwrap(), "{after:?}");
        let releasing = async {
            sleep(after).await;
            locks.release(KEY).await?;
            assert_eq!(masters[0].get(KEY), None, "{after:?}");
            Ok(())
        };
        tokio::try_join!(locks.renew(KEY, TTL), releasing).unwrap();
        sleep(ms(200)).await;
        assert_no_keys(&masters);
    }
}
