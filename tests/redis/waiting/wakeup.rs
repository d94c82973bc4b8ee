//! Waiters that are woken by the masters, and queue within one process.

use crate::support;

use std::time::{Duration, Instant};

use redquorum::{LockError, Redlock, Retry, Wait};
use support::crowd::{connected, connected_to};
use support::fleet::Fleet;
use support::machine::Watch;
use support::proxy::{Flow, Proxy};
use support::wait::eventually;
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// Pauses that no test waits for: what is faster was woken.
fn never() -> Retry {
    Retry::default().base(100 * SECOND).cap(1_000 * SECOND)
}

fn redlock(fleet: &Fleet) -> Redlock {
    support::builder()
        .masters(fleet.urls())
        .retry(never())
        .wait(Wait::Forever)
        .build()
        .unwrap()
}

/// The owner was faster than the one that waits, and nobody has told it of that one. Whoever comes next does.
#[tokio::test]
async fn an_owner_that_came_between_wakes_the_first_of_those_who_wait() {
    let _peace = crate::support::machine::quiet().await;
    // With more masters, a late reply can put the two waiters into different queues, which have no order between them.
    let fleet = Fleet::start(1).await;
    let [before, first, between, last] = [(); 4].map(|()| redlock(&fleet));
    for redlock in [&first, &between, &last] {
        redlock.lock("b").await.unwrap().release().await.unwrap();
    }
    let lock = before.lock("a").ttl(60 * SECOND).await.unwrap();
    let first = tokio::spawn(first.lock("a").into_future());
    fleet.wait_until_queued("a", 1).await;
    for master in fleet.iter() {
        let () = support::inspect::ask(&master.url(), redis::cmd("DEL").arg("a")).await;
    }
    let between = between.lock("a").try_once().await.unwrap();
    let last = tokio::spawn(last.lock("a").into_future());
    fleet.wait_until_queued("a", 2).await;
    let machine = Watch::begin();
    let released = Instant::now();
    between.release().await.unwrap();
    let first = timeout(5 * SECOND, first).await.expect("it is woken");
    machine.assert_within(SECOND / 10, released.elapsed());
    first.unwrap().unwrap().release().await.unwrap();
    last.await.unwrap().unwrap().release().await.unwrap();
    drop(lock);
}

/// Many who gave up their places and asked for the lock instead would keep slow masters busy with that.
#[tokio::test]
async fn one_that_waits_does_not_ask_again_and_again_while_masters_are_slow() {
    let fleet = Fleet::start(3).await;
    let proxies = fleet.proxies().await;
    // Both have reached all masters, so that no late `SET` of theirs is counted.
    let there = connected_to(proxies.iter().map(Proxy::url).collect(), 3).await;
    let here = connected(&fleet).await;
    let _lock = here.lock("a").await.unwrap();
    let is_everywhere = async || fleet.get("a").await.iter().all(Option::is_some);
    eventually("all masters have the lock", SECOND, is_everywhere).await;

    let slow = |proxy: &Proxy| proxy.both(Flow::Delay(SECOND / 20));
    proxies.iter().for_each(slow);
    let before = fleet[0].commandstats("set").await;
    let waiter = tokio::spawn(there.lock("a").into_future());
    sleep(4 * SECOND).await;
    let attempts = fleet[0].commandstats("set").await - before;
    assert!(attempts <= 2, "{attempts}");
    waiter.abort();
}

#[tokio::test]
async fn a_waiter_is_woken_by_expiry() {
    let fleet = Fleet::start(5).await;
    let (here, there) = (redlock(&fleet), redlock(&fleet));
    let forgotten = here.lock("a").ttl(SECOND).await.unwrap();
    std::mem::forget(forgotten);
    let lock = timeout(3 * SECOND, there.lock("a").into_future()).await;
    lock.expect("it is woken").unwrap().release().await.unwrap();
}

#[tokio::test]
async fn a_waiter_is_woken_by_deletion() {
    let fleet = Fleet::start(5).await;
    let (here, there) = (redlock(&fleet), redlock(&fleet));
    // No master refuses this holder. Otherwise it would be monitored, and put its key back between two wipes.
    let lock = there.lock("a").await.unwrap();
    let waiter = tokio::spawn(here.lock("a").into_future());
    fleet.wait_until_queued("a", 1).await;
    for master in fleet.iter() {
        master.wipe().await;
    }
    // It looks once a second.
    let second = timeout(SECOND * 5 / 4, waiter).await.expect("it looks");
    assert!(lock.release().await.is_err(), "it had been deleted");
    second.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test]
async fn a_waiter_is_woken_when_masters_come_back() {
    let mut fleet = Fleet::start(3).await;
    let (here, there) = (redlock(&fleet), redlock(&fleet));
    let lock = here.lock("a").await.unwrap();
    let waiter = tokio::spawn(there.lock("a").into_future());
    fleet.wait_until_queued("a", 1).await;
    for master in 0..3 {
        fleet[master].kill();
        fleet[master].restart().await;
    }
    let second = timeout(5 * SECOND, waiter).await.expect("it is woken");
    second.unwrap().unwrap().release().await.unwrap();
    drop(lock);
}

#[tokio::test]
async fn a_cancelled_waiter_leaves_no_trace() {
    let fleet = Fleet::start(5).await;
    let redlock = redlock(&fleet);
    let lock = redlock.lock("a").await.unwrap();
    let waiters: Vec<_> = (0..10)
        .map(|_| tokio::spawn(redlock.lock("a").into_future()))
        .collect();
    sleep(SECOND / 10).await;
    let last = tokio::spawn(redlock.lock("a").into_future());
    sleep(SECOND / 10).await;
    for waiter in waiters {
        waiter.abort();
    }
    lock.release().await.unwrap();
    let lock = timeout(SECOND, last).await.expect("its turn comes");
    lock.unwrap().unwrap().release().await.unwrap();
    fleet.assert_no_keys(SECOND).await;
}

#[tokio::test]
async fn a_wait_that_ends_in_the_queue_says_what_it_waited_for() {
    let fleet = Fleet::start(5).await;
    let redlock = redlock(&fleet);
    let lock = redlock.lock("a").await.unwrap();
    let long = tokio::spawn(redlock.lock("a").into_future());
    sleep(SECOND / 10).await;
    let started = Instant::now();
    let over = redlock.lock("a").wait(SECOND / 5).await.unwrap_err();
    assert!(started.elapsed() >= SECOND / 5);
    let LockError::WaitedTooLong { last, .. } = over else {
        panic!("{over}");
    };
    assert!(matches!(*last, LockError::Taken { .. }), "{last}");
    lock.release().await.unwrap();
    long.await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test]
async fn a_thousand_waiters_are_one_to_the_masters() {
    let fleet = Fleet::start(5).await;
    let (here, there) = (redlock(&fleet), redlock(&fleet));
    let lock = here.lock("a").ttl(60 * SECOND).await.unwrap();
    let first = tokio::spawn(there.lock("a").into_future());
    fleet.wait_until_queued("a", 1).await;
    let waiters: Vec<_> = (0..1_000)
        .map(|_| tokio::spawn(there.lock("a").into_future()))
        .collect();
    sleep(SECOND).await;
    let before = fleet[0].commandstats("set").await;
    sleep(2 * SECOND).await;
    let asked = fleet[0].commandstats("set").await - before;
    assert!(asked <= 10, "{asked} attempts in two seconds");
    for waiter in waiters {
        waiter.abort();
    }
    lock.release().await.unwrap();
    first.await.unwrap().unwrap().release().await.unwrap();
}

/// The URL of a user who may not be woken on this master: by one of the permissions that it takes.
async fn mute(fleet: &Fleet, master: usize) -> String {
    let mut acl = redis::cmd("ACL");
    acl.arg(&["SETUSER", "mute", "on", ">pw", "~*", "&*", "+@all"]);
    acl.arg(["-subscribe", "-zadd", "-publish"][master % 3]);
    let url = fleet[master].url();
    let () = support::inspect::ask(&url, &acl).await;
    url.replace("redis://", "redis://mute:pw@")
}

#[tokio::test]
async fn masters_that_wake_nobody_are_asked_from_time_to_time() {
    let fleet = Fleet::start(3).await;
    let mut urls = Vec::new();
    for master in 0..3 {
        urls.push(mute(&fleet, master).await);
    }
    let builder = support::builder().masters(urls);
    let (here, there) = (builder.clone().build().unwrap(), builder.build().unwrap());
    for _ in 0..3 {
        let lock = here.lock("a").await.unwrap();
        let waiter = tokio::spawn(there.lock("a").into_future());
        sleep(SECOND / 10).await;
        lock.release().await.unwrap();
        let second = timeout(2 * SECOND, waiter).await.expect("it asks again");
        second.unwrap().unwrap().release().await.unwrap();
    }
}

/// The first master that can wake this process has its queue.
#[tokio::test]
async fn one_master_that_wakes_is_enough() {
    let _peace = crate::support::machine::quiet().await;
    let fleet = Fleet::start(3).await;
    // A waiter queues only on masters that refuse it, so the holder must have its key on the one that wakes.
    let here = connected(&fleet).await;
    for waking in 0..3 {
        let mut urls = fleet.urls();
        for (master, url) in urls.iter_mut().enumerate() {
            if master != waking {
                *url = mute(&fleet, master).await;
            }
        }
        let builder = support::builder().masters(urls);
        let there = builder.retry(never()).wait(Wait::Forever).build().unwrap();
        there.lock("b").await.unwrap().release().await.unwrap();
        for _ in 0..5 {
            let lock = here.lock("a").await.unwrap();
            let waiter = tokio::spawn(there.lock("a").into_future());
            fleet.wait_until_queued("a", 1).await;
            let machine = Watch::begin();
            let released = Instant::now();
            lock.release().await.unwrap();
            let lock = timeout(5 * SECOND, waiter).await.expect("it is woken");
            println!("{waking} wakes:");
            machine.assert_within(SECOND / 10, released.elapsed());
            lock.unwrap().unwrap().release().await.unwrap();
        }
    }
}
