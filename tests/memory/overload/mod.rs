//! More requests than the masters can serve: held locks come first, and new requests wait or are
//! refused.

mod unpolled;

use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use redquorum::{LockError, MemoryMaster, Redlock, Wait};
use tokio::task::{JoinSet, unconstrained};
use tokio::time::sleep;

use crate::helpers::*;
use crate::support::kind::Kind;

pub(crate) fn patient(masters: &[MemoryMaster]) -> Redlock {
    builder(masters).master_timeout(ms(5_000)).build().unwrap()
}

/// Requests that were polled once, and are not polled again.
fn parked(redlock: &Redlock, count: usize) -> Vec<impl Future> {
    let park = |number: usize| {
        let mut request = unconstrained(redlock.lock(number.to_string()).into_future());
        assert!((&mut request).now_or_never().is_none(), "request {number}");
        request
    };
    (0..count).map(park).collect()
}

#[tokio::test(start_paused = true)]
async fn a_burst_is_served_in_waves_and_an_extension_goes_ahead_of_it() {
    let masters = masters::<1>();
    let redlock = patient(&masters);
    let held = redlock.lock(KEY).await.unwrap();
    delay(&masters, &[10]);
    let burst = join_all((0..5_000).map(|number| redlock.lock(number.to_string()).try_once()));
    let (locks, ()) = tokio::join!(burst, async {
        sleep(ms(1)).await;
        held.extend(ms(10_000)).await.unwrap();
        assert!(masters[0].executed() < 2_500);
    });
    assert!(locks.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn a_request_is_refused_when_the_queue_is_full() {
    let masters = masters::<1>();
    let redlock = patient(&masters);
    masters[0].stall();
    let _sent = parked(&redlock, 1_024);
    let _waiting = parked(&redlock, 65_536);
    let refused = redlock.lock(KEY).await.unwrap_err();
    assert_matches!(refused, LockError::Overloaded { waited, .. } if waited.is_zero());

    // Nobody polls the others, and they block nobody.
    masters[0].resume();
    sleep(ms(10)).await;
    assert!(redlock.lock(KEY).try_once().await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn new_requests_wait_while_extensions_are_behind() {
    let masters = masters::<1>();
    let redlock = patient(&masters);
    let mut held = Vec::new();
    for number in 0..16_384 {
        held.push(
            redlock
                .lock(number.to_string())
                .auto_extend()
                .await
                .unwrap(),
        );
    }
    masters[0].lose_replies(2_048);
    sleep(ms(3_500)).await;
    assert_eq!(
        masters[0].executed(),
        held.len() + 2_048,
        "the others wait for a slot"
    );
    // A request waits for room within its own wait, and for a second at least.
    let refused = tokio::join!(
        redlock.lock(KEY).try_once(),
        redlock.lock(KEY).wait(ms(1_200))
    );
    for (refused, limit) in [(refused.0, 1_000), (refused.1, 1_200)] {
        assert_matches!(refused, Err(LockError::Overloaded { waited, .. }) if waited == ms(limit));
    }
    assert!(redlock.lock(KEY).await.is_ok());
    sleep(ms(4_000)).await;
    assert!(held.iter().all(|lock| lock.is_valid()));
}

#[tokio::test(start_paused = true)]
async fn a_dead_master_does_not_count_as_the_fastest() {
    let masters = masters::<3>();
    let redlock = patient(&masters);
    masters[0].kill();
    masters[1].stall();
    let _requests = parked(&redlock, 3_000);
    assert_eq!(masters[2].executed(), 1_024);
}

#[tokio::test(start_paused = true)]
async fn several_waves_of_jobs_are_served_although_a_master_fails() {
    for (kind, is_killed) in [(Kind::Once, false), (Kind::OnceUntilSuccess, true)] {
        let (masters, redlock) = masters_and_client::<3>();
        delay(&masters, &[1, 1, 1]);
        let calls = (0..5_000).map(|number| kind.call(&redlock, &number.to_string()));
        let mut results = JoinSet::from_iter(calls.map(|call| call.hold(ms(60_000), || ())));
        while let Some(result) = results.join_next().await {
            assert!(matches!(result, Ok(Ok(true))), "{kind:?}: {result:?}");
            match results.len() {
                4_000 if is_killed => masters[0].kill(),
                4_000 => masters[0].stall(),
                _ => {}
            }
        }
    }
}

/// Makes 5 000 requests at once, and polls none of them while it works under a lock, like a runtime
/// whose thread is blocked. Returns how many got their lock.
async fn serve_with_blocking_work(kind: Kind, wait: Wait, work: impl Fn(usize) -> u64) -> usize {
    let masters = masters::<1>();
    let redlock = builder(&masters).build().unwrap();
    delay(&masters, &[1]);
    let calls = (0..5_000).map(|number| kind.call(&redlock, &number.to_string()));
    let mut requests =
        FuturesUnordered::from_iter(calls.map(|call| unconstrained(call.acquire(wait))));
    let mut served = 0;
    while let Some(result) = requests.next().await {
        match result {
            Ok(held) => {
                served += 1;
                sleep(ms(work(served))).await;
                assert!(held.guards()[0].is_valid(), "{kind:?}: lock {served}");
            }
            Err(error) => assert_matches!(error, LockError::Overloaded { .. }),
        }
    }
    served
}

#[tokio::test(start_paused = true)]
async fn p1_a_busy_client_takes_no_more_locks_than_it_can_use_in_time() {
    for kind in [Kind::Plain, Kind::Fenced, Kind::Shared, Kind::OneOf] {
        assert_eq!(
            serve_with_blocking_work(kind, Wait::Forever, |_| 6).await,
            5_000
        );
    }
    let served = serve_with_blocking_work(Kind::Plain, ms(15_000).into(), |_| 6).await;
    assert!(served >= 15_000 / 6, "{served}");
}

#[tokio::test(start_paused = true)]
async fn p1_requests_behind_a_long_piece_of_work_are_not_taken_for_abandoned() {
    let work = |number| if number % 300 == 1 { 300 } else { 6 };
    assert_eq!(
        serve_with_blocking_work(Kind::Plain, Wait::Forever, work).await,
        5_000
    );
}

#[tokio::test(start_paused = true)]
async fn p2_a_busy_client_refuses_no_request_that_it_can_serve_within_the_ttl() {
    for wait in [Wait::No, ms(2_000).into()] {
        assert_eq!(
            serve_with_blocking_work(Kind::Plain, wait, |_| 1).await,
            5_000
        );
    }
}
