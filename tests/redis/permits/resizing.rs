//! Processes that disagree on the number of permits, as during a rollout.

use crate::support::crowd::connected;
use crate::support::fleet::Fleet;

#[tokio::test]
async fn a_waiter_keeps_its_turn_when_a_permit_beyond_its_number_is_released() {
    let fleet = Fleet::start(1).await;
    let holder = connected(&fleet).await;
    let low = holder.lock("a").one_of(1).await.unwrap();
    let high = holder.lock("a").one_of(2).await.unwrap();
    #[expect(clippy::async_yields_async, reason = "the waiter is awaited later")]
    let queue = async |permits, position| {
        let request = connected(&fleet).await.lock("a").one_of(permits);
        let waiter = tokio::spawn(request.into_future());
        fleet.wait_until_queued("{a}:permit:any", position).await;
        waiter
    };
    let (first, mut second, mut third) = (queue(1, 1).await, queue(2, 2).await, queue(2, 3).await);

    high.release().await.unwrap();
    let (_high, last) = tokio::select! {
        permit = &mut second => (permit.unwrap().unwrap(), third),
        permit = &mut third => (permit.unwrap().unwrap(), second),
    };
    low.release().await.unwrap();
    tokio::select! {
        permit = first => drop(permit.unwrap().unwrap()),
        _ = last => panic!("the first waiter was overtaken"),
    }
}
