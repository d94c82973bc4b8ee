//! Held locks survive restarts (S20): the procedures of the runbook.

use std::time::Duration;

use futures::future::join_all;
use redquorum::{Builder, Guard, LockError, LossReason, Redlock};
use tokio::time::{sleep, timeout};

use crate::admitted;
use crate::support::fleet::Fleet;
use crate::support::wait::eventually;
use crate::support::{compose, masters};

const SECOND: Duration = Duration::from_secs(1);
const SOON: Duration = Duration::from_secs(60);

/// A client for which all masters are out of quarantine.
async fn ready(builder: &Builder) -> Redlock {
    let redlock = builder.clone().build().unwrap();
    until_all_vote(&redlock).await;
    redlock
}

async fn until_all_vote(redlock: &Redlock) {
    eventually("all masters vote", SOON, async || {
        sleep(SECOND / 10).await;
        redlock.masters().await.voting() == redlock.addresses().count()
    })
    .await;
}

/// Holds 20 auto-extended locks of all kinds through the maintenance and the quarantine after it, beside a contender that asks for
/// them all the time.
async fn keeps_locks_through(builder: Builder, maintenance: impl Future<Output = ()>) {
    let (holder, contender) = tokio::join!(ready(&builder), ready(&builder));
    let name = || masters::unique("kept");
    let lock = || holder.lock(name()).auto_extend();
    let several = holder
        .lock_all([name(), name(), name(), name()])
        .auto_extend()
        .await
        .unwrap();
    let mut single: Vec<Guard> = Vec::new();
    for _ in 0..4 {
        single.push(lock().await.unwrap());
        single.push(lock().fenced().await.unwrap().into());
        single.push(lock().shared().await.unwrap());
        single.push(lock().one_of(1).await.unwrap().into());
    }
    let ask_for_all = async || {
        for guard in single.iter().chain(several.iter()) {
            assert_eq!(guard.loss(), None, "{guard:?}");
            let second = contender.lock(guard.resource()).try_once().await;
            assert!(second.is_err(), "two owners of {guard:?}");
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
        eventually("the change is noticed", SOON, async || {
            contender.masters().await.voting() < contender.addresses().count()
        })
        .await;
        until_all_vote(&contender).await;
    };
    tokio::select! {
        _ = contend => {}
        () = maintain => {}
    }
    ask_for_all().await;
}

async fn keeps_locks_through_restarts(builder: Builder, count: usize, apart: Duration) {
    let mut fleet = Fleet::start(count).await;
    keeps_locks_through(builder.masters(fleet.urls()), async {
        let restarts = fleet.iter_mut().zip(0..).map(async |(master, turn)| {
            sleep(turn * apart).await;
            master.kill();
            master.restart().await;
        });
        join_all(restarts).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s20_locks_survive_a_restart_of_all_masters() {
    let builder = || Redlock::builder().ttl(5 * SECOND);
    let cases = [(1, Duration::ZERO), (3, SECOND / 2), (5, Duration::ZERO)];
    join_all(cases.map(|(count, apart)| keeps_locks_through_restarts(builder(), count, apart)))
        .await;
}

/// The quarantine would last for an hour.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_max_pause_a_plain_guard_is_reclaimed_and_new_locks_are_granted() {
    let mut fleet = Fleet::start(1).await;
    let builder = Redlock::builder().masters(fleet.urls());
    let builder = builder.max_ttl(3_600 * SECOND).max_pause(3 * SECOND);
    let (holder, contender) = tokio::join!(ready(&builder), ready(&builder));
    let guard = holder.lock("held").await.unwrap();
    fleet[0].kill();
    fleet[0].restart().await;
    let _free = contender.lock("free").await.unwrap();
    let second = contender.lock("held").try_once().await;
    assert!(second.is_err() || !guard.is_valid(), "two holders");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make test-long"]
async fn long_s20_locks_survive_rolling_restarts_with_default_settings() {
    let pauses = [0, 500, 2_000, 4_000].map(Duration::from_millis);
    let cases = pauses
        .into_iter()
        .flat_map(|apart| [(3, apart), (5, apart)]);
    let cases = cases.chain([(1, Duration::ZERO)]);
    join_all(
        cases.map(|(count, apart)| keeps_locks_through_restarts(Redlock::builder(), count, apart)),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the containers of scripts/test-compose"]
async fn s20_locks_survive_a_restart_of_all_containers() {
    let builder = Redlock::builder().masters(masters::shared().await.urls());
    keeps_locks_through(builder, async {
        let restart = |container: String| {
            tokio::task::spawn_blocking(move || compose::kill(&container).end())
        };
        for restarted in join_all(compose::containers().into_iter().map(restart)).await {
            restarted.unwrap();
        }
    })
    .await;
}

/// Waits until the key is back on all masters.
async fn until_reclaimed(fleet: &Fleet, lock: &Guard) {
    eventually("the key is back", SOON, async || {
        assert_eq!(lock.loss(), None);
        let values = fleet.get(lock.resource()).await;
        values
            .iter()
            .all(|value| value.as_deref() == Some(lock.token().as_bytes()))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s20_a_long_lock_keeps_out_a_client_with_a_shorter_quarantine_until_it_is_deleted() {
    join_all([1, 3].map(keeps_out_a_shorter_quarantine)).await;
}

async fn keeps_out_a_shorter_quarantine(count: usize) {
    let mut fleet = Fleet::start(count).await;
    let builder = admitted::builder(fleet.urls());
    // So the extension returns only when each master has granted it. On one that has not, a missing key is repaired and is no loss.
    let holder = ready(&builder.clone().quorum(count)).await;
    let lock = holder.lock("a").await.unwrap();
    lock.extend(60 * SECOND).await.unwrap();
    for master in fleet.iter_mut().take(count / 2 + 1) {
        master.kill();
        master.restart().await;
    }
    until_reclaimed(&fleet, &lock).await;
    let other = ready(&builder).await.lock("a").try_once().await;
    assert!(matches!(other, Err(LockError::Taken { .. })), "{other:?}");

    // The replies to this follow those to the reclaims. For this lock's TTL the master is still in quarantine.
    until_all_vote(&holder).await;
    fleet[0].run("DEL a").await;
    let loss = timeout(10 * SECOND, lock.lost()).await;
    assert!(matches!(loss, Ok(LossReason::Gone { .. })), "{loss:?}");
    fleet.assert_free("a", 10 * SECOND).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s20_a_late_reclaim_does_not_outlive_the_release() {
    let mut fleet = Fleet::start(1).await;
    let proxy = fleet.proxies().await.remove(0);
    let builder = admitted::builder([proxy.url()]);
    let redlock = ready(&builder).await;
    let lock = redlock.lock("a").await.unwrap();
    lock.extend(600 * SECOND).await.unwrap();
    proxy.hold_requests_with("NX");
    fleet[0].kill();
    fleet[0].restart().await;
    eventually("the reclaim is held up", SOON, async || {
        proxy.requests_waiting() > 0
    })
    .await;
    eventually("this runtime is connected again", SOON, async || {
        redlock.inspect("a").await == redquorum::Inspection::Free
    })
    .await;
    let sets = fleet[0].commandstats("set").await;
    assert_eq!(lock.release().await.unwrap().removed, 0);
    proxy.release_held();
    eventually("the reclaim arrives", SOON, async || {
        fleet[0].commandstats("set").await > sets
    })
    .await;
    fleet.assert_free("a", 10 * SECOND).await;
}
