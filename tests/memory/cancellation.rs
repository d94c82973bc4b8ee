//! Dropping a request, a guard, a section, an extension or a release at any time (S17). Drops
//! outside of a runtime, or as it ends, are in `runtimes`.

use std::future::{Future, IntoFuture, poll_fn};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::task::Poll;

use redquorum::{MemoryMaster, Wait};
use tokio::time::{sleep, timeout};

use crate::extension::automatic::{executed_in, kept};
use crate::helpers::*;
use crate::sections::run_and_hold::{Section, request};
use crate::support::time::{HOUR, SECOND};

/// How a master behaves.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Behaviour {
    Healthy,
    Slow,
    Stalled,
    CutOff,
    /// Cut off after it has executed the first command, before it answers.
    BreaksOff,
    LosesReplies,
    LosesRequests,
    /// Another client has the key, for a while.
    Taken,
    /// It answers with errors.
    Rejects,
}

use Behaviour::*;

const ALL: [Behaviour; 9] = [
    Healthy,
    Slow,
    Stalled,
    CutOff,
    BreaksOff,
    LosesReplies,
    LosesRequests,
    Taken,
    Rejects,
];

/// All ways for three masters to behave.
fn behaviours() -> impl Iterator<Item = [Behaviour; 3]> {
    let pairs = |a| ALL.into_iter().map(move |b| [a, b]);
    let triples = |[a, b]: [Behaviour; 2]| ALL.into_iter().map(move |c| [a, b, c]);
    ALL.into_iter().flat_map(pairs).flat_map(triples)
}

fn behave(masters: &[MemoryMaster], behaviours: [Behaviour; 3]) {
    for (master, behaviour) in masters.iter().zip(behaviours) {
        match behaviour {
            Healthy => {}
            Slow => master.delay(ms(3)),
            Stalled => master.stall(),
            CutOff => master.cut_off(),
            BreaksOff => {
                master.delay(ms(3));
                let master = master.clone();
                tokio::spawn(async move {
                    sleep(ms(5)).await;
                    master.cut_off();
                });
            }
            LosesReplies => master.lose_replies(2),
            LosesRequests => master.lose_requests(1),
            Taken => master.set(KEY, "other", Some(ms(100))),
            Rejects => master.reject(true),
        }
    }
}

/// Polls a future this often, as often as it wakes, and drops it right after
/// that or, if `late`, when it wakes again. `None` if it was dropped.
pub(crate) async fn poll_times<T>(
    times: usize,
    late: bool,
    future: impl Future<Output = T>,
) -> Option<T> {
    let mut future = pin!(future);
    let mut polls = 0;
    poll_fn(move |context| {
        if polls == times {
            return Poll::Ready(None);
        }
        polls += 1;
        match future.as_mut().poll(context) {
            Poll::Ready(output) => Poll::Ready(Some(output)),
            Poll::Pending if polls == times && !late => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        }
    })
    .await
}

/// Nothing is left where masters can be reached, and nowhere once they can.
async fn assert_nothing_left(masters: &[MemoryMaster], behaviours: [Behaviour; 3], when: &str) {
    sleep(ms(200)).await;
    for (master, behaviour) in masters.iter().zip(behaviours) {
        if matches!(
            behaviour,
            Healthy | Slow | LosesReplies | LosesRequests | Taken
        ) {
            assert!(
                master.keys().is_empty(),
                "left on a master in reach, {behaviours:?}, {when}"
            );
        }
    }
    heal(masters).await;
    for master in masters {
        assert!(master.keys().is_empty(), "{behaviours:?}, {when}");
    }
}

#[tokio::test(start_paused = true)]
async fn s17_a_request_dropped_at_any_await_point_leaves_nothing() {
    let mut dropped = 0;
    for behaviours in behaviours() {
        for late in [false, true] {
            for times in 0..9 {
                let (masters, redlock) = masters_and_client::<3>();
                behave(&masters, behaviours);
                let request = redlock.lock(KEY).ttl(ms(60_000)).wait(Wait::No);
                let outcome = poll_times(times, late, request.into_future()).await;
                dropped += usize::from(outcome.is_none());
                let finished = outcome.is_some();
                drop(outcome);
                let when = format!("polled {times} times, late: {late}");
                assert_nothing_left(&masters, behaviours, &when).await;
                if finished {
                    break;
                }
            }
        }
    }
    assert!(dropped > 1000, "{dropped}");
}

#[tokio::test(start_paused = true)]
async fn s17_a_request_dropped_at_any_time_leaves_nothing() {
    for behaviours in behaviours() {
        for after in [0, 1, 3, 4, 6, 7, 49, 50, 51] {
            let (masters, redlock) = masters_and_client::<3>();
            behave(&masters, behaviours);
            let request = redlock.lock(KEY).ttl(ms(60_000)).wait(Wait::Forever);
            drop(timeout(ms(after), request.into_future()).await);
            let when = format!("after {after} ms");
            assert_nothing_left(&masters, behaviours, &when).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn s17_a_request_dropped_while_it_waits_has_left_nothing_already() {
    let masters = masters::<3>();
    take_elsewhere(&masters[1..], None);
    let redlock = redlock(&masters);
    for after in 0..60 {
        let request = redlock.lock(KEY).wait(Wait::Forever).into_future();
        assert!(timeout(ms(after), request).await.is_err());
        assert_no_keys(&masters[..1]);
    }
}

#[tokio::test(start_paused = true)]
async fn s17_a_request_that_was_never_polled_sends_nothing() {
    let (masters, redlock) = masters_and_client::<3>();
    drop(redlock.lock(KEY));
    drop(redlock.lock(KEY).into_future());
    drop(redlock.lock(KEY).try_once());
    assert_eq!(executed(&masters), [0; 3]);
}

#[tokio::test(start_paused = true)]
async fn s17_a_guard_dropped_at_any_time_leaves_nothing() {
    for behaviours in behaviours() {
        for after in [0, 5, 10] {
            let masters = masters::<3>();
            let lock = redlock(&masters).lock(KEY).ttl(ms(60_000)).await.unwrap();
            behave(&masters, behaviours);
            sleep(ms(after)).await;
            drop(lock);
            let when = format!("after {after} ms");
            assert_nothing_left(&masters, behaviours, &when).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn s17_a_guard_dropped_while_late_grants_are_on_their_way_leaves_nothing() {
    for after in 0..25 {
        let masters = masters::<5>();
        delay(&masters, &[0, 0, 0, 5, 10]);
        let lock = redlock(&masters).lock(KEY).await.unwrap();
        sleep(ms(after)).await;
        drop(lock);
        sleep(ms(200)).await;
        assert_no_keys(&masters);
    }
}

#[tokio::test(start_paused = true)]
async fn s17_an_extension_dropped_at_any_await_point_and_then_the_guard_leave_nothing() {
    for behaviours in behaviours() {
        for times in 0..9 {
            let masters = masters::<3>();
            let lock = redlock(&masters).lock(KEY).ttl(ms(1000)).await.unwrap();
            behave(&masters, behaviours);
            let outcome = poll_times(times, false, lock.extend(ms(60_000))).await;
            let finished = outcome.is_some();
            drop(lock);
            let when = format!("polled {times} times");
            assert_nothing_left(&masters, behaviours, &when).await;
            if finished {
                break;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn s17_a_release_dropped_at_any_await_point_goes_on() {
    for behaviours in behaviours() {
        for late in [false, true] {
            for times in 0..9 {
                let masters = masters::<3>();
                let lock = redlock(&masters).lock(KEY).ttl(ms(60_000)).await.unwrap();
                behave(&masters, behaviours);
                let finished = poll_times(times, late, lock.release()).await.is_some();
                let when = format!("polled {times} times, late: {late}");
                assert_nothing_left(&masters, behaviours, &when).await;
                if finished {
                    break;
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn s17_a_guard_dropped_by_a_panic_is_released() {
    let masters = masters::<3>();
    let lock = redlock(&masters).lock(KEY).await.unwrap();
    let task = tokio::spawn(async move {
        let _lock = lock;
        std::panic::resume_unwind(Box::new("the critical section failed"));
    });
    assert!(task.await.unwrap_err().is_panic());
    assert_no_keys(&masters);
}

/// It was woken, and never asks: the next one has its turn.
#[tokio::test(start_paused = true)]
async fn s17_a_waiter_dropped_after_the_lock_was_handed_to_it_leaves_nothing() {
    let (masters, redlock) = masters_and_client::<3>();
    let lock = redlock.lock(KEY).await.unwrap();
    let mut waiting = redlock.lock(KEY).wait(Wait::Forever).into_future();
    assert!(timeout(ms(100), &mut waiting).await.is_err());
    let mut next = redlock.lock(KEY).wait(Wait::Forever).into_future();
    assert!(timeout(ms(100), &mut next).await.is_err());
    drop(lock);
    drop(waiting);
    let next = timeout(ms(1), next).await.expect("it has its turn");
    next.unwrap().release().await.unwrap();
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn s10_a_cancelled_extension_leaves_the_lease_and_the_next_can_run() {
    // At 10 ms the time-out and the answers come in the same moment.
    for after in (0..12).filter(|after| *after != 10) {
        let masters = masters::<3>();
        let lock = hold(&masters, ms(1000)).await;
        delay(&masters, &[5, 5, 5]);
        let cancelled = timeout(ms(after), lock.extend(ms(9000))).await;
        assert_eq!(cancelled.is_err(), after < 10, "after {after} ms");
        if cancelled.is_err() {
            assert_eq!(lock.remaining(), ms(988 - after));
        }
        assert_eq!(lock.extend(ms(1000)).await.unwrap(), ms(978));
        heal(&masters).await;
        assert_backed(&lock, &masters);
    }
}

#[tokio::test(start_paused = true)]
async fn s10_a_cancelled_shorter_extension_leaves_the_lease() {
    for after in 1..10 {
        let masters = masters::<3>();
        let lock = hold(&masters, ms(1000)).await;
        delay(&masters, &[5, 5, 5]);
        assert!(timeout(ms(after), lock.extend(ms(100))).await.is_err());
        assert_eq!(lock.remaining(), ms(988 - after));
        sleep(ms(900)).await;
        assert_backed(&lock, &masters);
    }
}

#[tokio::test(start_paused = true)]
async fn s10_a_release_comes_after_an_extension_that_was_cancelled() {
    for after in 0..12 {
        let masters = masters::<3>();
        let lock = hold(&masters, ms(1000)).await;
        delay(&masters, &[5, 10, 20]);
        let _ = timeout(ms(after), lock.extend(ms(60_000))).await;
        let released = lock.release().await.unwrap();
        assert!(released.removed >= 2);
        sleep(ms(200)).await;
        assert_no_keys(&masters);
    }
}

#[tokio::test(start_paused = true)]
async fn s12_renewal_stops_when_the_task_that_owns_the_guard_is_aborted() {
    let masters = masters::<3>();
    let request = kept(&masters, SECOND);
    let owner = tokio::spawn(async move {
        let _lock = request.await.unwrap();
        std::future::pending::<()>().await;
    });
    sleep(5 * SECOND).await;
    assert!(masters[0].get(KEY).is_some());
    owner.abort();
    sleep(ms(1)).await;
    assert_no_keys(&masters);
    assert_eq!(executed_in(&masters, HOUR).await, 0);
}

#[tokio::test(start_paused = true)]
async fn s12_an_interrupted_acquisition_renews_nothing() {
    for after in 0..12 {
        let masters = masters::<3>();
        delay(&masters, &[5, 5, 5]);
        let taken = timeout(ms(after), kept(&masters, SECOND).into_future()).await;
        drop(taken);
        sleep(ms(100)).await;
        assert_no_keys(&masters);
        assert_eq!(executed_in(&masters, HOUR).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_that_was_never_polled_is_sent_all_the_same() {
    let masters = masters::<3>();
    let lock = redlock(&masters).lock(KEY).await.unwrap();
    drop(lock.release());
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn s17_a_cancelled_section_is_dropped_and_then_the_lock_is_released() {
    let masters = masters::<3>();
    let (section, held) = Section::new(&masters);
    let running = request(&masters).hold(|_| async move {
        let _section = section;
        std::future::pending::<()>().await;
    });
    assert!(timeout(5 * SECOND, running).await.is_err());
    assert!(
        held.load(Ordering::SeqCst),
        "released before it was dropped"
    );
    sleep(ms(1)).await;
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn s17_a_request_that_is_cancelled_at_any_time_leaves_nothing() {
    for after in 0..40 {
        let masters = masters::<3>();
        delay(&masters, &[5, 5, 5]);
        let section = request(&masters).hold(|_| sleep(ms(15)));
        let _ = timeout(ms(after), section).await;
        sleep(ms(100)).await;
        assert_no_keys(&masters);
    }
}
