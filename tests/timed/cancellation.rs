//! Requests and guards that are dropped by the thousand (S17). That takes a whole CPU.

use std::time::Duration;

use futures::stream::{StreamExt, iter};
use redquorum::Redlock;
use tokio::time::{sleep, timeout};

use crate::support::fleet::Fleet;
use crate::support::machine;
use crate::support::rng::random_share;
use crate::support::wait::{LIMIT, LONG_TTL};

/// Asks for locks, some contended, and drops each request or its guard.
async fn drop_at_random_moments(redlock: Redlock) {
    let drops = iter(0..10_000).map(|number| {
        let request = redlock.lock(format!("drop:{}", number % 500)).ttl(LONG_TTL);
        let patience = match number % 10 {
            // However slow the machine is, some guards are dropped.
            0 => LIMIT,
            // Three of ten right after the first poll, when the commands are queued.
            _ => Duration::from_millis(8).mul_f64((random_share() - 0.3).max(0.0)),
        };
        async move { timeout(patience, request).await.map(|guard| guard.is_ok()) }
    });
    let outcomes: Vec<_> = drops.buffer_unordered(64).collect().await;
    let requests = outcomes.iter().filter(|each| each.is_err()).count();
    let guards = outcomes.iter().filter(|each| **each == Ok(true)).count();
    assert!(requests > 100 && guards > 100, "{requests} and {guards}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s17_ten_thousand_drops_leave_no_key_on_healthy_masters() {
    let _alone = machine::alone().await;
    let fleet = Fleet::start(5).await;
    let redlock = fleet.client().await;
    drop_at_random_moments(redlock.clone()).await;
    fleet.assert_no_keys().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s17_ten_thousand_drops_leave_no_key_on_masters_that_were_stopped() {
    let _alone = machine::alone().await;
    let mut fleet = Fleet::start(5).await;
    let dropping = tokio::spawn(drop_at_random_moments(fleet.client().await));
    sleep(Duration::from_millis(30)).await;
    fleet[1].stop();
    fleet[3].stop();
    dropping.await.unwrap();
    fleet[1].cont();
    fleet[3].cont();
    fleet.assert_no_keys().await;
}
