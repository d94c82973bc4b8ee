//! A drain lets a running section finish, even if that needs further locks. It fails if it refuses
//! a further lock to the holder of a guard.

use std::future::pending;

use futures::future::OptionFuture;
use redquorum::{HoldError, LockError, Redlock, ShutdownError, Wait};
use tokio::time::sleep;

use crate::harness::on_virtual_time;
use crate::support::call::Call;
use crate::support::kind::Kind;
use crate::support::wait::LIMIT;
use crate::{assert_none, client, memory_masters, ms, occupy, prepare};

/// Begins a drain of 5 s after 100 ms. Returns how many sections it has stopped.
async fn drain(redlock: &Redlock) -> usize {
    sleep(ms(100)).await;
    let drained = redlock.drain(ms(5_000)).await;
    drained.map_or_else(|error| error.stopped.max(99 * error.active), |()| 0)
}

#[test]
fn a_section_gets_a_further_lock_of_any_kind() {
    on_virtual_time(async {
        let mut failures = Vec::new();
        for kind in Kind::all_but(&[Kind::Blocking]) {
            for is_already_waiting in [false, true] {
                let masters = memory_masters();
                let redlock = client(&masters);
                let inner = prepare(kind, &redlock, "inner").await;
                let mut rival = None;
                if is_already_waiting && kind != Kind::Resume {
                    rival = Some(occupy(kind, &client(&masters), "inner").await);
                }
                let outer = redlock.lock("outer").hold(async |_| {
                    if rival.is_none() {
                        redlock.shutting_down().await;
                    }
                    let release = async {
                        redlock.shutting_down().await;
                        sleep(ms(500)).await;
                        drop(rival);
                    };
                    tokio::join!(inner.hold(LIMIT, || ()), release).0
                });
                match tokio::join!(outer, drain(&redlock)) {
                    (Ok(Ok(true)), 0) => {}
                    (outer, stopped) => {
                        let outer = outer.map_err(HoldError::without_value);
                        let failure = format!("{is_already_waiting}: {outer:?}, {stopped}");
                        failures.push((kind, failure));
                    }
                }
            }
        }
        assert_none(failures);
    });
}

#[test]
fn only_its_own_sections_get_locks_from_a_client_that_drains() {
    on_virtual_time(async {
        let masters = memory_masters();
        let (redlock, other) = (client(&masters), client(&masters));
        let take = async || {
            redlock.shutting_down().await;
            redlock.lock("inner").await.map(drop)
        };
        let own = redlock.lock("own").hold(async |_| {
            let nested = other.lock("between").hold(|_| take()).await.unwrap();
            sleep(ms(1_000)).await;
            nested
        });
        let foreign = other.lock("foreign").hold(|_| take());
        let (own, foreign, outside, stopped) = tokio::join!(own, foreign, take(), drain(&redlock));
        own.unwrap().unwrap();
        assert_matches!(foreign.unwrap(), Err(LockError::Shutdown));
        assert_matches!(outside, Err(LockError::Shutdown));
        assert_eq!(stopped, 0);
    });
}

/// The section is not dropped if it returns the error of its request, but its work is half done.
#[test]
fn p4_a_drain_fails_if_a_section_waits_for_a_lock_until_the_limit() {
    on_virtual_time(async {
        for (finish_on_loss, goes_on) in [(false, false), (false, true), (true, false)] {
            let masters = memory_masters();
            let redlock = client(&masters);
            let _rival = occupy(Kind::Plain, &client(&masters), "inner").await;
            let mut request = redlock.lock("outer");
            if finish_on_loss {
                request = request.finish_on_loss();
            }
            let outer = request.hold(async |_| {
                let inner = || redlock.lock("inner").wait(Wait::Forever).into_future();
                let refusals = tokio::join!(inner(), inner());
                assert_matches!(refusals, (Err(LockError::Shutdown), Err(_)));
                if goes_on {
                    pending::<()>().await;
                }
            });
            let (_, stopped) = tokio::join!(outer, drain(&redlock));
            assert_eq!(stopped, 1, "{finish_on_loss}, {goes_on}");
        }
    });
}

#[test]
fn p4_a_drain_fails_if_it_refuses_a_lock_to_the_holder_of_a_guard() {
    on_virtual_time(async {
        let mut failures = Vec::new();
        for kind in Kind::all_but(&[]).filter(|kind| kind.has_guard()) {
            for asks_under_guard in [true, false] {
                let redlock = client(&memory_masters());
                let further = kind.prepare(&redlock, "inner").await;
                let ask = |call: Call| async move {
                    call.redlock.shutting_down().await;
                    assert_matches!(call.acquire(LIMIT).await, Err(LockError::Shutdown));
                };
                // The guard is not used in the task that has acquired it.
                let held = kind.call(&redlock, "outer").acquire(LIMIT).await.unwrap();
                let inner = asks_under_guard.then(|| ask(further.clone()));
                let work = tokio::spawn(async move {
                    OptionFuture::from(inner).await;
                    sleep(ms(500)).await;
                    held.release().await.unwrap();
                });
                let unrelated = tokio::spawn(ask(further));
                let drained = redlock.drain(ms(5_000)).await;
                tokio::try_join!(work, unrelated).unwrap();
                let is_told = |error: ShutdownError| error.to_string().contains("under a guard");
                if drained.err().map(is_told) != asks_under_guard.then_some(true) {
                    failures.push((kind, format!("{asks_under_guard}: {drained:?}")));
                }
            }
        }
        assert_none(failures);
    });
}
