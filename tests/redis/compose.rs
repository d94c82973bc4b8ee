//! Locks on the masters of the compose files while containers are frozen, killed, and cut off their
//! network.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use redquorum::{Builder, LockError, Redlock};
use support::client::{cold, connect, until_all_vote};
use support::compose::{containers, cut, kill, named_by, pause};
use support::masters::{shared, unique};
use support::wait::{LIMIT, eventually};

async fn builder() -> Builder {
    support::builder().masters(shared().await.urls())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the containers of scripts/test-compose"]
async fn no_two_hold_a_lock_while_one_master_is_cut_off_and_another_is_frozen() {
    let resource = unique("compose");
    let inside = AtomicUsize::new(0);
    let sections = AtomicUsize::new(0);
    let over = AtomicBool::new(false);
    let work = async || {
        // The faults may begin before it has connected.
        let redlock = cold(builder().await);
        while !over.load(Ordering::SeqCst) {
            let Ok(lock) = redlock.lock(&resource).wait(LIMIT).await else {
                continue;
            };
            assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0, "two are inside");
            tokio::time::sleep(Duration::from_millis(1)).await;
            assert!(lock.is_valid());
            assert_eq!(inside.fetch_sub(1, Ordering::SeqCst), 1);
            sections.fetch_add(1, Ordering::SeqCst);
            let _ = lock.release().await;
        }
    };
    let progress = async |what: &str| {
        let before = sections.load(Ordering::SeqCst);
        eventually(what, async || sections.load(Ordering::SeqCst) > before + 20).await;
    };
    let faults = async || {
        progress("sections on healthy masters").await;
        let cut = cut(&containers()[0]);
        progress("sections with one master cut off").await;
        let frozen = pause(&containers()[1]);
        progress("sections with another one frozen").await;
        cut.end();
        progress("sections with one frozen").await;
        frozen.end();
        progress("sections on healthy masters again").await;
        over.store(true, Ordering::SeqCst);
    };
    tokio::join!(work(), work(), work(), work(), faults());
    println!("{} sections", sections.load(Ordering::SeqCst));
    connect(builder().await).await;
    shared().await.assert_free(&resource).await;
}

#[tokio::test]
#[ignore = "needs the containers of scripts/test-compose"]
async fn a_majority_that_is_cut_off_is_named_and_comes_back() {
    let redlock = connect(builder().await).await;
    let faults: Vec<_> = containers()[..3].iter().map(|name| cut(name)).collect();
    let refused = redlock
        .lock(unique("compose"))
        .try_once()
        .await
        .unwrap_err();
    let LockError::NoQuorum { report, .. } = &refused else {
        panic!("{refused}");
    };
    let faulty = report.masters().iter().map(|master| master.fault.is_some());
    assert_eq!(faulty.collect::<Vec<_>>(), [true, true, true, false, false]);
    for fault in faults {
        fault.end();
    }
    until_all_vote(&redlock).await;
}

/// Locks are granted again after the container is killed that this variable names.
async fn outlive(variable: &str, builder: Builder, before_kill: impl Future<Output = ()>) {
    let container = &named_by(variable)[0];
    let redlock = connect(builder.wait(LIMIT)).await;
    redlock.lock("a").await.unwrap().release().await.unwrap();
    before_kill.await;
    let fault = kill(container);
    let began = Instant::now();
    redlock.lock("a").await.unwrap().release().await.unwrap();
    println!("locked again {:?} after it was killed", began.elapsed());
    fault.end();
}

/// Makes the sentinels vote for a leader that doesn't exist. As after a split vote, they then wait
/// for twice their `failover-timeout` before the next election.
async fn fail_an_election(sentinels: &[String]) {
    let absent = "f".repeat(40);
    let epoch = 100;
    for url in sentinels {
        let client = redis::Client::open(url.as_str()).unwrap();
        let mut connection = client.get_multiplexed_async_connection().await.unwrap();
        let (_is_down, leader, _epoch): (bool, String, u64) = redis::cmd("SENTINEL")
            .arg(("is-master-down-by-addr", "127.0.0.1", 7201, epoch, &absent))
            .query_async(&mut connection)
            .await
            .unwrap();
        assert_eq!(leader, absent);
    }
}

#[tokio::test]
#[ignore = "needs the containers of scripts/test-compose"]
async fn sentinels_promote_a_replica_that_grants_locks_despite_a_failed_election() {
    let sentinels = [26_201, 26_202, 26_203].map(|port| format!("redis://127.0.0.1:{port}"));
    let builder = Redlock::builder().sentinel("redis://mymaster", sentinels.clone());
    let before_kill = fail_an_election(&sentinels);
    outlive("RQ_TEST_PRIMARY", builder, before_kill).await;
}

#[tokio::test]
#[ignore = "needs the containers of scripts/test-compose"]
async fn two_shards_of_a_cluster_grant_locks_without_the_third() {
    let builder = Redlock::builder().cluster(["redis://127.0.0.1:7302"], 3);
    outlive("RQ_TEST_SHARD", builder, async {}).await;
}
