//! Locks that are asked for while the first connections are being made.

use std::time::Duration;

use redquorum::{Builder, LockError, Redlock};

use crate::support::fleet::Fleet;
use crate::support::proxy::{Flow, Proxy};
use crate::support::wait::{LIMIT, LONG_TTL, eventually};
use crate::support::{self, client};

/// Three masters, the connection to the last of which takes a while.
pub async fn one_is_slow(fleet: &Fleet, builder: Builder) -> (Proxy, Redlock) {
    let slow = Proxy::in_front_of(fleet[2].addr()).await;
    slow.replies(Flow::Delay(Duration::from_millis(200)));
    let urls = [fleet[0].url(), fleet[1].url(), slow.url()];
    let redlock = client::cold(builder.masters(urls).connect_timeout(LIMIT));
    (slow, redlock)
}

#[tokio::test]
async fn s08_the_first_lock_reaches_a_slow_master_though_nobody_polls_for_it() {
    let fleet = Fleet::start(3).await;
    let (slow, redlock) = one_is_slow(&fleet, support::builder()).await;
    slow.hold_requests();
    let lock = redlock.lock("a").ttl(LONG_TTL).try_once().await.unwrap();
    assert_eq!(lock.granted(), 2, "the third is not connected yet");
    slow.release_held();
    fleet.until_held(&lock.lease()).await;
    eventually("and its answer counts", async || lock.granted() == 3).await;
    lock.release().await.unwrap();
    fleet.assert_no_keys().await;
}

#[tokio::test]
async fn building_needs_no_runtime_and_the_first_lock_decides() {
    let mut fleet = Fleet::start(5).await;
    fleet[0].kill();
    fleet[1].kill();
    let redlock = std::thread::scope(|scope| {
        let build = || fleet.cold_client();
        scope.spawn(build).join().expect("no runtime is needed")
    });
    let lock = redlock.lock("a").try_once().await.unwrap();
    assert_eq!(lock.release().await.unwrap().removed, 3);

    for master in 2..5 {
        fleet[master].kill();
    }
    let redlock = fleet.cold_client();
    let refused = redlock.lock("a").try_once().await.unwrap_err();
    assert_matches!(refused, LockError::NoQuorum { .. });
}
