//! The manual's recipe for acquire, renew and release by name.

use std::time::Duration;

use redquorum::MemoryMaster;
use tokio::time::{sleep, timeout};

use super::ports::by_name::{Locks, TicketLocks};
use crate::setup::*;

const TTL: Duration = Duration::from_secs(90);

fn two_processes(masters: &[MemoryMaster]) -> [TicketLocks; 2] {
    [(); 2].map(|()| TicketLocks::new(redlock(masters)))
}

#[tokio::test(start_paused = true)]
async fn only_the_holder_renews_and_releases() {
    for count in [1, 2, 64] {
        let masters = &masters::<64>()[..count];
        let [one, other] = two_processes(masters);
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
        let redlock = redlock(&masters);
        let locks = TicketLocks::new(redlock.clone());
        assert!(locks.acquire(KEY, ttl).await.unwrap());
        redlock.drain(ms(1_000)).await.unwrap();
        drop((locks, redlock));
        sleep(ms(1_000)).await;
        assert_eq!(masters[0].expires_in(KEY), Some(ttl - ms(1_000)));
    }
}

#[tokio::test(start_paused = true)]
async fn renewals_keep_a_lock_for_a_day_beside_names_that_come_and_go() {
    let [one, other] = two_processes(&masters::<1>());
    assert!(one.acquire(KEY, TTL).await.unwrap());
    for minute in 0..24 * 60 {
        sleep(ms(60_000)).await;
        assert!(one.acquire(&minute.to_string(), TTL).await.unwrap());
        assert!(one.renew(KEY, TTL).await.unwrap(), "minute {minute}");
        assert!(!other.acquire(KEY, TTL).await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn a_renewal_in_a_stall_or_after_a_restart_with_the_data_keeps_the_lock() {
    let masters = masters::<1>();
    let [locks, _] = two_processes(&masters);
    assert!(locks.acquire(KEY, TTL).await.unwrap());
    for (stall, result) in [(12_000, Some(true)), (60_000, None)] {
        masters[0].stall();
        let stalling = async {
            sleep(ms(stall)).await;
            masters[0].resume();
        };
        let (renewed, ()) = tokio::join!(locks.renew(KEY, TTL), stalling);
        assert_eq!(renewed.ok(), result);
        assert!(locks.renew(KEY, TTL).await.unwrap());
    }
    masters[0].save();
    masters[0].kill();
    masters[0].restart();
    assert!(locks.renew(KEY, TTL).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_renewal_that_is_cancelled_or_meets_a_release_does_no_harm() {
    let masters = masters::<1>();
    let [locks, other] = two_processes(&masters);
    masters[0].delay(ms(5));
    for after in (0..120).step_by(3).map(ms) {
        assert!(locks.acquire(KEY, TTL).await.unwrap(), "{after:?}");
        let _ = timeout(after, locks.renew(KEY, TTL)).await;
        sleep(ms(200)).await;
        assert!(!other.acquire(KEY, TTL).await.unwrap(), "{after:?}");
        let releasing = async {
            sleep(after).await;
            locks.release(KEY).await
        };
        tokio::try_join!(locks.renew(KEY, TTL), releasing).unwrap();
        sleep(ms(200)).await;
        assert_no_keys(&masters);
    }
}
