//! Locks that are asked for while the first connections are being made.

use crate::support;

use std::sync::Arc;
use std::time::Duration;

use redquorum::simulation::{Connecting, Connector};
use redquorum::{Builder, Redlock};
use support::fleet::Fleet;
use support::proxy::Flow;
use support::wait::{eventually, until};

const SECOND: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::from_secs(600);

/// Three masters, the connection to the last of which takes a while.
async fn one_is_slow(fleet: &Fleet, builder: Builder) -> (support::proxy::Proxy, Redlock) {
    let slow = support::proxy::Proxy::in_front_of(fleet[2].addr()).await;
    slow.replies(Flow::Delay(SECOND / 5));
    let urls = [fleet[0].url(), fleet[1].url(), slow.url()];
    let redlock = builder
        .masters(urls)
        .connect_timeout(5 * SECOND)
        .build()
        .unwrap();
    (slow, redlock)
}

#[tokio::test]
async fn s08_the_first_lock_reaches_a_slow_master_though_nobody_polls_for_it() {
    let fleet = Fleet::start(3).await;
    let (_slow, redlock) = one_is_slow(&fleet, support::builder()).await;
    let lock = redlock.lock("a").ttl(TTL).try_once().await.unwrap();
    assert_eq!(lock.granted(), 2, "the third is not connected yet");
    eventually("the third has it too", 5 * SECOND, async || {
        fleet[2].get("a").await.as_deref() == Some(lock.token().as_bytes())
    })
    .await;
    eventually("and its answer counts", 5 * SECOND, async || {
        lock.granted() == 3
    })
    .await;
    lock.release().await.unwrap();
    fleet.assert_no_keys(SECOND).await;
}

#[tokio::test]
async fn s17_a_lock_that_is_dropped_before_a_master_is_connected_never_gets_there() {
    let fleet = Fleet::start(3).await;
    let (slow, redlock) = one_is_slow(&fleet, support::builder()).await;
    drop(redlock.lock("a").ttl(TTL).try_once().await.unwrap());
    let taken = redlock.lock("b").ttl(TTL).try_once().await.unwrap();
    eventually("the third is connected", 5 * SECOND, async || {
        fleet[2].get("b").await.is_some()
    })
    .await;
    slow.replies(Flow::Pass);
    assert!(fleet[2].get("a").await.is_none());
    taken.release().await.unwrap();
    let free = until(5 * SECOND, async || fleet[2].keys().await.is_empty());
    assert!(free.await, "left: {:?}", fleet[2].keys().await);
}

#[tokio::test]
async fn near_and_far_masters_all_vote_with_default_timeouts() {
    let fleet = Fleet::start(3).await;
    let proxies = fleet.proxies().await;
    for (proxy, millis) in proxies.iter().zip([1, 40, 250]) {
        proxy.both(Flow::Delay(Duration::from_millis(millis)));
    }
    let builder = Redlock::builder().masters(proxies.iter().map(|proxy| proxy.url()));
    let redlock = crate::admitted::admitted(builder.restart_quarantine(false).quorum(3)).await;
    assert_eq!(redlock.lock("a").await.unwrap().granted(), 3);
}

/// The connection that extends the lock has to be made at the new distance.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_lock_is_kept_when_round_trips_rise() {
    let fleet = Fleet::start(1).await;
    let proxy = fleet.proxies().await.remove(0);
    let builder = Redlock::builder()
        .masters([proxy.url()])
        .restart_quarantine(false);
    let lock = builder
        .build()
        .unwrap()
        .lock("a")
        .ttl(3 * SECOND)
        .auto_extend()
        .await
        .unwrap();
    proxy.replies(Flow::Delay(Duration::from_millis(300)));
    let lost = tokio::time::timeout(4 * SECOND, lock.lost()).await;
    assert!(lost.is_err(), "{lost:?}");
}

/// As a bug in a library below would.
struct Panicking;

impl Connector for Panicking {
    fn connect(&self, _address: &str) -> Connecting {
        panic!("a test has this task panic");
    }
}

#[tokio::test]
async fn a_task_that_panics_is_named_as_the_cause() {
    let connector: Arc<dyn Connector> = Arc::new(Panicking);
    let redlock = support::builder().simulated_masters(["redis://a"], &connector);
    let masters = redlock.build().unwrap().masters().await;
    assert!(masters.to_string().contains("panic"), "{masters}");
}

/// On a bare quorum, the restart of one master would let the period run again.
#[tokio::test]
async fn the_marker_of_a_period_reaches_a_master_that_was_still_connecting() {
    let fleet = Fleet::start(3).await;
    // A master that the verdict does not need has the short timeout, which this sets.
    let builder = support::builder().master_timeout(2 * SECOND);
    let (_slow, redlock) = one_is_slow(&fleet, builder).await;
    let daily = redlock.lock("a").ttl(TTL).once_every(86_400 * SECOND);
    let run = daily.run(async |run| Ok::<_, redquorum::HoldError>(run.marker().to_vec()));
    let redquorum::Outcome::Ran(marker) = run.await.unwrap() else {
        panic!("the run was skipped");
    };
    eventually("the third has it too", 5 * SECOND, async || {
        fleet[2].get(&marker).await.is_some()
    })
    .await;
}
