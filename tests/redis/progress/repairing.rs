//! A holder that competes with rivals for a master.

use super::{SOON, old_client};
use crate::support::fleet::Fleet;
use crate::support::wait::eventually;

/// Rivals that poll leave the key free only for moments, which one try in each long round would miss.
#[tokio::test]
async fn p1_a_repair_does_not_wait_for_the_round_that_waits_for_a_hung_master() {
    let mut fleet = Fleet::start(3).await;
    fleet[2].run("SET a rival PX 600000").await;
    let redlock = old_client(&fleet.urls()).await;
    let lock = redlock.lock("a").auto_extend().await.unwrap();
    fleet[1].stop();
    let before = fleet[2].commandstats("eval").await;
    eventually("a round waits for the hung master", SOON, async || {
        fleet[2].commandstats("eval").await > before
    })
    .await;
    let (mut left, at_start) = (lock.remaining(), lock.remaining());
    fleet[2].run("DEL a").await;
    eventually("the key is set", SOON, async || {
        left = left.min(lock.remaining());
        fleet[2].get("a").await.is_some()
    })
    .await;
    // That round lasts for a quarter of the lease.
    assert!(left > at_start / 8 * 7, "{left:?} of {at_start:?}");
}
