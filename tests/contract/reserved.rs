//! A guard or an unfinished section that is dropped keeps its locks for the time that it has reserved,
//! because its write may still be under way (S17).

use std::future::pending;
use std::time::Duration;

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use redquorum::{HoldError, LeaseHandle, Redlock, Wait};
use tokio::runtime::RuntimeFlavor;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::harness::{on_real_servers, on_virtual_time};
use crate::support::client::connect;
use crate::support::kind::{DAY, Kind};
use crate::support::wait::LIMIT;
use crate::{assert_none, client, memory_masters, ms};

const RESERVED: Duration = ms(3_000);

/// Each stands for the sections under that kind of lock.
const KINDS: [Kind; 9] = [
    Kind::Plain,
    Kind::Fenced,
    Kind::Shared,
    Kind::OneOf,
    Kind::SomeOf,
    Kind::LockAll,
    Kind::Once,
    Kind::OnceUntilSuccess,
    Kind::Election,
];

/// Runs the section under the lock `a`.
fn run<'a>(
    kind: Kind,
    redlock: &'a Redlock,
    section: impl FnOnce(LeaseHandle) -> LocalBoxFuture<'a, ()> + 'a,
) -> LocalBoxFuture<'a, Result<(), HoldError>> {
    let request = redlock.lock("a");
    match kind {
        Kind::Plain => request.hold(section).boxed_local(),
        Kind::Fenced => request.fenced().hold(section).boxed_local(),
        Kind::Shared => request.shared().hold(section).boxed_local(),
        Kind::OneOf => request.one_of(1).hold(section).boxed_local(),
        Kind::SomeOf => request.some_of(1, 1).hold(section).boxed_local(),
        Kind::LockAll => redlock.lock_all(["0", "a"]).hold(section).boxed_local(),
        Kind::Election => async move { redlock.election("a").lead(section).await }.boxed_local(),
        _ => {
            let mut job = request.once(format!("{kind:?}"), DAY);
            if kind == Kind::OnceUntilSuccess {
                job = job.until_success();
            }
            let ran = job.run(|run| section(LeaseHandle::clone(&run)).map(Ok));
            ran.map(|ran| ran.map(drop)).boxed_local()
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    Finished,
    Cancelled,
    Drained,
    ShutDown,
}

/// Runs a section that reserves time, and ends it at once.
async fn reserve_and_end(kind: Kind, redlock: &Redlock, reserved: Duration, end: End) {
    let has_reserved = Notify::new();
    let holding = run(kind, redlock, |lease| {
        let has_reserved = &has_reserved;
        Box::pin(async move {
            lease.reserve(reserved).await.unwrap();
            // A later, shorter step does not end the earlier one.
            lease.reserve(ms(1)).await.unwrap();
            has_reserved.notify_one();
            if end != End::Finished {
                pending::<()>().await;
            }
        })
    });
    match end {
        End::Finished => holding.await.unwrap(),
        End::Cancelled => tokio::select! {
            () = has_reserved.notified() => {}
            held = holding => panic!("{held:?}"),
        },
        End::Drained | End::ShutDown => {
            let stop = async {
                has_reserved.notified().await;
                match end {
                    End::Drained => assert!(redlock.drain(ms(100)).await.is_err()),
                    _ => redlock.shutdown(LIMIT).await.unwrap(),
                }
            };
            assert_matches!(tokio::join!(holding, stop).0, Err(HoldError::Shutdown));
        }
    }
}

#[test]
fn s17_the_next_holder_waits_for_the_reserved_time_of_an_unfinished_section_only() {
    on_virtual_time(async {
        let mut failures = Vec::new();
        for kind in KINDS {
            for end in [End::Finished, End::Cancelled, End::Drained, End::ShutDown] {
                let masters = memory_masters();
                let began = Instant::now();
                reserve_and_end(kind, &client(&masters), RESERVED, end).await;
                let next = kind.rival().call(&client(&masters), "a");
                next.acquire(LIMIT).await.unwrap();
                let expected = match end {
                    End::Finished => Duration::ZERO..ms(200),
                    _ => RESERVED..RESERVED + ms(500),
                };
                if !expected.contains(&began.elapsed()) {
                    failures.push((kind, format!("{end:?}: after {:?}", began.elapsed())));
                }
            }
        }
        assert_none(failures);
    });
}

#[test]
fn s17_the_next_holder_waits_for_the_reserved_time_of_a_dropped_guard_only() {
    on_virtual_time(async {
        let mut failures = Vec::new();
        for kind in Kind::all_but(&[Kind::MinHold]).filter(|kind| kind.has_guard()) {
            for is_dropped in [true, false] {
                let masters = memory_masters();
                let held = kind
                    .call(&client(&masters), "a")
                    .acquire(LIMIT)
                    .await
                    .unwrap();
                held.lease().reserve(RESERVED).await.unwrap();
                let began = Instant::now();
                let expected = if is_dropped {
                    drop(held);
                    RESERVED..RESERVED + ms(500)
                } else {
                    held.release().await.unwrap();
                    Duration::ZERO..ms(200)
                };
                let next = kind.rival().call(&client(&masters), "a");
                next.acquire(LIMIT).await.unwrap();
                if !expected.contains(&began.elapsed()) {
                    failures.push((kind, format!("{is_dropped}: after {:?}", began.elapsed())));
                }
            }
        }
        assert_none(failures);
    });
}

#[test]
fn s17_a_guard_and_a_section_whose_reserved_time_is_over_release_at_once() {
    on_virtual_time(async {
        let masters = memory_masters();
        let (redlock, next) = (client(&masters), client(&masters));
        let guard = redlock.lock("a").await.unwrap();
        guard.reserve(RESERVED).await.unwrap();
        let holding = redlock.lock("b").hold(async |lease| {
            lease.reserve(RESERVED).await.unwrap();
            pending::<()>().await;
        });
        timeout(RESERVED + ms(100), holding).await.unwrap_err();
        drop(guard);
        sleep(ms(10)).await;
        next.lock_all(["a", "b"])
            .try_once()
            .await
            .map(drop)
            .unwrap();
    });
}

#[test]
fn s17_a_section_that_loses_one_lock_keeps_the_others_for_its_reserved_time() {
    on_virtual_time(async {
        let masters = memory_masters();
        let (redlock, next) = (client(&masters), client(&masters));
        let began = Instant::now();
        let holding = redlock.lock_all(["a", "b"]).hold(async |lease| {
            lease.reserve(ms(8_000)).await.unwrap();
            let found = next.find("a").await.unwrap();
            next.unlock(&found[0]).await.unwrap();
            pending::<()>().await;
        });
        assert_matches!(holding.await, Err(HoldError::Lost { value: None, .. }));
        next.lock("b").await.map(drop).unwrap();
        assert!(began.elapsed() > ms(8_000), "{:?}", began.elapsed());
    });
}

/// The TTL is far longer than the reserved time, so the key's life shows which of the two applies.
#[test]
fn s17_real_servers_keep_the_key_for_the_reserved_time_and_no_longer() {
    let reserved = DAY / 24;
    on_real_servers(3, RuntimeFlavor::MultiThread, async |fleet| {
        for kind in KINDS {
            let redlock = connect(fleet.builder().ttl(DAY).counter_life(2 * DAY)).await;
            reserve_and_end(kind, &redlock, reserved, End::Cancelled).await;
            redlock.shutdown(LIMIT).await.unwrap();
            let mut keeping = 0;
            for server in fleet.iter() {
                let life: i64 = server.ask(&format!("PTTL {}", kind.key("a"))).await;
                let life = ms(life.max(0) as u64);
                keeping += usize::from((reserved - LIMIT..reserved + LIMIT).contains(&life));
            }
            assert!(keeping >= 2, "{kind:?}");
            let rival = kind.rival().call(&fleet.client().await, "a");
            assert!(rival.acquire(Wait::No).await.unwrap_err().is_busy());
            fleet.run(&format!("DEL 0 {}", kind.key("a"))).await;
        }
    });
}

#[test]
fn s17_a_kept_share_does_not_shorten_another_reader_s() {
    on_real_servers(1, RuntimeFlavor::CurrentThread, async |fleet| {
        let redlock = connect(fleet.builder().ttl(DAY)).await;
        let other = connect(fleet.builder().ttl(DAY)).await;
        let share = other.lock("a").shared().await.unwrap();
        reserve_and_end(Kind::Shared, &redlock, DAY / 24, End::Cancelled).await;
        redlock.shutdown(LIMIT).await.unwrap();
        let life = async || ms(fleet[0].ask("PTTL a").await);
        assert!(life().await > DAY - LIMIT);
        share.release().await.unwrap();
        assert!((DAY / 25..DAY / 23).contains(&life().await));
    });
}
