//! Jobs that must not repeat: `once` and its markers.

mod failures;
mod periods;
mod results;

use std::cell::Cell;
use std::future::pending;
use std::time::Duration;

use futures::future::join_all;
use redquorum::{
    HoldError, InvalidRequest, LockError, LossReason, MemoryMaster, Once, Outcome, Redlock, Wait,
};
use tokio::spawn;
use tokio::time::{sleep, timeout};

use crate::helpers::{
    Error, KEY, builder, delay, executed, heal, masters, masters_and_client, ms, redlock,
};
use crate::support::kind::{DAY, Kind};

const MARKER: &str = "{orders:42}:once:charge:run";

fn charge(redlock: &Redlock, until_success: bool) -> Once {
    let once = redlock.lock(KEY).once("charge", DAY);
    if until_success {
        once.until_success()
    } else {
        once
    }
}

async fn succeed(once: Once) -> Result<Outcome<()>, HoldError> {
    once.run(async |_| Ok(())).await
}

async fn runs(once: Once) -> bool {
    succeed(once).await.unwrap() == Outcome::Ran(())
}

fn copies(masters: &[MemoryMaster]) -> usize {
    let values = masters.iter().filter_map(|master| master.get(MARKER));
    values.filter(|value| value.ends_with("-kept")).count()
}

#[tokio::test(start_paused = true)]
async fn of_any_number_of_clients_one_runs() {
    for (clients, count, until_success) in
        [(1, 1, false), (2, 1, true), (64, 3, false), (64, 5, true)]
    {
        let masters = &masters::<5>()[..count];
        let requests = (0..clients).map(|_| runs(charge(&redlock(masters), until_success)));
        let ran = tokio::task::JoinSet::from_iter(requests).join_all().await;
        assert_eq!(ran.iter().filter(|ran| **ran).count(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_is_remembered_for_its_time_and_no_longer() {
    for until_success in [false, true] {
        let redlock = redlock(&masters::<3>());
        assert!(runs(charge(&redlock, until_success)).await);
        sleep(DAY - ms(1_000)).await;
        // Either mode honours the other's marker.
        assert!(!runs(charge(&redlock, !until_success)).await);
        sleep(ms(1_001)).await;
        assert!(runs(charge(&redlock, until_success)).await);
    }
}

#[tokio::test(start_paused = true)]
async fn periods_follow_a_paused_clock() {
    let redlock = redlock(&masters::<1>());
    let mut starts = Vec::new();
    for _ in 0..3 {
        let daily = redlock.lock(KEY).once_every(DAY);
        let ran = daily.run(async |run| Ok::<_, Error>(run.period_start()));
        let Outcome::Ran(Some(start)) = ran.await.unwrap() else {
            panic!("a day was skipped");
        };
        starts.push(start);
        sleep(DAY).await;
    }
    assert_eq!(starts[2], starts[0] + 2 * DAY);
}

#[tokio::test(start_paused = true)]
async fn no_two_names_share_a_marker_and_all_are_listed() {
    let redlock = redlock(&masters::<1>());
    let names: [&[u8]; 7] = [
        b"queue",
        b"a:b",
        b"a%3Ab",
        b"1000:2000",
        b"}{",
        b"\xff",
        b"b:once:c",
    ];
    for name in names {
        assert!(runs(redlock.lock("a").once(name, DAY)).await, "{name:?}");
    }
    assert!(runs(redlock.lock("{a}:once:b").once("c", DAY)).await);
    let markers = redlock.markers("a").await.unwrap();
    assert_eq!(markers.len(), names.len(), "{markers:?}");
}

#[tokio::test(start_paused = true)]
async fn a_failed_run_counts_unless_only_success_does() {
    for until_success in [false, true] {
        let redlock = redlock(&masters::<3>());
        let failed = charge(&redlock, until_success).run(async |_| Err::<(), _>(Error::Declined));
        assert_matches!(failed.await, Err(Error::Declined));
        let dropped = charge(&redlock, until_success).run(|_| pending::<Result<(), Error>>());
        assert_eq!(timeout(ms(100), dropped).await.is_err(), until_success);
        assert_eq!(runs(charge(&redlock, until_success)).await, until_success);
        assert!(!runs(charge(&redlock, until_success)).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_takes_over_from_a_failed_run_and_a_single_attempt_is_blocked() {
    let masters = masters::<3>();
    let failing = charge(&redlock(&masters), true).run(async |_| {
        let blocked = succeed(charge(&redlock(&masters), true).wait(Wait::No));
        assert!(blocked.await.unwrap_err().is_busy());
        sleep(ms(5_000)).await;
        Err::<(), _>(Error::Declined)
    });
    let waiter = async {
        sleep(ms(1)).await;
        runs(charge(&redlock(&masters), true)).await
    };
    let (failed, took_over) = tokio::join!(failing, waiter);
    assert!(failed.is_err() && took_over);
}

/// Each round trip takes 20 ms, so the faults hit every step of a request.
#[tokio::test(start_paused = true)]
async fn s25_a_request_that_is_cut_off_or_dropped_never_makes_another_skip_in_vain() {
    for (until_success, is_dropped) in [(false, false), (false, true), (true, false), (true, true)]
    {
        for after in (0..130).step_by(5) {
            let masters = masters::<3>();
            masters.iter().for_each(|master| master.delay(ms(10)));
            let redlock = redlock(&masters);
            let started = Cell::new(0);
            let request = || {
                charge(&redlock, until_success).run(async |_| {
                    started.set(started.get() + 1);
                    Ok::<_, Error>(())
                })
            };
            let outage = async {
                if !is_dropped {
                    sleep(ms(after)).await;
                    masters.iter().for_each(MemoryMaster::cut_off);
                    sleep(ms(11_000)).await;
                }
            };
            let limit = if is_dropped { ms(after) } else { DAY };
            let (first, _) = tokio::join!(timeout(limit, request()), async {
                outage.await;
                masters.iter().for_each(MemoryMaster::restart);
            });
            let case = format!("{until_success} {is_dropped} {after}: {first:?}");
            let second = request().await.expect(&case);
            let may_repeat = until_success && matches!(first, Ok(Err(_)));
            assert!(
                started.get() == 1 || may_repeat && second == Outcome::Ran(()),
                "{case}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn s25_a_quorum_has_the_committed_marker_when_the_section_starts() {
    for count in [1, 2, 3, 5] {
        let masters = &masters::<5>()[..count];
        masters.iter().for_each(|master| master.delay(ms(10)));
        let run = charge(&redlock(masters), false).run(async |_| Ok::<_, Error>(copies(masters)));
        assert_eq!(run.await.unwrap(), Outcome::Ran(count));
    }
}

#[tokio::test(start_paused = true)]
async fn s25_duplicates_do_not_bring_back_a_marker_that_is_unlocked() {
    for (until_success, each_way) in [(false, [0, 1, 2]), (true, [0, 1, 2]), (true, [0, 0, 20])] {
        for after in 0..8 * each_way[2] {
            let masters = masters::<3>();
            let operator = redlock(&masters);
            let shop = redlock(&masters);
            assert!(runs(charge(&shop, until_success)).await);
            let marker = operator.find(MARKER).await.unwrap().remove(0);
            let is_old = |master: &MemoryMaster| {
                master.get(MARKER).as_ref() == Some(&marker.holders[0].token)
            };
            delay(&masters, &each_way);
            let unlock = async {
                sleep(ms(4 * each_way[2])).await;
                assert_eq!(operator.unlock(&marker).await.unwrap(), 1);
            };
            let duplicate = async {
                sleep(ms(after)).await;
                runs(charge(&shop, until_success)).await
            };
            tokio::join!(unlock, duplicate);
            heal(&masters).await;
            assert!(!masters.iter().any(is_old), "{each_way:?}, {after} ms");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_leaves_when_its_own_marker_is_committed_whoever_polls() {
    let masters = masters::<3>();
    let here = redlock(&masters);
    let there = redlock(&masters);
    let _other_run = here.lock(KEY).auto_extend().await.unwrap();
    let waiter = |name| tokio::spawn(succeed(there.lock(KEY).once(name, DAY).wait(Wait::Forever)));
    let [leaves, stays, duplicate, second] = ["a", "b", "charge", "charge"].map(waiter);
    sleep(ms(5_000)).await;
    leaves.abort();
    let elsewhere = self::masters::<1>();
    assert!(runs(charge(&redlock(&elsewhere), false)).await);
    masters[2].set(MARKER, elsewhere[0].get(MARKER).unwrap(), Some(DAY));
    for waiter in [duplicate, second] {
        let outcome = timeout(ms(1_000), waiter).await.unwrap().unwrap();
        assert_eq!(outcome.unwrap(), Outcome::AlreadyRan);
    }
    assert!(!stays.is_finished());
}

#[tokio::test(start_paused = true)]
async fn s25_a_pending_marker_blocks_the_run_with_an_error_that_is_not_busy() {
    let waits = [(1, Wait::No), (2, ms(500).into()), (8, ms(3_000).into())];
    for (count, until_success) in [(1, false), (3, false), (3, true)] {
        let masters = &masters::<3>()[..count];
        masters.iter().for_each(|master| master.delay(ms(5)));
        let _pending = redlock(masters).lock(MARKER).auto_extend().await.unwrap();
        // Waiters also meet each other at the job's lock, which must not hide the marker.
        for (clients, wait) in waits {
            let request = |_| succeed(charge(&redlock(masters), until_success).wait(wait));
            for result in join_all((0..clients).map(request)).await {
                let error = result.unwrap_err();
                assert!(!error.is_busy(), "{clients} clients: {error}");
                assert_contains!(error, MARKER, "half-written", "unlock");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_period_that_ends_during_the_wait_for_a_hung_master_gives_way_to_the_next() {
    for (period, until_success) in [(100, false), (700, false), (700, true)] {
        for phase in (0..period).step_by(10) {
            let masters = masters::<3>();
            delay(&masters, &[5, 5, 5]);
            masters[0].stall();
            sleep(ms(phase)).await;
            let mut job = redlock(&masters).lock(KEY).once_every(ms(period));
            if until_success {
                job = job.until_success();
            }
            assert!(runs(job.wait(Wait::No)).await);
            sleep(ms(20)).await;
            assert_eq!(masters[1].keys().len(), 1, "only the run's marker stays");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_gives_up_if_each_decision_outlasts_the_period() {
    let masters = masters::<1>();
    masters[0].delay(ms(150));
    let job = redlock(&masters).lock(KEY).once_every(ms(100));
    let result = timeout(ms(3_000), succeed(job.wait(Wait::No))).await;
    assert!(!result.unwrap().unwrap_err().is_busy());
}

#[tokio::test(start_paused = true)]
async fn only_a_run_that_starts_has_its_minimum_hold() {
    for min_hold in [ms(2_000), DAY] {
        let (masters, redlock) = masters_and_client::<1>();
        let job = |name| redlock.lock(KEY).min_hold(min_hold).once(name, DAY);
        let is_free = async || {
            sleep(ms(100)).await;
            masters[0].get(KEY).is_none()
        };

        let pending = redlock.lock(MARKER).await.unwrap();
        succeed(job("charge").wait(Wait::No)).await.unwrap_err();
        assert!(is_free().await, "after a refusal");
        drop(pending);

        assert!(runs(charge(&redlock, false)).await);
        assert!(!runs(job("charge")).await);
        assert!(is_free().await, "after a skip");

        masters[0].delay(ms(10));
        let has_started = Cell::new(false);
        for after in (5..).step_by(10).take_while(|_| !has_started.get()) {
            let run = job("ship").run(async |_| Ok::<_, Error>(has_started.replace(true)));
            timeout(ms(after), run).await.unwrap_err();
            assert_eq!(is_free().await, !has_started.get(), "dropped at {after} ms");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn s25_one_copy_of_a_marker_counts_is_listed_and_is_restored() {
    for until_success in [false, true] {
        let (masters, redlock) = masters_and_client::<5>();
        assert!(runs(charge(&redlock, until_success)).await);
        masters[1..].iter().for_each(MemoryMaster::wipe);
        masters[0].delay(ms(10));
        assert_eq!(redlock.markers(KEY).await.unwrap().len(), 1);
        assert!(!runs(charge(&redlock, until_success)).await);
        heal(&masters).await;
        assert_eq!(copies(&masters), 5);
        assert!(masters[1].expires_in(MARKER) < masters[0].expires_in(MARKER));
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopped_master_gets_the_marker_when_it_goes_on() {
    for until_success in [false, true] {
        let (masters, redlock) = masters_and_client::<3>();
        masters[0].stall();
        drop(redlock.lock("finds it silent").await.unwrap());
        sleep(ms(1_000)).await;
        assert!(runs(charge(&redlock, until_success)).await);
        sleep(ms(60_000)).await;
        heal(&masters).await;
        assert_eq!(copies(&masters), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_marker_outlives_a_restart_of_all_masters_during_the_run() {
    for (count, until_success, outage) in [(1, false, 0), (3, false, 4_000), (3, true, 4_000)] {
        let masters = &masters::<3>()[..count];
        let redlock = redlock(masters);
        let run = charge(&redlock, until_success).run(async |_| {
            sleep(ms(100)).await;
            masters.iter().for_each(MemoryMaster::kill);
            sleep(ms(outage)).await;
            masters.iter().for_each(MemoryMaster::restart);
            sleep(ms(1_000)).await;
            Ok::<_, Error>(())
        });
        assert_eq!(run.await.unwrap(), Outcome::Ran(()));
        sleep(DAY / 2).await;
        assert_eq!(copies(masters), count);
        assert!(!runs(charge(&redlock, until_success)).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_success_is_recorded_after_an_outage_or_else_reported() {
    for outage in [ms(3_000), ms(30_000)] {
        let masters = masters::<3>();
        let run = charge(&redlock(&masters), true).run(async |_| {
            masters.iter().for_each(MemoryMaster::cut_off);
            Ok::<_, HoldError>(())
        });
        let (result, ()) = tokio::join!(run, async {
            sleep(outage).await;
            masters.iter().for_each(MemoryMaster::restart);
        });
        if outage < ms(10_000) {
            assert!(result.is_ok() && copies(&masters) >= 2, "{result:?}")
        } else {
            assert_matches!(result, Err(HoldError::Unrecorded { .. }))
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_ends_while_the_success_is_recorded_is_not_reported_as_deleted() {
    let masters = masters::<3>();
    let request = redlock(&masters).lock(KEY).max_hold(ms(1));
    let job = request.once("charge", DAY).until_success();
    let result = job.run(async |run| {
        sleep(run.remaining() - ms(100)).await;
        delay(&masters, &[200; 3]);
        Ok(())
    });
    match result.await {
        Err(HoldError::Lost { reason, .. }) => assert_eq!(reason, LossReason::MaxHold),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn bad_input_is_refused_before_anything_is_sent() {
    let masters = masters::<1>();
    let long = "n".repeat(10_000);
    for (job, name, time, message) in [
        (KEY, "", DAY, "name of the run is empty"),
        ("", "a", DAY, "resource is empty"),
        (KEY, &long, DAY, "use a hash"),
        (KEY, "a", ms(99), "100 ms"),
        (KEY, "a", Duration::MAX, "2^62"),
    ] {
        let error = succeed(redlock(&masters).lock(job).once(name, time))
            .await
            .unwrap_err();
        assert_matches!(error, HoldError::Lock(LockError::Invalid(_)));
        assert_contains!(error, message);
    }
    let skewed = redlock(&masters).lock(KEY).once_every(DAY).skew(DAY);
    assert_matches!(
        succeed(skewed).await,
        Err(HoldError::Lock(LockError::Invalid(
            InvalidRequest::Period { .. }
        )))
    );
    assert_eq!(executed(&masters), [0]);
}

#[tokio::test(start_paused = true)]
#[deny(unfulfilled_lint_expectations)]
async fn the_compiler_warns_of_a_result_that_is_ignored() -> Result<(), HoldError> {
    let redlock = redlock(&masters::<1>());
    #[expect(unused_must_use)]
    {
        succeed(charge(&redlock, false)).await?;
    }
    Ok(())
}

/// Thousands of requests may wait during an outage, and their futures are most of their memory.
#[tokio::test]
async fn the_future_of_a_job_is_little_larger_than_that_of_a_lock() {
    let redlock = redlock(&masters::<1>());
    let of_lock = size_of_val(&*redlock.lock(KEY).into_future());
    let section = async |_| Ok::<_, HoldError>(());
    let of_jobs = [
        size_of_val(&charge(&redlock, false).run(section)),
        size_of_val(&charge(&redlock, false).run_spawned(section)),
    ];
    assert!(
        of_jobs.iter().all(|size| *size <= of_lock * 5 / 4),
        "{of_jobs:?} bytes, and {of_lock} for a lock"
    );
}

/// A job waits for a hung master when it reads its marker, and for a quorum when it commits it.
#[tokio::test(start_paused = true)]
async fn s02_a_job_starts_with_the_smallest_validity_whenever_masters_hang() {
    for kind in Kind::ALL.into_iter().filter(|kind| kind.is_once()) {
        for (hung, after) in [1, 2]
            .into_iter()
            .flat_map(|hung| (0..10).map(move |at| (hung, ms(at))))
        {
            let masters = masters::<3>();
            delay(&masters, &[1; 3]);
            let redlock = builder(&masters).min_validity(ms(9_500)).build().unwrap();
            let request = kind.call(&redlock, KEY).acquire(Wait::No);
            let request =
                tokio::spawn(async { request.await.map(|held| held.lease().remaining()) });
            sleep(after).await;
            masters[..hung].iter().for_each(|master| master.stall());
            let case = format!("{kind:?}, {hung} hang after {after:?}");
            match request.await.unwrap() {
                Ok(left) => assert!(left > ms(9_500), "{case}: {left:?}"),
                Err(error) => assert_eq!(hung, 2, "{case}: {error}"),
            }
        }
    }
}

/// Another request may already have skipped the job, so a refusal would leave it undone.
#[tokio::test(start_paused = true)]
async fn a_late_timer_does_not_refuse_a_job_whose_commit_is_unconfirmed() {
    let masters = masters::<1>();
    delay(&masters, &[1]);
    let redlock = builder(&masters).min_validity(ms(9_500)).build().unwrap();
    let request = tokio::spawn(Kind::Once.call(&redlock, KEY).acquire(Wait::No));
    // The lock, the read and the pending marker have been answered.
    sleep(ms(6)).await;
    tokio::task::yield_now().await;
    masters[0].stall();
    while !request.is_finished() {
        tokio::time::advance(ms(100)).await;
        tokio::task::yield_now().await;
    }
    let held = request.await.unwrap().unwrap();
    assert!(held.lease().remaining() > ms(9_500));
}

#[tokio::test(start_paused = true)]
async fn a_run_finishes_and_its_success_is_recorded() {
    let masters = masters::<3>();
    delay(&masters, &[5, 5, 5]);
    let here = redlock(&masters);
    let there = redlock(&masters);
    let run = |redlock: &redquorum::Redlock| {
        let once = redlock.lock(KEY).once("charge", ms(600_000));
        once.until_success().run(async |_| {
            sleep(ms(20_000)).await;
            Ok::<_, HoldError>(())
        })
    };
    let running = spawn(run(&here));
    sleep(ms(1_000)).await;
    here.drain(ms(30_000)).await.unwrap();
    assert_eq!(running.await.unwrap().unwrap(), Outcome::Ran(()));
    assert_eq!(run(&there).await.unwrap(), Outcome::AlreadyRan);
}
