//! Requests that are cancelled and made again don't overtake those that wait.

use std::pin::pin;

use crate::support::crowd::{LONG, connected, connected_to};
use crate::support::fleet::Fleet;
use crate::support::wait::eventually;

#[tokio::test]
async fn the_request_after_a_cancelled_one_queues_behind_the_woken_process() {
    let fleet = Fleet::start(1).await;
    let proxy = &fleet.proxies().await[0];
    let (holder, hasty) = (connected(&fleet).await, connected(&fleet).await);
    let patient = connected_to(vec![proxy.url()], 1).await;
    let lock = holder.lock("a").await.unwrap();
    let patient = tokio::spawn(patient.lock("a").into_future());
    fleet.wait_until_queued("a", 1).await;
    let mut cancelled = Box::pin(hasty.lock("a").into_future());
    tokio::select! {
        _ = &mut cancelled => panic!("the lock is held"),
        () = fleet.wait_until_queued("a", 2) => {}
    }

    // The lock is free while the attempt of the woken process is on its way.
    proxy.hold_requests();
    lock.release().await.unwrap();
    let joins = fleet[0].commandstats("zadd").await;
    drop(cancelled);
    let mut next = pin!(hasty.lock("a").into_future());
    let has_joined = async || fleet[0].commandstats("zadd").await > joins;
    tokio::select! {
        biased;
        _ = &mut next => panic!("it overtook the woken process"),
        () = eventually("it joins the queue", LONG, has_joined) => {}
    }
    proxy.release_held();
    patient.await.unwrap().unwrap().release().await.unwrap();
    next.await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn the_request_after_a_cancelled_one_queues_for_a_permit_without_an_attempt() {
    let fleet = Fleet::start(1).await;
    let (holder, hasty) = (connected(&fleet).await, connected(&fleet).await);
    let _permit = holder.lock("a").one_of(1).await.unwrap();
    let sets = fleet[0].commandstats("set").await;
    let joins = fleet[0].commandstats("zadd").await;
    for cancelled in 0..3 {
        let has_joined = async || fleet[0].commandstats("zadd").await > joins + cancelled;
        tokio::select! {
            biased;
            _ = hasty.lock("a").one_of(1).into_future() => panic!("the permit is held"),
            () = eventually("it joins the queue", LONG, has_joined) => {}
        }
    }
    assert_eq!(fleet[0].commandstats("set").await - sets, 1);
}
