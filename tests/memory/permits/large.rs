//! Requests for a permit of a large semaphore share their searches.

use std::pin::pin;

use crate::helpers::*;
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

const PERMITS: usize = 1_000;

#[tokio::test(start_paused = true)]
async fn other_refusals_make_none_slower() {
    let mut alone = None;
    for requests in [1, 2, 64] {
        let masters = masters::<3>();
        let holder = redlock(&masters);
        let _held = holder.lock("gpu").some_of(PERMITS, PERMITS).await.unwrap();
        holder.settled().await;
        let redlock = redlock(&masters);
        masters.iter().for_each(|master| master.delay(ms(5)));
        let ask = async |after: u64| {
            sleep(ms(after / 2)).await;
            let began = Instant::now();
            let refused = redlock.lock("gpu").one_of(PERMITS).try_once().await;
            assert!(refused.unwrap_err().is_busy());
            began.elapsed()
        };
        let longest = join_all((0..requests).map(ask)).await.into_iter().max();
        assert_eq!(
            longest,
            *alone.get_or_insert(longest),
            "{requests} requests"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_permit_that_is_freed_during_a_shared_search_is_found() {
    for freed_after in (0..30).map(ms) {
        let masters = masters::<3>();
        let holder = redlock(&masters);
        let _held = holder.lock("gpu").some_of(PERMITS, PERMITS).await.unwrap();
        holder.settled().await;
        let redlock = redlock(&masters);
        masters.iter().for_each(|master| master.delay(ms(5)));
        let ask = || redlock.lock("gpu").one_of(PERMITS).try_once();
        let later = async {
            sleep(freed_after).await;
            for master in &masters {
                master.delete("{gpu}:permit:7");
            }
            ask().await
        };
        let (first, second, later) = tokio::join!(ask(), ask(), later);
        let granted = [first, second, later].into_iter().flatten();
        assert_eq!(Vec::from_iter(granted.map(|permit| permit.number())), [7]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_no_longer_polled_holds_up_no_other() {
    let masters = masters::<3>();
    let holder = redlock(&masters);
    let _held = holder.lock("gpu").some_of(PERMITS, PERMITS).await.unwrap();
    let redlock = redlock(&masters);
    masters.iter().for_each(|master| master.delay(ms(5)));
    let ask = || redlock.lock("gpu").one_of(PERMITS).try_once();
    let mut searching = pin!(ask());
    let other = async {
        sleep(ms(2)).await;
        timeout(ms(100), ask()).await
    };
    let (unfinished, refused) = tokio::join!(timeout(ms(15), &mut searching), other);
    assert!(unfinished.is_err());
    assert!(refused.unwrap().unwrap_err().is_busy());
}
