//! With default timeouts, a short stall of the masters or the client causes no error (P2).

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use redis::cmd;
use redquorum::{Redlock, Wait};
use tokio::process::Command;
use tokio::time::sleep;

use crate::support::fleet::Fleet;
use crate::support::inspect::ask;
use crate::support::kind::Kind;
use crate::support::shards::Shards;
use crate::support::wait::{eventually, finished};
use crate::support::{self, client, machine, process};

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
    let cycles = Cell::new(0);
    let done = Cell::new(false);
    let workers = join_all(Kind::ALL.map(async |kind| {
        while !done.get() {
            cycle(kind, redlock, cycles.get()).await;
            cycles.set(cycles.get() + 1);
            tokio::task::yield_now().await;
        }
    }));
    let progress = async || {
        let goal = cycles.get() + 50;
        eventually("the workers go on", async || cycles.get() >= goal).await;
    };
    let (_, before) = tokio::join!(workers, async {
        progress().await;
        let before = lock_connections(urls).await;
        for _ in 0..2 {
            stall().await;
            progress().await;
        }
        done.set(true);
        before
    });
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

/// Acquires without waiting, and releases.
pub(crate) async fn cycle(kind: Kind, redlock: &Redlock, number: usize) {
    let name = format!("{kind:?}:{number}");
    let held = finished(kind.call(redlock, &name).acquire(Wait::No)).await;
    held.expect(&name).release().await.expect(&name);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p2_a_stall_of_a_whole_cluster_causes_no_error() {
    let _alone = machine::alone().await;
    let shards = Shards::start(3, 0).await;
    let urls = shards.urls();
    let redlock = client::connect(support::builder().cluster(&urls, 3)).await;
    works_through(&redlock, &urls, async || {
        let pause = format!("CLIENT PAUSE {}", STALL.as_millis());
        join_all(shards.nodes.iter().map(|node| node.run(&pause))).await;
        sleep(STALL).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "a child process of other tests"]
async fn stalled_client() {
    let Some(urls) = process::argument::<Vec<String>>() else {
        return;
    };
    let redlock = client::connect(support::builder().masters(&urls).key_prefix("blocked:")).await;
    works_through(&redlock, &urls, async || {
        tokio::spawn(async { std::thread::sleep(STALL) })
            .await
            .unwrap();
    })
    .await;

    let redlock = client::connect(support::builder().masters(&urls)).await;
    let pid = std::process::id();
    let seconds = STALL.as_secs_f64();
    let script = format!("kill -STOP {pid}; sleep {seconds}; kill -CONT {pid}");
    works_through(&redlock, &urls, async || {
        let status = Command::new("sh").args(["-c", &script]).status().await;
        assert!(status.unwrap().success());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn p2_a_stall_of_the_clients_runtime_or_process_causes_no_error() {
    let _alone = machine::alone().await;
    let fleet = Fleet::start(3).await;
    let mut client = process::test("outage::short_stalls::stalled_client", &fleet.urls());
    process::assert_passes(&mut client).await;
}
