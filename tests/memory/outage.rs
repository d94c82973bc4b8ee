//! Masters that hang or are gone: what a minority of them costs, and which commands they are sent.

use std::time::Duration;

use redquorum::{MemoryMaster, Redlock};
use tokio::time::{Instant, sleep};

use crate::helpers::*;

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

/// A master that hangs is still sent an unlock, since nobody repeats that command later.
#[tokio::test(start_paused = true)]
async fn an_unlock_reaches_it() {
    let (masters, redlock) = masters_and_client::<3>();
    let _held = redlock.lock(KEY).await.unwrap();
    let found = redlock.find(KEY).await.unwrap();
    while_silent(&redlock, &masters[2], redlock.unlock(&found[0]))
        .await
        .unwrap();
    assert_no_keys(&masters);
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
