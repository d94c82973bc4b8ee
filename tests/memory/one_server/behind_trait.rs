//! The manual's sample of a guard behind a trait.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::guard::connect;
use super::ports::behind_trait::{Locker, RedisLocker};
use super::stoppable::OLD_TTL;
use crate::helpers::*;

#[tokio::test(start_paused = true)]
async fn a_busy_lock_is_none_after_the_wait_and_a_dead_server_is_an_error() {
    for wait in [Duration::ZERO, ms(5_000)] {
        let masters = masters::<1>();
        let holder = RedisLocker(connect(&masters).await);
        let rival = RedisLocker(connect(&masters).await);
        let guard = holder.acquire(KEY, OLD_TTL, wait).await.unwrap().unwrap();
        let began = Instant::now();
        assert!(rival.acquire(KEY, OLD_TTL, wait).await.unwrap().is_none());
        assert_eq!(began.elapsed().as_secs(), wait.as_secs());
        assert!(holder.release(guard).await.unwrap());

        let guard = rival.acquire(KEY, OLD_TTL, wait).await.unwrap().unwrap();
        sleep(OLD_TTL).await;
        assert!(!rival.release(guard).await.unwrap());

        masters[0].kill();
        rival.acquire(KEY, OLD_TTL, wait).await.unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_of_a_second_more_than_the_pause_outlasts_a_restart() {
    for wait in [Duration::ZERO, ms(4_000)] {
        let masters = masters::<1>();
        let locker = RedisLocker(connect(&masters).await);
        restart(&masters[0]);
        let began = Instant::now();
        assert!(locker.acquire(KEY, OLD_TTL, wait).await.unwrap().is_some());
        assert_eq!(began.elapsed().as_secs(), 3);
    }
}
