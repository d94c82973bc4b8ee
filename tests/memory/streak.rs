//! A busy lock passes from task to task of a process, without a command (S30).

use std::future::pending;

use futures::FutureExt;
use futures::future::{LocalBoxFuture, poll_immediate};
use redquorum::{Guard, LockError, LossReason, MemoryMaster, Redlock, Request, Retry, Wait};
use tokio::time::{Instant, sleep, timeout};

use crate::helpers::*;

type Change = fn(Request) -> Request;
type Waiter = LocalBoxFuture<'static, Result<Guard, LockError>>;

/// A request that has entered the local queue.
async fn waiting(request: Request) -> Waiter {
    let mut waiter = request.into_future().boxed_local();
    assert!(poll_immediate(&mut waiter).await.is_none());
    waiter
}

async fn holder_and_waiter(redlock: &Redlock) -> (Guard, Waiter) {
    let guard = redlock.lock(KEY).await.unwrap();
    (guard, waiting(redlock.lock(KEY)).await)
}

async fn is_taken_over(guard: Guard) -> bool {
    guard.release().await.unwrap().removed == 0
}

#[tokio::test(start_paused = true)]
async fn s30_guards_and_sections_of_a_streak_cost_one_acquisition_and_one_release() {
    for (count, tasks) in [(1, 2), (2, 3), (64, 64)] {
        let masters = &masters::<64>()[..count];
        let redlock = redlock(masters);
        let first = redlock.lock(KEY).await.unwrap();
        let tasks = Vec::from_iter((1..tasks).map(|task| {
            let request = redlock.lock(KEY);
            tokio::spawn(async move {
                match task % 2 {
                    0 => request.hold(async |_| ()).await.unwrap(),
                    _ => drop(request.await.unwrap().release().await.unwrap()),
                }
            })
        }));
        sleep(ms(1)).await;
        first.release().await.unwrap();
        futures::future::try_join_all(tasks).await.unwrap();
        redlock.settled().await;
        assert_no_keys(masters);
        assert!(masters.iter().all(|master| master.executed() == 2));
    }
}

#[tokio::test(start_paused = true)]
async fn s30_only_plain_extended_locks_on_the_same_terms_are_taken_over() {
    let options: [(Change, bool); 10] = [
        (|request| request.owner("another"), false),
        (|request| request.wait(Wait::Forever), true),
        (|request| request.heartbeat(ms(5_000)), true),
        (|request| request.ttl(ms(10_000)), false),
        (|request| request.ttl(ms(9_000)).auto_extend(), false),
        (|request| request.survive_failover(false), false),
        (|request| request.fair(), false),
        (|request| request.min_hold(ms(1)), false),
        (|request| request.max_hold(ms(60_000)), false),
        (
            |request| request.retry(Retry::default().attempts(9).base(ms(50))),
            false,
        ),
    ];
    for (row, (option, expected)) in options.into_iter().enumerate() {
        let unchanged: Change = |request| request;
        for (first, second) in [(option, unchanged), (unchanged, option)] {
            let (_masters, redlock) = masters_and_client::<3>();
            let guard = first(redlock.lock(KEY)).await.unwrap();
            let next = tokio::spawn(second(redlock.lock(KEY)).into_future());
            sleep(ms(1)).await;
            assert_eq!(is_taken_over(guard).await, expected, "row {row}");
            assert!(next.await.unwrap().unwrap().is_valid());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn s30_a_holder_that_may_still_write_or_has_seen_its_token_releases_the_lock() {
    for end in ["dropped", "cancelled", "token", "extended", "fenced", "job"] {
        let (masters, redlock) = masters_and_client::<3>();
        let (request, mut before) = (redlock.lock(KEY), None);
        let mut next = None;
        let mut work = async || {
            before = masters[0].get(KEY);
            next = Some(waiting(redlock.lock(KEY)).await);
        };
        match end {
            "dropped" => drop((request.await.unwrap(), work().await)),
            "cancelled" => {
                let section = request.hold(async |_| (work().await, pending::<()>().await));
                timeout(ms(1), section).await.unwrap_err();
            }
            "token" => {
                let section =
                    async |lease: redquorum::LeaseHandle| (lease.token().len(), work().await);
                request.hold(section).await.unwrap();
            }
            "extended" => {
                let guard = request.await.unwrap();
                guard.extend(ms(600_000)).await.unwrap();
                work().await;
                guard.release().await.unwrap();
            }
            "fenced" => request.fenced().hold(async |_| work().await).await.unwrap(),
            _ => {
                let job = request.once("run", ms(60_000));
                let _ran = job.run(|_| work().map(anyhow::Ok)).await.unwrap();
            }
        }
        let _next = next.unwrap().await.unwrap();
        assert_ne!(masters[0].get(KEY), before, "{end}");
    }
}

#[tokio::test(start_paused = true)]
async fn s30_a_former_holder_has_no_part_in_its_successor_s_lock() {
    let (masters, redlock) = masters_and_client::<3>();
    let (guard, next) = holder_and_waiter(&redlock).await;
    let (former, lost) = (guard.lease(), guard.lost_token());
    assert!(is_taken_over(guard).await);
    let next = next.await.unwrap();
    assert!(lost.is_cancelled() && !next.lost_token().is_cancelled());
    assert_eq!(former.loss(), Some(LossReason::Released));
    former.reserve(ms(1)).await.unwrap_err();
    assert_ne!(former.token(), next.token());
    drop(former);

    sleep(ms(60_000)).await;
    assert!(next.is_valid());
    assert!(masters.iter().all(|master| master.get(KEY).is_some()));
    let rival = self::redlock(&masters);
    rival
        .unlock(&rival.find(KEY).await.unwrap()[0])
        .await
        .unwrap();
    assert_matches!(next.lost().await, LossReason::Gone { .. });
}

#[tokio::test(start_paused = true)]
async fn s30_a_successor_that_is_cancelled_or_not_polled_leaves_the_lock_free() {
    for (is_cancelled, free_after) in [(true, ms(0)..ms(5)), (false, ms(100)..ms(105))] {
        let (masters, redlock) = masters_and_client::<3>();
        let (guard, next) = holder_and_waiter(&redlock).await;
        let rival = tokio::spawn(self::redlock(&masters).lock(KEY).into_future());
        sleep(ms(1)).await;
        assert!(is_taken_over(guard).await);
        let (began, next) = (Instant::now(), Some(next).filter(|_| !is_cancelled));
        let rival = rival.await.unwrap().unwrap();
        assert!(
            free_after.contains(&began.elapsed()),
            "{:?}",
            began.elapsed()
        );
        if let Some(mut next) = next {
            timeout(ms(3_000), &mut next).await.unwrap_err();
            drop(rival);
            drop(next.await.unwrap());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn s30_a_lease_that_has_shrunk_before_its_successor_is_polled_is_not_used() {
    let (masters, redlock) = masters_and_client::<3>();
    let request = || redlock.lock(KEY).ttl(ms(100)).auto_extend();
    let guard = request().await.unwrap();
    let (next, before) = (waiting(request()).await, masters[0].get(KEY));
    assert!(is_taken_over(guard).await);
    sleep(ms(50)).await;
    assert!(next.await.unwrap().remaining() > ms(90));
    assert_ne!(masters[0].get(KEY), before);
}

#[tokio::test(start_paused = true)]
async fn s30_a_drain_ends_the_streak() {
    for is_passed_before in [false, true] {
        let (masters, redlock) = masters_and_client::<3>();
        let (guard, next) = holder_and_waiter(&redlock).await;
        let mut drain = redlock.drain(ms(1_000)).boxed_local();
        if !is_passed_before {
            assert!(poll_immediate(&mut drain).await.is_none());
        }
        assert_eq!(is_taken_over(guard).await, is_passed_before);
        let (drained, next) = tokio::join!(biased; drain, next);
        assert_matches!((drained, next), (Ok(()), Err(LockError::Shutdown)));
        assert_no_keys(&masters);
    }
}

#[tokio::test(start_paused = true)]
async fn p3_a_streak_ends_after_ten_round_trips() {
    for (each_way, length) in [(0, 10), (2, 40), (20, 100)] {
        for (held, expected) in [(length - 1, true), (length + 1, false)] {
            let masters = masters::<1>();
            let redlock = redlock(&masters);
            masters
                .iter()
                .for_each(|master: &MemoryMaster| master.delay(ms(each_way)));
            let (guard, next) = holder_and_waiter(&redlock).await;
            sleep(ms(held)).await;
            assert_eq!(is_taken_over(guard).await, expected, "{each_way}, {held}");
            drop(next.await.unwrap());
        }
    }
}
