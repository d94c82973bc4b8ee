//! `expiring`: the warning before a lease ends.

use futures::FutureExt;
use redquorum::MemoryMaster;
use tokio::time::{advance, sleep, timeout};

use crate::helpers::{KEY, delay, heal, masters, ms, redlock};

#[tokio::test(start_paused = true)]
async fn a_third_of_any_ttl_is_never_reached_while_extensions_succeed() {
    for ttl in [50, 150, 200, 340, 1_000] {
        let masters = masters::<3>();
        delay(&masters, &[1, 1, 1]);
        let request = redlock(&masters).lock(KEY).ttl(ms(ttl)).auto_extend();
        let guard = request.await.unwrap();
        let warned = timeout(ms(50 * ttl), guard.expiring(ms(ttl / 3))).await;
        assert!(warned.is_err(), "TTL {ttl}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_margin_is_reached_before_each_extension() {
    let masters = masters::<3>();
    let guard = redlock(&masters).lock(KEY).auto_extend().await.unwrap();
    let beyond_ttl = guard.expiring(std::time::Duration::MAX);
    assert_eq!(beyond_ttl.now_or_never(), Some(()));
    for _ in 0..3 {
        guard.expiring(ms(8_000)).await;
        assert!(guard.remaining() > ms(7_998));
        sleep(ms(2_000)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lease_can_recover_after_the_warning() {
    let masters = masters::<3>();
    let guard = redlock(&masters).lock(KEY).auto_extend().await.unwrap();
    masters.iter().for_each(MemoryMaster::stall);
    guard.expiring(ms(3_000)).await;
    heal(&masters).await;
    sleep(ms(2_000)).await;
    timeout(ms(60_000), guard.expiring(ms(3_000)))
        .await
        .unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn it_follows_extensions_by_hand_and_is_ready_at_the_release() {
    let masters = masters::<1>();
    let guard = redlock(&masters)
        .lock(KEY)
        .ttl(ms(10_000))
        .shared()
        .await
        .unwrap();
    let warning = tokio::spawn(guard.expiring(ms(2_000)));
    sleep(ms(5_000)).await;
    guard.extend(ms(10_000)).await.unwrap();
    sleep(ms(5_500)).await;
    assert!(!warning.is_finished());
    guard.extend(ms(2_100)).await.unwrap();
    warning.await.unwrap();
    assert_eq!(guard.remaining(), ms(2_000));

    let warning = tokio::spawn(guard.expiring(ms(100)));
    sleep(ms(10)).await;
    drop(guard);
    timeout(ms(1), warning).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn s03_it_is_ready_when_polled_after_a_pause() {
    let masters = masters::<3>();
    let guard = redlock(&masters).lock(KEY).await.unwrap();
    let mut warning = Box::pin(guard.expiring(ms(2_000)));
    assert_eq!((&mut warning).now_or_never(), None);
    // Its first poll moves the clock, and no timer has fired yet.
    assert_eq!(advance(ms(8_000)).now_or_never(), None);
    assert_eq!(warning.now_or_never(), Some(()));
}

#[tokio::test(start_paused = true)]
async fn it_can_be_polled_outside_of_a_runtime() {
    let masters = masters::<3>();
    let guard = redlock(&masters).lock(KEY).await.unwrap();
    let warning = guard.expiring(ms(2_000));
    let polled = std::thread::spawn(|| warning.now_or_never());
    assert_eq!(polled.join().unwrap(), None);
}
