//! Requests for several permits, beside requests of another version.

use super::*;

#[tokio::test]
async fn a_request_for_several_permits_shares_them_with_a_released_client() {
    let fleet = Fleet::start(3).await;
    let mut old = Client::start(RELEASED, &fleet);
    let both = current(&fleet)
        .await
        .lock(RESOURCE)
        .some_of(2, 2)
        .auto_extend();
    let queue = format!("{{{RESOURCE}}}:permit:any");
    old.does("permit").await;
    assert!(both.clone().try_once().await.unwrap_err().is_busy());
    let waiter = tokio::spawn(both.into_future());
    fleet.wait_until_queued(&queue, 1).await;
    old.does("release permit").await;
    let held = waiter.await.unwrap().unwrap();
    fleet.wait_until_queued(&queue, 0).await;
    old.0.tell(&"permit").await;
    fleet.wait_until_queued(&queue, 1).await;
    held.release().await.unwrap();
    let _: Option<u64> = old.0.answer().await;
    old.does("release permit").await;
}

#[tokio::test]
async fn requests_for_several_permits_of_both_versions_share_one_turnstile() {
    let turnstile = format!("{{{RESOURCE}}}:permit:turnstile");
    for versions in BOTH_WAYS {
        let (fleet, [mut first, mut second]) = start_both(versions).await;
        let mut holder = Client::start(CURRENT, &fleet);
        holder.does("permit").await;
        first.0.tell(&"collect").await;
        fleet
            .wait_until_queued(&format!("{{{RESOURCE}}}:permit:any"), 1)
            .await;
        second.0.tell(&"collect").await;
        fleet.wait_until_queued(&turnstile, 1).await;
        holder.does("release permit").await;
        for collector in [&mut first, &mut second] {
            assert_eq!(
                collector.0.answer::<Vec<usize>>().await,
                [0, 1],
                "{versions:?}"
            );
            collector.answers::<()>("release permits").await;
        }
    }
}
