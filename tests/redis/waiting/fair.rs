//! Fair requests across processes.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::{Arc, Mutex};

use futures::future::join_all;
use futures::{FutureExt, StreamExt};
use redquorum::{Redlock, Wait};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::helpers::{process_of, without_polls};
use crate::runtimes::blocked::block_worker;
use crate::support::fleet::Fleet;
use crate::support::runtime::multi_thread;
use crate::support::sentinels::{GROUP, Group};
use crate::support::shards::Shards;
use crate::support::time::{SECOND, ms};
use crate::support::wait::{LONG_TTL, eventually, finished};
use crate::support::{builder, client};

/// One process has 100 requests, which take turns on these runtimes. Another asks a second later.
async fn assert_burst_comes_first(builder: redquorum::Builder, runtimes: &[Handle]) {
    let connect = || client::connect(client::patient(builder.clone()));
    let (here, there) = (connect().await, connect().await);
    let masters = here.addresses().count();
    for runtime in runtimes {
        let here = here.clone();
        let connecting = runtime.spawn(async move { here.masters().await.voting() });
        assert_eq!(connecting.await.unwrap(), masters);
    }
    let holder = connect().await;
    let held = holder.lock("a").ttl(LONG_TTL).await.unwrap();
    // After this round trip, every master has the key.
    client::until_all_vote(&holder).await;
    let until_queued = async |processes| {
        let are_queued = async || holder.find("a").await.unwrap()[0].waiters == processes;
        eventually("the processes queue", are_queued).await;
    };
    let served = Arc::new(Mutex::new(Vec::new()));
    let request = |redlock: &Redlock, name: &'static str| {
        let (request, served) = (redlock.lock("a").fair(), served.clone());
        async move {
            let guard = request.fenced().wait(Wait::Forever).await.unwrap();
            served.lock().unwrap().push(name);
            drop(guard);
        }
    };
    let burst = runtimes.iter().cycle().take(100);
    let mut tasks = Vec::from_iter(burst.map(|runtime| runtime.spawn(request(&here, "burst"))));
    until_queued(1).await;
    sleep(SECOND + ms(100)).await;
    tasks.push(tokio::spawn(request(&there, "later")));
    until_queued(2).await;
    drop(held);
    for task in tasks {
        finished(task).await.unwrap();
    }
    let served = served.lock().unwrap();
    assert_eq!(served.iter().position(|name| *name == "later"), Some(100));
}

#[tokio::test]
async fn p3_a_burst_of_fair_requests_is_not_overtaken() {
    for masters in [1, 5] {
        let fleet = Fleet::start(masters).await;
        assert_burst_comes_first(fleet.builder(), &[Handle::current()]).await;
    }
}

#[tokio::test]
async fn p3_a_burst_behind_sentinel_is_not_overtaken() {
    let group = Group::start().await;
    let builder = builder().sentinel(format!("redis://{GROUP}"), group.sentinel_urls());
    assert_burst_comes_first(builder, &[Handle::current()]).await;
}

#[tokio::test]
async fn p3_a_burst_in_a_cluster_is_not_overtaken() {
    let shards = Shards::start(3, 0).await;
    let builder = builder().cluster(shards.urls(), 3);
    assert_burst_comes_first(builder, &[Handle::current()]).await;
}

/// Each multi-thread runtime queues under a name of its own.
#[test]
fn p3_a_burst_on_two_runtimes_is_not_overtaken() {
    let start = |_| {
        Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .unwrap()
    };
    let runtimes = [0, 1].map(start);
    let handles = runtimes.each_ref().map(|runtime| runtime.handle().clone());
    runtimes[0].block_on(async {
        let fleet = Fleet::start(1).await;
        assert_burst_comes_first(fleet.builder(), &handles).await;
    });
}

/// The join of the next task often overtakes the release, because it takes other connections.
#[tokio::test]
async fn p3_fair_tasks_on_two_runtimes_need_no_poll() {
    let fleet = Fleet::start(1).await;
    let redlock = without_polls(&fleet).await;
    let runtimes = [multi_thread(), multi_thread()];
    let tasks = runtimes.iter().cycle().take(500).map(|runtime| {
        let request = redlock.lock("a").fair().ttl(LONG_TTL).wait(Wait::Forever);
        runtime.spawn(async { drop(request.await.unwrap()) })
    });
    // The runtimes take turns only if each request is made before the next.
    let held = fleet
        .hold(fleet.client().await.lock("a").ttl(LONG_TTL))
        .await;
    let mut waiters = Vec::new();
    for (task, runtime) in tasks.zip(runtimes.iter().cycle()) {
        waiters.push(task);
        runtime.spawn(async {}).await.unwrap();
    }
    drop(held);
    for waiter in waiters {
        finished(waiter).await.unwrap();
    }
    for runtime in runtimes {
        runtime.shutdown_background();
    }
}

/// Over another connection, the departure of a name could overtake its next join.
#[tokio::test]
async fn p3_each_name_joins_and_leaves_over_its_own_connection() {
    let fleet = Fleet::start(1).await;
    let redlock = client::connect(client::patient(fleet.builder())).await;
    let monitor = fleet[0].client().get_async_monitor().await.unwrap();
    let held = redlock.lock("a").fair().ttl(LONG_TTL).await.unwrap();
    let name = format!("redquorum:{}", process_of(held.token()));
    let (other, (asks, has_asked)) = (multi_thread(), oneshot::channel());
    let next = other.spawn(async move {
        let mut request = pin!(redlock.lock("a").fair().wait(Wait::Forever).into_future());
        assert!((&mut request).now_or_never().is_none());
        asks.send(()).unwrap();
        request.await.unwrap()
    });
    has_asked.await.unwrap();
    held.release().await.unwrap();
    let _next = finished(next).await.unwrap();
    fleet[0].run("ECHO end").await;

    let lines = monitor.into_on_message::<String>();
    let lines = lines.take_while(|line| std::future::ready(!line.ends_with("\"end\"")));
    let lines: Vec<String> = finished(lines.collect()).await;
    let names_it = |line: &&String| line.contains("\"EVAL") && line.contains(&name);
    let senders = lines
        .iter()
        .filter(names_it)
        .map(|line| line.split(' ').nth(2));
    assert_eq!(BTreeSet::from_iter(senders).len(), 1, "{lines:#?}");
    other.shutdown_background();
}

/// The process is queued under the holder's name, which the join of a later process calls.
#[tokio::test]
async fn p3_a_process_keeps_its_place_until_its_task_on_another_runtime_has_joined() {
    let fleet = Fleet::start(1).await;
    let redlock = client::connect(client::patient(fleet.builder())).await;
    let (other, clone) = (multi_thread(), redlock.clone());
    let connecting = other.spawn(async move { clone.masters().await.voting() });
    assert_eq!(connecting.await.unwrap(), 1);
    let held = redlock.lock("a").fair().ttl(LONG_TTL).await.unwrap();
    let name = format!("redquorum:{}", process_of(held.token()));
    let (asks, has_asked) = oneshot::channel();
    let next = other.spawn(async move {
        let mut request = pin!(redlock.lock("a").fair().wait(Wait::Forever).into_future());
        assert!((&mut request).now_or_never().is_none());
        asks.send(()).unwrap();
        request.await.unwrap()
    });
    has_asked.await.unwrap();
    let unblock = block_worker(&other).await;
    held.release().await.unwrap();

    // Nobody waits for `b`. Once the process has left that queue, it has read both calls.
    fleet[0].run("PERSIST {a}:queue").await;
    fleet[0].run(&format!("ZADD {{b}}:queue 2 {name}")).await;
    for key in ["a", "b"] {
        fleet[0].run(&format!("PUBLISH {name} free:{key}")).await;
    }
    fleet.wait_until_queued("b", 0).await;
    assert!(fleet[0].ask::<bool>("EXISTS {a}:queue").await);

    drop(unblock);
    finished(next).await.unwrap().release().await.unwrap();
    fleet.wait_until_queued("a", 0).await;
    other.shutdown_background();
}

#[tokio::test]
async fn p3_a_dead_process_in_the_queue_holds_up_no_single_attempt() {
    let fleet = Fleet::start(1).await;
    let queue = redquorum::core::helper_key(b"a", "queue");
    for number in 1..=64 {
        let join = format!(
            "ZADD {} {number} redquorum:{number:012}",
            queue.escape_ascii()
        );
        fleet[0].run(&join).await;
    }
    let redlock = client::connect(client::patient(fleet.builder())).await;
    let request = redlock
        .lock("a")
        .fair()
        .retry(crate::support::single_round());
    request.await.unwrap().release().await.unwrap();
    fleet.wait_until_queued("a", 0).await;
}

/// Each process's join fails on the sick master, and must not cost it its place on the next.
#[tokio::test]
async fn p3_fair_requests_keep_their_order_beside_a_master_that_refuses_writes() {
    for setting in ["maxmemory", "min-replicas-to-write"] {
        for sick in 0..3 {
            let fleet = Fleet::start(3).await;
            let processes = join_all((0..4).map(|_| fleet.client())).await;
            let held = fleet.hold(processes[0].lock("a").ttl(LONG_TTL)).await;
            fleet[sick].run(&format!("CONFIG SET {setting} 1")).await;
            let mut waiters = Vec::new();
            for redlock in &processes[1..] {
                let request = redlock.lock("a").fair().wait(Wait::Forever);
                waiters.push(tokio::spawn(request.into_future()));
                fleet.wait_until_queued("a", waiters.len()).await;
                sleep(ms(150)).await;
            }
            drop(held);
            // Each holds the lock until the test has seen that, so a wrong order fails these waits.
            for waiter in waiters {
                drop(finished(waiter).await.unwrap().unwrap());
            }
        }
    }
}
