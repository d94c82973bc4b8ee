//! Held locks survive restarts (S20): the procedures of the runbook.

use futures::future::{join_all, try_join_all};
use redquorum::{ExtendError, Guard, LockError, LossReason};

use super::restarts::one_in_quarantine;
use super::*;
use crate::support::client::{connect, until_all_vote};
use crate::support::fleet::Fleet;
use crate::support::kind::Kind;
use crate::support::wait::LONG_TTL;
use crate::support::{compose, masters};

/// Holds auto-extended locks of all kinds through the maintenance and the quarantine after it,
/// beside a contender that asks for them all the time.
async fn keeps_locks_through(urls: Vec<String>, maintenance: impl Future<Output = ()>) {
    let builder = Redlock::builder().masters(&urls);
    let (holder, contender) = tokio::join!(connect(builder.clone()), connect(builder));
    let calls = Kind::ALL.map(|kind| kind.call(&holder, &masters::unique("kept")).auto_extend());
    let held = try_join_all(calls.map(|call| call.acquire(LIMIT))).await;
    let held = held.unwrap();
    // A master that has not granted a lock has no vote on it in quarantine.
    for lock in &held {
        inspect::until_held(&urls, "", &lock.lease()).await;
    }
    let leases = Vec::from_iter(held.iter().map(|lock| lock.lease()));
    let ask_for_all = async || {
        for lease in leases.iter().flat_map(|lease| lease.each()) {
            assert_eq!(lease.loss(), None, "{lease:?}");
            let second = contender.lock(lease.resource()).try_once().await;
            assert!(second.is_err(), "two owners of {lease:?}");
            sleep(SECOND / 100).await;
        }
    };
    let contend = async {
        loop {
            ask_for_all().await;
        }
    };
    let maintain = async {
        maintenance.await;
        until_health(&contender, |states| states.voting() < urls.len()).await;
        until_all_vote(&contender).await;
    };
    tokio::select! {
        _ = contend => {}
        () = maintain => {}
    }
    ask_for_all().await;
}

async fn keeps_locks_through_restarts(count: usize, apart: Duration) {
    let mut fleet = Fleet::start(count).await;
    keeps_locks_through(fleet.urls(), async {
        let restarts = fleet.iter_mut().zip(0..).map(async |(master, turn)| {
            sleep(turn * apart).await;
            master.restart().await;
        });
        join_all(restarts).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s20_locks_survive_a_restart_of_all_masters() {
    let cases = [(1, Duration::ZERO), (3, SECOND / 2), (5, Duration::ZERO)];
    join_all(cases.map(|(count, apart)| keeps_locks_through_restarts(count, apart))).await;
}

/// The quarantine would last for an hour, and nothing is extended within the test.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s20_with_max_pause_locks_of_all_kinds_are_reclaimed_and_new_locks_are_granted() {
    let mut fleet = Fleet::start(1).await;
    let builder = Redlock::builder().masters(fleet.urls());
    let builder = builder.ttl(LONG_TTL).max_pause(SHORT);
    let (holder, contender) = tokio::join!(connect(builder.clone()), connect(builder));
    // A ticket waits for the full quarantine (S26).
    let calls = Kind::all_but(&[Kind::Resume]).map(|kind| kind.call(&holder, &format!("{kind:?}")));
    let held = try_join_all(calls.map(|call| call.acquire(LIMIT))).await;
    let held = held.unwrap();
    let restarted = Instant::now();
    fleet[0].restart().await;
    assert_pauses(&contender, restarted).await;
    for lock in held {
        fleet.until_held(&lock.lease()).await;
        assert!(lock.lease().is_valid(), "{lock:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s20_locks_survive_rolling_restarts_with_default_settings() {
    let pauses = [0, 500, 2_000, 4_000].map(Duration::from_millis);
    let cases = pauses
        .into_iter()
        .flat_map(|apart| [(3, apart), (5, apart)]);
    let cases = cases.chain([(1, Duration::ZERO)]);
    join_all(cases.map(|(count, apart)| keeps_locks_through_restarts(count, apart))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the containers of scripts/test-compose"]
async fn s20_locks_survive_a_restart_of_all_containers() {
    keeps_locks_through(masters::shared().await.urls(), async {
        let restart = |container: String| {
            tokio::task::spawn_blocking(move || compose::kill(&container).end())
        };
        for restarted in join_all(compose::containers().into_iter().map(restart)).await {
            restarted.unwrap();
        }
    })
    .await;
}

/// A lock that outlasts the test. A request with such a TTL would have a quarantine as long, so
/// this extends a short lock, and starts again if that has expired first.
async fn long_lock(redlock: &Redlock) -> Guard {
    let extended = until_some(LIMIT, async || {
        let lock = finished(redlock.lock("a")).await.unwrap();
        lock.extend(LONG_TTL).await.is_ok().then_some(lock)
    });
    extended.await.expect("a lock is extended")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s20_a_long_lock_keeps_out_a_client_with_a_shorter_quarantine_until_it_is_deleted() {
    join_all([1, 3].map(keeps_out_a_shorter_quarantine)).await;
}

async fn keeps_out_a_shorter_quarantine(count: usize) {
    let mut fleet = Fleet::start(count).await;
    let builder = short_quarantine(fleet.urls());
    // So the extension returns only when each master has granted it. On one that has not, a missing
    // key is repaired and is no loss.
    let holder = connect(builder.clone().quorum(count)).await;
    let lock = long_lock(&holder).await;
    for master in fleet.iter_mut().take(count / 2 + 1) {
        master.restart().await;
    }
    fleet.until_held(&lock.lease()).await;
    let other = connect(builder).await.lock("a").try_once().await;
    assert_matches!(other, Err(LockError::Taken { .. }));

    // The replies to this follow those to the reclaims. For this lock's TTL the master is still in
    // quarantine.
    until_all_vote(&holder).await;
    fleet[0].run("DEL a").await;
    let loss = finished(lock.lost()).await;
    assert_matches!(loss, LossReason::Gone { .. });
    fleet.assert_free("a").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s20_a_late_reclaim_does_not_outlive_the_release() {
    let mut fleet = Fleet::start(1).await;
    let proxy = fleet.proxies().await.remove(0);
    let builder = short_quarantine([proxy.url()]);
    let redlock = connect(builder).await;
    let lock = long_lock(&redlock).await;
    proxy.hold_requests_with("NX");
    fleet[0].restart().await;
    eventually("the reclaim is held up", async || proxy.is_holding()).await;
    eventually("this runtime is connected again", async || {
        redlock.inspect("a").await == redquorum::Inspection::Free
    })
    .await;
    // The client would replace the held connection and kill it (S7), with the reclaim in it.
    proxy.refuse().await;
    eventually("no replacement is under way", async || {
        proxy.open_connections() == 2 && proxy.is_holding()
    })
    .await;
    let sets = fleet[0].commandstats("set").await;
    assert_eq!(lock.release().await.unwrap().removed, 0);
    proxy.release_held();
    eventually("the reclaim arrives", async || {
        fleet[0].commandstats("set").await > sets
    })
    .await;
    fleet.assert_free("a").await;
}

/// The last master never grants the lock, so the holder has nothing to reclaim there (S20).
#[tokio::test]
async fn s13_the_yes_of_a_master_that_was_given_the_key_back_does_not_extend() {
    let (fleet, redlock) = one_in_quarantine().await;
    let lock = redlock.lock("a").await.unwrap();
    eventually("the key is given back", async || {
        lock.extend(LONG).await.unwrap();
        fleet[2].get("a").await == Some(lock.token().into())
    })
    .await;
    fleet[0].run("ACL SETUSER default -@all").await;
    let undecided = lock.extend(LONG).await.unwrap_err();
    let ExtendError::Unknown { report, .. } = &undecided else {
        panic!("{undecided}");
    };
    let fault = report.masters()[2].fault.as_ref();
    assert!(is_quarantined(fault), "{report}");
}
