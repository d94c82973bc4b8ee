//! A primary and its replicas behind Sentinel, while the primary or the sentinels fail.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::future::join_all;
use redquorum::{Builder, Guard, LeaseHandle, LockError, Redlock, Wait};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::{both_acquire, never_timing_out};
use crate::support::client::{cold, connect, patient, until_all_vote, until_unhealthy};
use crate::support::fleet::Fleet;
use crate::support::proxy::{Flow, Proxy};
use crate::support::sentinels::{GROUP, Group, answer, watching};
use crate::support::server::Server;
use crate::support::time::SECOND;
use crate::support::wait::{LONG_TTL, eventually};

const TTL: Duration = Duration::from_secs(2);

fn builder(sentinels: &[String]) -> Builder {
    let builder = Redlock::builder().sentinel(format!("redis://{GROUP}"), sentinels);
    support::pin_timeout(builder.ttl(TTL).wait(Wait::Forever))
}

/// The owner before, and the greatest fencing token so far.
pub type Last = Arc<Mutex<(Option<LeaseHandle>, u64)>>;

/// Takes the lock again and again, every other time with a fencing token; no two may have it at a
/// time.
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

/// Waits until this server grants the lock. It may have the key of an owner before, from the
/// primary before.
async fn until_granted(primary: &Server) {
    let owner = async || -> Option<String> {
        let owner: Option<Option<String>> = answer(primary, redis::cmd("GET").arg("a")).await;
        owner.flatten()
    };
    let before = owner().await;
    eventually("the lock is granted", async || {
        let owner = owner().await;
        owner.is_some() && owner != before
    })
    .await;
}

/// Whether the sentinels can make a replica of this server.
async fn hears_sentinels(server: &Server, hears: bool) {
    let sign = if hears { '+' } else { '-' };
    let rules = format!("ACL SETUSER default {sign}replicaof {sign}slaveof");
    server.run(&rules).await;
}

async fn fail_over(failures: &[Failure]) {
    let mut group = Group::start().await;
    let urls = group.sentinel_urls();
    let last = Arc::default();
    let workers: Vec<_> = (0..3)
        .map(|_| works(cold(builder(&urls)), Arc::clone(&last)))
        .collect();
    until_granted(&group.servers[0]).await;
    for failure in failures {
        let former = group.primary().await;
        match failure {
            Failure::Killed => group.servers[former].kill(),
            Failure::Stopped => group.servers[former].stop(),
            Failure::CutOff => {
                hears_sentinels(&group.servers[former], false).await;
                let failover = format!("SENTINEL FAILOVER {GROUP}");
                group.sentinels[0].run(&failover).await;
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

/// As if both were cut off from the sentinels and the other replica: the old primary misses
/// nothing, and grants locks for ever.
#[tokio::test]
async fn s13_an_old_primary_that_keeps_a_replica_is_not_asked_any_more() {
    let group = Group::start().await;
    let urls = group.sentinel_urls();
    group.servers[2].run("CONFIG SET replica-priority 0").await;
    eventually("the sentinels know it", async || {
        let replicas = format!("SENTINEL REPLICAS {GROUP}");
        let replicas: Vec<Vec<String>> = group.sentinels[0].ask(&replicas).await;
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
        .map(|_| works(cold(builder(&urls)), Arc::clone(&last)))
        .collect();
    until_granted(&group.servers[0]).await;
    // Both others stay with the old primary.
    group.servers[1]
        .run("CONFIG SET min-replicas-to-write 0")
        .await;
    for server in [0, 2] {
        hears_sentinels(&group.servers[server], false).await;
    }
    let failover = format!("SENTINEL FAILOVER {GROUP}");
    group.sentinels[0].run(&failover).await;
    assert_eq!(group.until_promoted(0).await, 1);
    until_granted(&group.servers[1]).await;
    let role = group.servers[0].info("replication", "role").await;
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

/// One round of requests meets the old primary, and the other meets the pause of the new one.
#[tokio::test]
async fn p2_of_three_fail_if_busy_requests_in_a_planned_failover_one_is_granted() {
    let group = Group::start().await;
    let builder = || Redlock::builder().sentinel(format!("redis://{GROUP}"), group.sentinel_urls());
    let clients = join_all([(); 3].map(async |()| builder().connect().await.unwrap())).await;
    let three_ask = async |name: &str| {
        let requests = clients.iter().map(|redlock| redlock.lock(name));
        let answers = requests.map(|request| request.fail_if_busy().auto_extend().into_future());
        let answers = join_all(answers).await;
        let errors = answers.iter().filter_map(|answer| answer.as_ref().err());
        let are_busy = Vec::from_iter(errors.map(LockError::is_busy));
        assert_eq!(are_busy, [true, true], "{name}: {answers:?}");
    };
    let failover = format!("SENTINEL FAILOVER {GROUP}");
    group.sentinels[0].run(&failover).await;
    tokio::join!(three_ask("early"), async {
        let promoted = group.until_promoted(0).await;
        // The sentinels would do this only after some seconds.
        group.servers[0].replicate(&group.servers[promoted]).await;
        three_ask("late").await;
    });
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_s13_twenty_failovers() {
    fail_over(&Failure::ALL.repeat(7)[..20]).await;
}

#[tokio::test]
async fn sentinels_that_do_not_agree_are_named() {
    let primaries = Fleet::start(3).await;
    let mut sentinels = Vec::new();
    for primary in primaries.iter() {
        sentinels.push(watching(primary.addr().port(), &[]).await);
    }
    let refusal = async |group: &str| {
        let urls = sentinels.iter().map(Server::url);
        let builder = patient(support::builder()).sentinel(format!("redis://{group}"), urls);
        let request = cold(builder).lock("a").retry(support::single_round());
        let refused = request.await.unwrap_err();
        assert_matches!(refused, LockError::NoQuorum { .. });
        refused.to_string()
    };
    let refused = refusal(GROUP).await;
    for (sentinel, primary) in sentinels.iter().zip(primaries.iter()) {
        let says = format!("{}: {}", sentinel.addr(), primary.addr());
        assert_contains!(refused, &says);
    }
    let refused = refusal("other").await;
    assert_contains!(refused, "knows no \"other\"");
}

/// A primary, and three sentinels behind proxies. They can't use the channel on which they would
/// meet, so the listed ones decide.
async fn watched() -> (Server, Vec<Server>, Vec<Proxy>, Builder) {
    let acl = "--user default on nopass ~* resetchannels &redquorum:* +@all";
    let primary = Server::start_with(&Vec::from_iter(acl.split(' '))).await;
    let mut sentinels = Vec::new();
    let mut proxies = Vec::new();
    for _ in 0..3 {
        let sentinel = watching(primary.addr().port(), &[]).await;
        proxies.push(Proxy::in_front_of(sentinel.addr()).await);
        sentinels.push(sentinel);
    }
    let builder =
        never_timing_out().sentinel(format!("redis://{GROUP}"), proxies.iter().map(Proxy::url));
    (primary, sentinels, proxies, builder)
}

#[tokio::test]
async fn any_one_sentinel_may_fail() {
    for failure in Failure::ALL {
        for failing in 0..3 {
            let (_primary, mut sentinels, proxies, builder) = watched().await;
            let running = connect(builder.clone()).await;
            match failure {
                Failure::Killed => sentinels[failing].kill(),
                Failure::Stopped => sentinels[failing].stop(),
                Failure::CutOff => proxies[failing].both(Flow::BlackHole),
            }
            both_acquire(&running, &builder).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn all_runtimes_and_reconnects_share_one_connection_to_each_sentinel() {
    let (mut primary, _sentinels, proxies, builder) = watched().await;
    let redlock = connect(builder).await;
    for _ in 0..3 {
        primary.kill();
        until_unhealthy(&redlock, &["found at"]).await;
        primary.restart().await;
        until_all_vote(&redlock).await;
    }
    assert_eq!(
        proxies.iter().map(Proxy::connections).collect::<Vec<_>>(),
        [1; 3]
    );
}

/// The client can't tell this from a partition in which the other sentinels promote a replica.
#[tokio::test]
async fn s13_without_a_majority_of_sentinels_the_primary_has_no_vote_until_they_are_back() {
    let (_primary, _sentinels, proxies, builder) = watched().await;
    let redlock = connect(builder).await;
    let lock = redlock.lock("a").ttl(LONG_TTL).await.unwrap();
    for proxy in &proxies[1..] {
        proxy.refuse().await;
        proxy.reset();
    }
    until_unhealthy(&redlock, &["no majority of sentinels"]).await;
    lock.extend(LONG_TTL).await.unwrap_err();
    proxies[1].accept().await;
    until_all_vote(&redlock).await;
    lock.extend(LONG_TTL).await.unwrap();
}
