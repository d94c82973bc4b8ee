//! Clients of two versions exclude each other, and wait in one queue.

use futures::future::join_all;
use tokio::time::sleep;

use super::*;
use crate::support::wait::eventually;

/// P3 orders only requests that are over 100 ms apart.
const BETWEEN_ARRIVALS: Duration = Duration::from_millis(150);

#[tokio::test]
async fn released_and_current_clients_exclude_each_other() {
    let (_fleet, mut clients) = start_both([RELEASED, CURRENT]).await;
    for order in ["lock", "lock", "fence", "fence"] {
        let [holder, other] = &mut clients;
        for order in [order, "extend"] {
            holder.does(order).await.unwrap();
            assert_eq!(other.does("try").await, None, "after {order}");
        }
        holder.does("release").await;
        clients.reverse();
    }
}

#[tokio::test]
async fn a_current_waiter_joins_a_released_queue() {
    let fleet = Fleet::start(3).await;
    let redlock = current(&fleet).await;
    let guard = redlock.lock(RESOURCE).auto_extend().await.unwrap();
    let mut waiters = [RELEASED, CURRENT].map(|version| Client::start(version, &fleet));
    for (ahead, waiter) in waiters.iter_mut().enumerate() {
        waiter.0.tell(&"lock").await;
        fleet.wait_until_queued(RESOURCE, ahead + 1).await;
    }
    let mut count = redis::cmd("ZCARD");
    count.arg(redquorum::core::helper_key(RESOURCE.as_bytes(), "queue"));
    eventually("both versions queue on every master", async || {
        let urls = fleet.urls();
        let counts = urls.iter().map(|url| inspect::ask::<usize>(url, &count));
        join_all(counts).await == [2; 3]
    })
    .await;
    assert_eq!(redlock.find(RESOURCE).await.unwrap()[0].waiters, 2);
    guard.release().await.unwrap();
    join_all(waiters.iter_mut().map(async |waiter| {
        let token: Option<u64> = waiter.0.answer().await;
        assert!(token.is_some());
        waiter.does("release").await;
    }))
    .await;
}

#[tokio::test]
async fn p3_fair_requests_and_a_released_waiter_are_served_in_order() {
    let fleet = Fleet::start(3).await;
    let holder = current(&fleet).await;
    let guard = holder.lock(RESOURCE).auto_extend().await.unwrap();
    let redlock = current(&fleet).await;
    let ask = || tokio::spawn(redlock.lock(RESOURCE).fair().into_future());
    let mut released = Client::start(RELEASED, &fleet);

    let earlier = ask();
    fleet.wait_until_queued(RESOURCE, 1).await;
    sleep(BETWEEN_ARRIVALS).await;
    released.0.tell(&"lock").await;
    fleet.wait_until_queued(RESOURCE, 2).await;
    sleep(BETWEEN_ARRIVALS).await;
    let later = ask();

    // Each holds the lock until the test has seen that, so a wrong order fails these waits.
    guard.release().await.unwrap();
    let guard = finished(earlier).await.unwrap().unwrap();
    guard.release().await.unwrap();
    let token: Option<u64> = released.0.answer().await;
    assert!(token.is_some() && !later.is_finished());
    released.does("release").await;
    drop(finished(later).await.unwrap().unwrap());
}
