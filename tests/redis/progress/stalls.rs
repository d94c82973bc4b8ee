//! A short stall of all masters, or of the client, causes no error and costs no connection.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use redis::cmd;
use redquorum::{Redlock, Wait};
use tokio::process::Command;
use tokio::time::sleep;

use super::kind::Kind;
use super::{SOON, TTL, assert_all_ok, builder, old_client, until_voting};
use crate::support::fleet::Fleet;
use crate::support::inspect::ask;
use crate::support::machine::{alone, quiet};
use crate::support::process;
use crate::support::server::Server;
use crate::support::shards::Shards;
use crate::support::wait::eventually;

const STALL: Duration = Duration::from_millis(500);

/// The connections on which these servers were last sent a write or a script.
async fn lock_connections(urls: &[String]) -> BTreeSet<String> {
    let is_used = |line: &str| {
        ["cmd=set", "cmd=eval", "cmd=del"]
            .iter()
            .any(|cmd| line.contains(cmd))
    };
    connections(urls, is_used).await
}

async fn connections(urls: &[String], filter: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    for url in urls {
        let list: String = ask(url, cmd("CLIENT").arg("LIST")).await;
        let lines = list.lines().filter(|line| filter(line));
        ids.extend(lines.map(|line| format!("{url} {}", line.split(' ').next().unwrap())));
    }
    ids
}

/// Acquires and releases locks of every kind without a pause, before, during and after two stalls.
async fn works_through(redlock: &Redlock, urls: &[String], mut stall: impl AsyncFnMut()) {
    let (cycles, done) = (Cell::new(0), Cell::new(false));
    let workers = join_all(Kind::ALL.map(async |kind| {
        let mut results = Vec::new();
        while !done.get() {
            let name = format!("{kind:?}:{}", results.len());
            results.push(kind.cycle(redlock, &name).await);
            cycles.set(cycles.get() + 1);
            tokio::task::yield_now().await;
        }
        results
    }));
    let progress = async || {
        let goal = cycles.get() + 50;
        eventually("the workers go on", SOON, async || cycles.get() >= goal).await;
    };
    let (results, before) = tokio::join!(workers, async {
        progress().await;
        let before = lock_connections(urls).await;
        for _ in 0..2 {
            stall().await;
            progress().await;
        }
        done.set(true);
        before
    });
    assert_all_ok(results.into_iter().flatten());
    assert_still_open(urls, &before).await;
}

async fn assert_still_open(urls: &[String], before: &BTreeSet<String>) {
    assert!(!before.is_empty());
    let closed = before - &connections(urls, |_| true).await;
    assert!(closed.is_empty(), "closed: {closed:?}");
    for url in urls {
        let stats: String = ask(url, cmd("INFO").arg("commandstats")).await;
        assert!(!stats.contains("client|kill"), "{url}: {stats}");
    }
}

async fn stall_all(fleet: &mut Fleet) {
    fleet.iter_mut().for_each(Server::stop);
    sleep(STALL).await;
    fleet.iter_mut().for_each(Server::cont);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p2_a_paused_server_grants_extends_and_releases() {
    let _quiet = quiet().await;
    let server = Server::start().await;
    let urls = [server.url()];
    let redlock = old_client(&urls).await;
    let _first = redlock.lock("first").await.unwrap();
    let before = lock_connections(&urls).await;
    server.run("CLIENT PAUSE 200").await;
    let guard = redlock.lock("a").try_once().await.unwrap();
    server.run("CLIENT PAUSE 200").await;
    guard.extend(TTL).await.unwrap();
    server.run("CLIENT PAUSE 200").await;
    guard.release().await.unwrap();
    assert_eq!(server.get("a").await, None);
    assert_still_open(&urls, &before).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p2_a_stall_of_all_masters_causes_no_error() {
    let _alone = alone().await;
    let mut fleet = Fleet::start(3).await;
    let urls = fleet.urls();
    let redlock = old_client(&urls).await;
    works_through(&redlock, &urls, async || stall_all(&mut fleet).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p2_a_stall_of_a_whole_cluster_causes_no_error() {
    let shards = Shards::start(3, 0).await;
    let _alone = alone().await;
    let urls = shards.urls();
    let redlock = builder().cluster(&urls, 3).build().unwrap();
    until_voting(&redlock, 3).await;
    works_through(&redlock, &urls, async || {
        join_all(urls.iter().map(async |url| {
            ask::<()>(
                url,
                cmd("CLIENT").arg("PAUSE").arg(STALL.as_millis() as u64),
            )
            .await;
        }))
        .await;
        sleep(STALL).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p2_a_blocked_runtime_causes_no_error() {
    let _alone = alone().await;
    let fleet = Fleet::start(3).await;
    let urls = fleet.urls();
    let redlock = old_client(&urls).await;
    works_through(&redlock, &urls, async || {
        let blocking = tokio::spawn(async { std::thread::sleep(STALL) });
        blocking.await.unwrap();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "a child process of other tests"]
async fn stopped_client() {
    let Some(urls) = process::argument::<Vec<String>>() else {
        return;
    };
    let (pid, seconds) = (std::process::id(), STALL.as_secs_f64());
    let script = format!("kill -STOP {pid}; sleep {seconds}; kill -CONT {pid}");
    works_through(&old_client(&urls).await, &urls, async || {
        let status = Command::new("sh").args(["-c", &script]).status().await;
        assert!(status.unwrap().success());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p2_a_stall_of_the_client_process_causes_no_error() {
    let _alone = alone().await;
    let fleet = Fleet::start(3).await;
    let mut client = process::test("progress::stalls::stopped_client", &fleet.urls());
    process::assert_passes(&mut client).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p3_a_waiter_gets_a_lock_that_is_released_during_a_stall() {
    let _quiet = quiet().await;
    let mut fleet = Fleet::start(3).await;
    let urls = fleet.urls();
    let (holder, waiter) = tokio::join!(old_client(&urls), old_client(&urls));
    let guard = holder.lock("a").await.unwrap();
    // The wait ends before the holder's key would expire.
    let waiting = tokio::spawn(waiter.lock("a").wait(Wait::For(TTL / 2)).into_future());
    fleet.wait_until_queued("a", 1).await;
    let ((), released) = tokio::join!(biased; stall_all(&mut fleet), guard.release());
    released.unwrap();
    assert!(waiting.await.unwrap().unwrap().is_valid());
}
