//! `shutdown` and `detach` wait for masters that are briefly unreachable, and their results are true.

use std::time::Duration;

use futures::future::join_all;
use redquorum::Redlock;
use tokio::time::sleep;

use super::{SOON, TTL, new_client, old_client};
use crate::support::fleet::Fleet;
use crate::support::machine::quiet;
use crate::support::proxy::Proxy;
use crate::support::wait::eventually;

const OUTAGE: Duration = Duration::from_millis(300);

async fn start() -> (Fleet, Vec<Proxy>, Redlock) {
    let fleet = Fleet::start(3).await;
    let proxies = fleet.proxies().await;
    let urls: Vec<_> = proxies.iter().map(Proxy::url).collect();
    (fleet, proxies, old_client(&urls).await)
}

async fn cut_off(proxies: &[Proxy]) {
    join_all(proxies.iter().map(Proxy::refuse)).await;
    proxies.iter().for_each(Proxy::reset);
    eventually("all connections are closed", SOON, async || {
        proxies.iter().all(|proxy| proxy.open_connections() == 0)
    })
    .await;
}

async fn end_outage_later(proxies: &[Proxy]) {
    sleep(OUTAGE).await;
    join_all(proxies.iter().map(Proxy::accept)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p4_shutdown_in_a_short_outage_frees_a_quorum() {
    let _quiet = quiet().await;
    let (fleet, proxies, redlock) = start().await;
    let guard = redlock.lock("a").auto_extend().await.unwrap();
    cut_off(&proxies).await;
    drop(guard);
    tokio::join!(end_outage_later(&proxies), async {
        redlock.shutdown(TTL / 2).await.unwrap();
        let left = fleet.get("a").await.into_iter().flatten().count();
        assert!(left <= 1, "{left} masters still have the key");
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p4_shutdown_fails_if_the_outage_outlasts_it() {
    let _quiet = quiet().await;
    let (_fleet, proxies, redlock) = start().await;
    let guard = redlock.lock("a").await.unwrap();
    cut_off(&proxies).await;
    drop(guard);
    assert_eq!(redlock.shutdown(TTL / 5).await.unwrap_err().active, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p1_detach_during_and_just_after_an_outage_keeps_the_lock() {
    let _quiet = quiet().await;
    for delay in [OUTAGE, Duration::ZERO] {
        let (fleet, proxies, redlock) = start().await;
        let guard = redlock.lock("a").auto_extend().await.unwrap();
        cut_off(&proxies).await;
        let ((), ticket) = tokio::join!(end_outage_later(&proxies), async {
            sleep(delay).await;
            guard.detach(TTL).await.unwrap()
        });
        let resumed = new_client(&fleet.urls()).resume(&ticket).await;
        assert!(resumed.unwrap().is_valid());
    }
}
