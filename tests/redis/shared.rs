//! Those who share a lock, and those who want it alone, in several processes.

use crate::support;

use std::time::{Duration, Instant};

use redis::AsyncCommands;
use support::crowd::{connected, connected_to};
use support::fleet::Fleet;
use support::proxy::Proxy;
use support::wait::eventually;
use tokio::time::timeout;

const SECOND: Duration = Duration::from_secs(1);

/// Its place in the queue stays.
#[tokio::test]
async fn a_writer_that_died_while_it_waited_keeps_no_reader_waiting() {
    for is_shared_still in [false, true] {
        assert_not_kept_waiting(is_shared_still).await;
    }
}

async fn assert_not_kept_waiting(is_shared_still: bool) {
    let fleet = Fleet::start(5).await;
    let (here, there) = (connected(&fleet).await, connected(&fleet).await);
    let share = here.lock("a").shared().await.unwrap();
    let proxies = fleet.proxies().await;
    let urls = proxies.iter().map(Proxy::url);
    let dead = connected_to(urls.collect(), 5).await;
    let _waiting = tokio::spawn(dead.lock("a").into_future());
    fleet.wait_until_queued("a", 1).await;
    for proxy in &proxies {
        proxy.refuse().await;
        proxy.reset();
    }
    let share = is_shared_still.then_some(share);
    let began = Instant::now();
    let mut shares = Vec::new();
    for _ in 0..5 {
        let share = timeout(5 * SECOND, there.lock("a").shared().into_future()).await;
        shares.push(share.expect("it has its turn").unwrap());
    }
    println!("readers waited {:?} for a dead writer", began.elapsed());
    assert!(began.elapsed() < 3 * SECOND, "{:?}", began.elapsed());
    drop(share);
}

/// Otherwise those who wait on two masters would give way to one another.
#[tokio::test]
async fn a_share_gives_way_to_those_who_wait_on_one_of_the_masters_alone() {
    let fleet = Fleet::start(5).await;
    let redlock = connected(&fleet).await;
    let mut refused = 0;
    for server in fleet.iter() {
        let mut master = server.connection().await;
        let _: () = master
            .zadd("{a}:queue", "redquorum:00000000000a", 1)
            .await
            .unwrap();
        match redlock.lock("a").shared().try_once().await {
            Ok(share) => drop(share.release().await.unwrap()),
            Err(_) => refused += 1,
        }
        let _: () = master.del("{a}:queue").await.unwrap();
        fleet.assert_free("a", SECOND).await;
    }
    assert_eq!(refused, 1);
}

/// Otherwise readers, who ask the first master whether others wait, would never let it have its turn.
#[tokio::test]
async fn a_writer_that_came_while_the_first_master_was_away_has_its_turn_too() {
    let fleet = Fleet::start(5).await;
    let (here, there) = (connected(&fleet).await, connected(&fleet).await);
    let proxies = fleet.proxies().await;
    let writer = connected_to(proxies.iter().map(Proxy::url).collect(), 5).await;
    let share = here.lock("a").shared().await.unwrap();
    let is_refused = async || there.lock("a").shared().try_once().await.is_err();
    let queued_at = async || {
        for (index, server) in fleet.iter().enumerate() {
            if server.connection().await.exists("{a}:queue").await.unwrap() {
                return index;
            }
        }
        panic!("nobody waits");
    };

    let waiting = tokio::spawn(writer.lock("a").into_future());
    fleet.wait_until_queued("a", 1).await;
    let first = queued_at().await;
    waiting.abort();
    fleet.wait_until_queued("a", 0).await;

    proxies[first].refuse().await;
    proxies[first].reset();
    let waiting = tokio::spawn(writer.lock("a").into_future());
    fleet.wait_until_queued("a", 1).await;
    assert_ne!(queued_at().await, first);
    proxies[first].accept().await;
    eventually("readers give way to it", 5 * SECOND, is_refused).await;

    share.release().await.unwrap();
    let lock = timeout(5 * SECOND, waiting).await.expect("it has its turn");
    drop(lock.unwrap().unwrap());
}
