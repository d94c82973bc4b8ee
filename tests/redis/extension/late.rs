//! Extensions of real locks that arrive late.

use crate::support;

use std::time::Duration;

use redquorum::{ExtendError, LockError, Redlock};
use support::fleet::Fleet;
use support::inspect;
use support::proxy::Proxy;
use support::wait::eventually;

const SECOND: Duration = Duration::from_secs(1);

/// The first extension is held up on connections that are lost, and that nobody may kill
/// at the servers. It arrives when a longer one has been confirmed on new connections.
#[tokio::test]
async fn s10_an_extension_that_comes_late_shortens_no_lock() {
    let fleet = Fleet::start(3).await;
    for server in fleet.iter() {
        let mut acl = redis::cmd("ACL");
        // All of `CLIENT` that the library uses, but `KILL`.
        acl.arg("SETUSER").arg("default").arg("-client");
        acl.arg(&["+client|id", "+client|tracking", "+client|caching"]);
        let _: () = inspect::ask(&server.url(), &acl).await;
    }
    let proxies = fleet.proxies().await;
    let urls = proxies.iter().map(Proxy::url);
    let redlock = support::builder().masters(urls).build().unwrap();
    let lock = redlock.lock("a").ttl(10 * SECOND).await.unwrap();

    for proxy in &proxies {
        proxy.hold_requests_with("2000");
    }
    let held_up = lock.extend(2 * SECOND).await.unwrap_err();
    assert!(matches!(held_up, ExtendError::Unknown { .. }), "{held_up}");
    // What is asked before would wait behind it, and make up for it. The second connection is only a probe.
    eventually("the masters are connected anew", 5 * SECOND, async || {
        proxies.iter().all(|proxy| proxy.connections() > 2)
    })
    .await;
    eventually("a longer one is confirmed", 5 * SECOND, async || {
        lock.extend(20 * SECOND).await.is_ok()
    })
    .await;

    let waiting = || proxies.iter().map(Proxy::requests_waiting).sum::<usize>();
    assert!(waiting() >= 3);
    proxies.iter().for_each(Proxy::release_held);
    eventually("the first arrives", SECOND, async || waiting() == 0).await;

    let other = support::builder().masters(fleet.urls()).build().unwrap();
    assert_taken(&other, 3 * SECOND).await;
    assert!(lock.is_valid());
    drop(lock);
    fleet.assert_no_keys(SECOND).await;
}

/// Nobody else gets the lock in this time.
async fn assert_taken(redlock: &Redlock, within: Duration) {
    redlock.lock("a").wait(within).await.unwrap_err();
    // Not the masters are why.
    eventually("it is taken", SECOND, async || {
        let refused = redlock.lock("a").try_once().await.unwrap_err();
        matches!(refused.cause(), LockError::Taken { .. })
    })
    .await;
}

/// The first release documented this ACL line, which lacks `+pttl`.
#[tokio::test]
async fn s10_a_lock_is_extended_and_never_shortened_without_the_permission_pttl() {
    let fleet = Fleet::start(1).await;
    let line = "SETUSER redquorum on >password ~lock:* -@all +client|id +client|kill +client|tracking \
        +client|caching +info +ping +set +get +del +pexpire +eval +evalsha +script|load";
    let url = fleet[0].url();
    inspect::ask::<()>(&url, redis::cmd("ACL").arg(Vec::from_iter(line.split(' ')))).await;
    let builder = support::builder().masters([url.replace("://", "://redquorum:password@")]);
    let builder = builder.key_prefix("lock:");
    let redlock = builder.clone().build().unwrap();
    let lock = redlock.lock("a").ttl(60 * SECOND).await.unwrap();
    let left = async || inspect::ask::<u64>(&url, redis::cmd("PTTL").arg("lock:a")).await;
    fleet[0].run("PEXPIRE lock:a 10000").await;
    lock.extend(30 * SECOND).await.unwrap();
    assert!(left().await > 20_000);
    let extended = lock.extend(600 * SECOND).await;
    let version = inspect::info(&url, "server", "redis_version")
        .await
        .unwrap();
    let is_old = version.starts_with("6.");
    if is_old {
        assert!(extended.unwrap_err().to_string().contains("+pttl"));
        fleet[0].run("ACL SETUSER redquorum +pttl").await;
        lock.extend(600 * SECOND).await.unwrap();
        fleet[0].run("ACL SETUSER redquorum -pttl").await;
    } else {
        extended.unwrap();
    }
    assert_eq!(lock.extend(20 * SECOND).await.is_err(), is_old);
    assert!(left().await > 500_000);
    lock.release().await.unwrap();

    // A minimum hold covers a longer extension, but not its margin.
    for has_margin in [false, true] {
        let builder = builder.clone().survive_failover(has_margin);
        let request = builder.build().unwrap().lock(has_margin.to_string());
        let request = request.ttl(60 * SECOND).min_hold(600 * SECOND);
        let lock = request.auto_extend().await.unwrap();
        let extended = lock.extend(120 * SECOND).await;
        assert_eq!(extended.is_err(), is_old && has_margin);
    }
}
