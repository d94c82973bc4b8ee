//! One group of a primary and its replicas, whose address the sentinels know.

use crate::support;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use redquorum::{Builder, Guard, LeaseHandle, LockError, Redlock, Wait};
use support::inspect::{ask, info};
use support::sentinels::{GROUP, Group, answer};
use support::server::Server;
use support::wait::eventually;
use tokio::task::JoinHandle;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::from_secs(2);

fn builder(sentinels: &[String]) -> Builder {
    let builder = Redlock::builder().sentinel(format!("redis://{GROUP}"), sentinels);
    builder.ttl(TTL).wait(Wait::Forever)
}

/// The owner before, and the greatest fencing token so far.
pub type Last = Arc<Mutex<(Option<LeaseHandle>, u64)>>;

/// Takes the lock again and again, every other time with a fencing token; no two may have it at a time.
pub fn works(redlock: Redlock, last: Last) -> JoinHandle<()> {
    tokio::spawn(async move {
        for turn in 0.. {
            let request = redlock.lock("a");
            let granted = match turn % 2 {
                0 => request.fenced().await.map(Guard::from),
                _ => request.await,
            };
            let Ok(lock) = granted else {
                continue;
            };
            let lease = lock.lease();
            {
                let (before, greatest) = &mut *last.lock().unwrap();
                if let Some(token) = lease.fencing_token() {
                    assert!(token > *greatest, "{token} after {greatest}");
                    *greatest = token;
                }
                let before = before.replace(lease);
                assert!(before.is_none_or(|lease| !lease.is_valid()), "two have it");
            }
            sleep(SECOND / 100).await;
            // What it says does not matter: the primary may be gone.
            let _ = lock.release().await;
        }
    })
}

/// How the primary fails.
#[derive(Clone, Copy, Debug)]
pub enum Failure {
    Killed,
    Stopped,
    /// Another one takes its place, and clients reach it still.
    CutOff,
}

impl Failure {
    pub const ALL: [Self; 3] = [Self::Killed, Self::Stopped, Self::CutOff];
}

/// Waits until this server grants the lock. It may have the key of an owner before, from the primary before.
async fn until_granted(primary: &Server) {
    let owner = async || -> Option<String> {
        let owner: Option<Option<String>> = answer(primary, redis::cmd("GET").arg("a")).await;
        owner.flatten()
    };
    let before = owner().await;
    eventually("the lock is granted", 60 * SECOND, async || {
        let owner = owner().await;
        owner.is_some() && owner != before
    })
    .await;
}

/// Whether the sentinels can make a replica of this server.
async fn hears_sentinels(server: &Server, hears: bool) {
    let mut rules = redis::cmd("ACL");
    rules.arg("SETUSER").arg("default");
    match hears {
        true => rules.arg("+replicaof").arg("+slaveof"),
        false => rules.arg("-replicaof").arg("-slaveof"),
    };
    ask::<()>(&server.url(), &rules).await;
}

async fn fail_over(failures: &[Failure]) {
    let mut group = Group::start().await;
    let urls = group.sentinel_urls();
    let last = Arc::default();
    let workers: Vec<_> = (0..3)
        .map(|_| works(builder(&urls).build().unwrap(), Arc::clone(&last)))
        .collect();
    until_granted(&group.servers[0]).await;
    for failure in failures {
        let former = group.primary().await;
        match failure {
            Failure::Killed => group.servers[former].kill(),
            Failure::Stopped => group.servers[former].stop(),
            Failure::CutOff => {
                hears_sentinels(&group.servers[former], false).await;
                let mut failover = redis::cmd("SENTINEL");
                failover.arg("FAILOVER").arg(GROUP);
                ask::<()>(&group.sentinels[0].url(), &failover).await;
            }
        }
        let failed = Instant::now();
        let promoted = group.until_promoted(former).await;
        match failure {
            Failure::Killed => group.servers[former].restart().await,
            // It takes itself for the primary still.
            Failure::Stopped => group.servers[former].cont(),
            Failure::CutOff => {}
        }
        until_granted(&group.servers[promoted]).await;
        if let Failure::CutOff = failure {
            hears_sentinels(&group.servers[former], true).await;
        }
        println!(
            "{failure:?}: the next primary granted the lock after {:?}",
            failed.elapsed()
        );
        assert!(
            workers.iter().all(|worker| !worker.is_finished()),
            "two have it"
        );
        group.until_replicated().await;
        group.until_known().await;
    }
    workers.iter().for_each(JoinHandle::abort);
}

#[tokio::test]
async fn s13_after_a_failover_there_is_a_pause_and_never_a_second_owner() {
    fail_over(&[Failure::Stopped]).await;
}

/// As if both were cut off from the sentinels and the other replica: the old primary misses nothing, and grants locks for
/// ever.
#[tokio::test]
async fn s13_an_old_primary_that_keeps_a_replica_is_not_asked_any_more() {
    let group = Group::start().await;
    let urls = group.sentinel_urls();
    let mut priority = redis::cmd("CONFIG");
    priority.arg("SET").arg("replica-priority").arg(0);
    ask::<()>(&group.servers[2].url(), &priority).await;
    eventually("the sentinels know it", 20 * SECOND, async || {
        let mut replicas = redis::cmd("SENTINEL");
        replicas.arg("REPLICAS").arg(GROUP);
        let url = group.sentinels[0].url();
        let replicas: Vec<Vec<String>> = ask(&url, &replicas).await;
        let is_last = |replica: &Vec<String>| {
            replica
                .windows(2)
                .any(|field| field == ["slave-priority", "0"])
        };
        replicas.iter().any(is_last)
    })
    .await;
    let last = Arc::default();
    let workers: Vec<_> = (0..3)
        .map(|_| works(builder(&urls).build().unwrap(), Arc::clone(&last)))
        .collect();
    until_granted(&group.servers[0]).await;
    // Both others stay with the old primary.
    let mut alone = redis::cmd("CONFIG");
    alone.arg("SET").arg("min-replicas-to-write").arg(0);
    ask::<()>(&group.servers[1].url(), &alone).await;
    for server in [0, 2] {
        hears_sentinels(&group.servers[server], false).await;
    }
    let mut failover = redis::cmd("SENTINEL");
    failover.arg("FAILOVER").arg(GROUP);
    ask::<()>(&group.sentinels[0].url(), &failover).await;
    assert_eq!(group.until_promoted(0).await, 1);
    until_granted(&group.servers[1]).await;
    let role = info(&group.servers[0].url(), "replication", "role").await;
    assert_eq!(
        role.as_deref(),
        Some("master"),
        "the old one is none the wiser"
    );
    sleep(3 * SECOND).await;
    assert!(
        workers.iter().all(|worker| !worker.is_finished()),
        "two have it"
    );
    workers.iter().for_each(JoinHandle::abort);
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_s13_twenty_failovers() {
    fail_over(&Failure::ALL.repeat(7)[..20]).await;
}

#[tokio::test]
async fn sentinels_that_do_not_agree_are_named() {
    let mut sentinels = Vec::new();
    for port in [1, 2, 3] {
        let sentinel = Server::start_with(&["--sentinel"]).await;
        let mut monitor = redis::cmd("SENTINEL");
        monitor
            .arg("MONITOR")
            .arg(GROUP)
            .arg("127.0.0.1")
            .arg(port)
            .arg(2);
        let _: () = ask(&sentinel.url(), &monitor).await;
        sentinels.push(sentinel);
    }
    let urls: Vec<String> = sentinels.iter().map(Server::url).collect();
    let redlock = builder(&urls).build().unwrap();
    let refused = redlock
        .lock("a")
        .wait(SECOND)
        .await
        .unwrap_err()
        .to_string();
    for (sentinel, port) in sentinels.iter().zip([1, 2, 3]) {
        let says = format!("{}: 127.0.0.1:{port}", sentinel.addr());
        assert!(refused.contains(&says), "{refused}");
    }
    let other = Redlock::builder()
        .sentinel("redis://other", &urls)
        .build()
        .unwrap();
    let refused = other.lock("a").wait(SECOND).await.unwrap_err();
    assert!(matches!(refused.cause(), LockError::NoQuorum { .. }));
    assert!(
        refused.to_string().contains("knows no \"other\""),
        "{refused}"
    );
}
