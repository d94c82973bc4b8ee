//! The expiry warning and the heartbeat, which must not depend on the holder's runtime.

use std::time::{Duration, Instant};

use redquorum::LossReason;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::jobs::{MINUTE, PATIENCE, builder};
use crate::support;
use crate::support::fleet::Fleet;
use crate::support::wait::eventually;

const TTL: Duration = Duration::from_secs(2);

#[tokio::test]
async fn s12_a_leader_whose_runtime_is_blocked_is_replaced() {
    let fleet = Fleet::start(3).await;
    let election = |label| {
        let builder = support::pin_timeout(builder(fleet.urls())).owner(label);
        let election = builder.build().unwrap().election("leader");
        election.ttl(TTL).heartbeat(TTL / 2)
    };
    let (blocked, candidate) = (election("[::1]:80"), election("node-2:8080"));
    let (elected, is_elected) = oneshot::channel();
    let (unblock, is_unblocked) = std::sync::mpsc::channel();
    let leader = std::thread::spawn(move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build().unwrap().block_on(async {
            let leadership = blocked.campaign().await.unwrap();
            elected.send(()).unwrap();
            is_unblocked.recv().unwrap();
            leadership.beat();
            leadership.loss()
        })
    });
    is_elected.await.unwrap();
    let began = Instant::now();
    let successor = timeout(PATIENCE, candidate.campaign()).await;
    let _successor = successor.expect("a successor").unwrap();
    println!("a new leader after {:?}, TTL {TTL:?}", began.elapsed());
    let label = candidate.leader().await.unwrap().owner;
    assert_eq!(label.as_deref(), Some("node-2:8080"));
    unblock.send(()).unwrap();
    assert_eq!(leader.join().unwrap(), Some(LossReason::MissedHeartbeat));
}

#[tokio::test]
async fn the_warning_needs_no_timer_and_comes_while_masters_hang() {
    let mut fleet = Fleet::start(3).await;
    let redlock = support::pin_timeout(builder(fleet.urls())).build().unwrap();
    let guard = redlock.lock("a").ttl(TTL).auto_extend().await.unwrap();
    fleet.iter_mut().for_each(|master| master.stop());
    let left = std::thread::spawn(move || {
        let without_timer = tokio::runtime::Builder::new_current_thread().build();
        without_timer.unwrap().block_on(guard.expiring(TTL / 2));
        guard.remaining()
    });
    let left = left.join().unwrap();
    assert!(!left.is_zero() && left <= TTL / 2, "{left:?}");
}

#[tokio::test]
async fn s11_the_warning_has_the_lock_watched() {
    let fleet = Fleet::start(1).await;
    let redlock = builder(fleet.urls()).ttl(MINUTE).build().unwrap();
    let guard = redlock.lock("a").await.unwrap();
    let warning = tokio::spawn(guard.expiring(TTL));
    let is_tracked = async || fleet[0].tracked_keys().await > 0;
    eventually("the lock is watched", PATIENCE, is_tracked).await;
    fleet[0].run("DEL a").await;
    timeout(PATIENCE, warning).await.unwrap().unwrap();
    assert!(matches!(guard.loss(), Some(LossReason::Gone { .. })));
}
