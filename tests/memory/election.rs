//! Elections, their observers, and workers that work only while they lead.

use std::future::pending;
use std::sync::Mutex;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use redquorum::{InvalidRequest, LockError, LossReason, MemoryMaster, Retry};
use tokio::spawn;
use tokio::time::{Instant, advance, sleep, timeout};

use crate::helpers::{
    KEY, assert_no_keys, builder, delay, executed, heal, masters, masters_and_client, ms, redlock,
};
use crate::support::time::HOUR;

const TTL: Duration = Duration::from_secs(10);

/// Counts a step for as long as it runs.
struct AtWork<'a>(&'a AtomicUsize);

impl<'a> AtWork<'a> {
    fn alone(working: &'a AtomicUsize) -> Self {
        assert_eq!(working.fetch_add(1, SeqCst), 0, "two are at work");
        Self(working)
    }
}

impl Drop for AtWork<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

#[tokio::test(start_paused = true)]
async fn s11_a_step_that_misses_the_heartbeat_is_dropped_before_the_next_leader_starts() {
    let masters = masters::<3>();
    let working = AtomicUsize::new(0);
    let steps = AtomicUsize::new(0);
    let worker = async || {
        let election = redlock(&masters).election(KEY).heartbeat(TTL / 2);
        let step = async |_| {
            let _at_work = AtWork::alone(&working);
            steps.fetch_add(1, SeqCst);
            sleep(2 * TTL).await;
            panic!("the step has outlived its leadership");
        };
        election.repeat(ms(1_000), step).await
    };
    let both = async { tokio::try_join!(worker(), worker()) };
    timeout(10 * TTL, both).await.unwrap_err();
    assert!(steps.into_inner() > 6);
}

#[tokio::test(start_paused = true)]
async fn it_campaigns_again_after_an_outage() {
    let masters = masters::<3>();
    let terms = Mutex::new(Vec::new());
    let election = redlock(&masters).election(KEY);
    let working = election.repeat(ms(1_000), async |lease| {
        terms.lock().unwrap().push(lease.fencing_token().unwrap());
        sleep(2 * TTL).await;
    });
    let outages = async {
        for _ in 0..3 {
            sleep(3 * TTL).await;
            masters.iter().for_each(MemoryMaster::stall);
            sleep(ms(12_000)).await;
            heal(&masters).await;
        }
        sleep(3 * TTL).await;
    };
    tokio::select! {
        ended = working => panic!("{ended:?}"),
        () = outages => {}
    }
    let mut terms = terms.lock().unwrap();
    terms.dedup();
    assert!(terms.len() == 4 && terms.is_sorted(), "{terms:?}");
}

#[tokio::test(start_paused = true)]
async fn a_pause_may_be_longer_than_the_heartbeat() {
    let masters = masters::<3>();
    let terms = Mutex::new(Vec::new());
    let election = redlock(&masters).election(KEY).heartbeat(ms(1_000));
    let working = election.repeat(6 * TTL, async |lease| {
        terms.lock().unwrap().push(lease.fencing_token())
    });
    timeout(15 * TTL, working).await.unwrap_err();
    let terms = terms.into_inner().unwrap();
    assert_eq!(terms, [terms[0]; 3]);
}

#[tokio::test(start_paused = true)]
async fn s11_no_step_starts_after_one_that_blocked_past_its_lease() {
    let masters = masters::<3>();
    let steps = AtomicUsize::new(0);
    let election = redlock(&masters).election(KEY);
    let working = election.repeat(Duration::ZERO, async |lease| {
        assert!(lease.is_valid());
        match steps.fetch_add(1, SeqCst) {
            0 => _ = futures::FutureExt::now_or_never(advance(2 * TTL)),
            _ => pending().await,
        }
    });
    timeout(6 * TTL, working).await.unwrap_err();
    assert_eq!(steps.into_inner(), 2);
}

/// Steps take 20 s, and pauses a minute.
#[tokio::test(start_paused = true)]
async fn a_drain_waits_for_the_step_within_its_limit_and_never_for_the_pause() {
    for (begins, limit, ends, finished) in [(5, 30, 20, 1), (25, 30, 25, 1), (5, 10, 14, 0)] {
        let (masters, redlock) = masters_and_client::<3>();
        let began = Instant::now();
        let election = redlock.election(KEY);
        let worker = tokio::spawn(async move {
            let steps = AtomicUsize::new(0);
            let working = election.repeat(6 * TTL, async |_lease| {
                sleep(2 * TTL).await;
                steps.fetch_add(1, SeqCst);
            });
            working.await.map(|()| steps.into_inner())
        });
        sleep(Duration::from_secs(begins)).await;
        let drained = redlock.drain(Duration::from_secs(limit)).await;
        assert_eq!(worker.await.unwrap().unwrap(), finished);
        assert_eq!(drained.is_ok(), finished == 1);
        assert_eq!(began.elapsed().as_secs(), ends);
        assert!(masters.iter().all(|master| master.get(KEY).is_none()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_candidate_ends_only_at_a_drain_or_for_an_invalid_request() {
    let masters = masters::<3>();
    let leader = redlock(&masters).lock(KEY).auto_extend().await.unwrap();
    let redlock = redlock(&masters);
    let step = async |_| panic!("it does not lead");
    let invalid = redlock.election("").repeat(TTL, step).await;
    assert_matches!(invalid, Err(LockError::Invalid(_)));
    let election = redlock.election(KEY);
    let (ended, drained) = tokio::join!(election.repeat(TTL, step), async {
        sleep(6 * TTL).await;
        redlock.drain(TTL).await
    });
    assert!(ended.is_ok() && drained.is_ok());
    leader.release().await.unwrap();
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn an_election_ignores_the_limits_of_the_builder_and_can_be_watched() {
    let masters = masters::<3>();
    let [first, second] = ["first", "second"].map(|name| {
        let builder = builder(&masters).owner(name).max_hold(ms(1));
        builder
            .retry(Retry::default().attempts(1))
            .build()
            .unwrap()
            .election(KEY)
    });
    let mut watch = first.watch();
    assert_eq!(watch.changed().await, None);
    let leadership = first.campaign().await.unwrap();
    assert_eq!(watch.changed().await.unwrap().owner.unwrap(), "first");
    let successor = tokio::spawn(async move { second.campaign().await });
    timeout(HOUR / 60, watch.changed()).await.unwrap_err();
    let term = leadership.term();
    leadership.resign().await.unwrap();
    let successor = successor.await.unwrap().unwrap();
    assert!(successor.term() > term);
    assert_eq!(watch.changed().await.unwrap().owner.unwrap(), "second");
    timeout(HOUR + HOUR / 60, successor.lost())
        .await
        .unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn an_observer_sees_no_change_when_the_leader_survives_a_restart() {
    let masters = masters::<3>();
    let leadership = redlock(&masters).election(KEY).campaign().await.unwrap();
    let mut watch = redlock(&masters).election(KEY).watch();
    assert_eq!(watch.changed().await.unwrap().token, leadership.token());
    masters.iter().for_each(MemoryMaster::kill);
    timeout(ms(2_000), watch.changed()).await.unwrap_err();
    let mut newcomer = redlock(&masters).election(KEY).watch();
    assert_eq!(newcomer.changed().await, None);
    masters.iter().for_each(MemoryMaster::restart);
    timeout(ms(20_000), watch.changed()).await.unwrap_err();
    leadership.resign().await.unwrap();
    assert_eq!(watch.changed().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_leader_finishes_its_step_and_hands_over() {
    let masters = masters::<3>();
    let here = redlock(&masters);
    let there = redlock(&masters);
    let leader = here.clone();
    let leading = spawn(async move {
        let work = async |_| {
            leader.shutting_down().await;
            sleep(ms(2_000)).await;
        };
        leader.election(KEY).lead(work).await
    });
    sleep(ms(100)).await;
    let began = Instant::now();
    let election = there.election(KEY);
    let (drained, successor) = tokio::join!(here.drain(ms(30_000)), election.campaign());
    assert!(drained.is_ok() && successor.unwrap().is_valid());
    // Memory masters wake nobody, and a waiter polls every 250 ms at most.
    assert!((ms(2_000)..=ms(2_250)).contains(&began.elapsed()));
    leading.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn s12_a_leader_that_hangs_is_replaced() {
    let masters = masters::<3>();
    let election = || redlock(&masters).election(KEY).heartbeat(ms(5_000));
    let first = election().campaign().await.unwrap();
    let began = Instant::now();
    let second = election().campaign().await.unwrap();
    assert!(began.elapsed() < ms(5_000) + TTL);
    assert_eq!(first.loss(), Some(LossReason::MissedHeartbeat));
    assert!(second.term() > first.term());
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_off_is_warned_by_the_margin() {
    for cut_off in [MemoryMaster::stall, MemoryMaster::kill] {
        let masters = masters::<3>();
        delay(&masters, &[1, 5, 20]);
        let leader = redlock(&masters).election(KEY).campaign().await.unwrap();
        let mut warning = Box::pin(leader.expiring(ms(5_000)));
        timeout(ms(600_000), &mut warning).await.unwrap_err();
        masters[..2].iter().for_each(cut_off);
        warning.await;
        assert_eq!(leader.remaining(), ms(5_000));
        leader.expiring(ms(1_000)).await;
        assert_eq!((leader.remaining(), leader.loss()), (ms(1_000), None));
        leader.expiring(ms(0)).await;
        assert_eq!(leader.loss(), Some(LossReason::Expired));
    }
}

#[tokio::test(start_paused = true)]
async fn too_short_a_timeout_is_refused() {
    let masters = masters::<3>();
    let election = redlock(&masters).election(KEY).heartbeat(ms(9));
    let refused = election.campaign().await.unwrap_err();
    assert_matches!(
        refused,
        LockError::Invalid(InvalidRequest::Heartbeat { .. })
    );
    assert_eq!(executed(&masters), [0; 3]);
}
