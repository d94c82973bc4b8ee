//! Permits: at most so many at the same time.

use std::collections::HashSet;

use crate::helpers::*;
use futures::future::try_join_all;
use redquorum::{InvalidRequest, LockError, Permit, Redlock, Wait};
use tokio::time::{Instant, sleep};

async fn all(redlock: &Redlock, permits: usize) -> Vec<Permit> {
    let mut all = Vec::new();
    for _ in 0..permits {
        all.push(
            redlock
                .lock("gpu")
                .one_of(permits)
                .try_once()
                .await
                .unwrap(),
        );
    }
    all
}

#[tokio::test(start_paused = true)]
async fn s18_there_are_so_many_permits_and_no_number_twice() {
    assert_permits(&[1, 2, 3, 64]).await;
}

#[tokio::test(start_paused = true)]
async fn s18_the_largest_semaphore_has_all_its_permits() {
    assert_permits(&[1_024]).await;
}

async fn assert_permits(sizes: &[usize]) {
    for &permits in sizes {
        let redlock = redlock(&masters::<3>());
        let held = all(&redlock, permits).await;
        let numbers: HashSet<usize> = held.iter().map(Permit::number).collect();
        assert_eq!(numbers, (0..permits).collect());
        let refused = redlock.lock("gpu").one_of(permits).try_once().await;
        assert_matches!(refused, Err(LockError::Taken { .. }));
        let number = held[permits / 2].number();
        held.into_iter()
            .nth(permits / 2)
            .unwrap()
            .release()
            .await
            .unwrap();
        redlock.settled().await;
        assert!(
            all(&redlock, permits)
                .await
                .iter()
                .any(|permit| permit.number() == number)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn tasks_of_one_process_fill_a_semaphore_with_one_command_each() {
    for wait in [Wait::No, Wait::Forever] {
        let masters = masters::<3>();
        delay(&masters, &[5; 3]);
        let redlock = redlock(&masters);
        let request = || redlock.lock("gpu").one_of(64).wait(wait).into_future();
        let began = Instant::now();
        // The second half must avoid the permits that are held, and each half those that are tried.
        let _first = try_join_all((0..32).map(|_| request())).await.unwrap();
        let _second = try_join_all((0..32).map(|_| request())).await.unwrap();
        assert_eq!(executed(&masters), [64; 3], "{wait:?}");
        assert_eq!(began.elapsed(), ms(20), "{wait:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn tasks_of_one_process_share_out_the_permits_that_a_search_has_found() {
    let masters = masters::<3>();
    let rival = redlock(&masters);
    let _half = rival.lock("gpu").some_of(32, 64).await.unwrap();
    delay(&masters, &[5; 3]);
    let redlock = redlock(&masters);
    let began = Instant::now();
    let requests = (0..32).map(|_| redlock.lock("gpu").one_of(64).try_once());
    let _rest = try_join_all(requests).await.unwrap();
    // A guess, a search, and a second attempt.
    assert_eq!(began.elapsed(), ms(30));
}

/// Permits that are counted on each master would let three have two.
#[tokio::test(start_paused = true)]
async fn s18_a_permit_is_a_lock_that_a_quorum_grants() {
    let (masters, redlock) = masters_and_client::<3>();
    let _held = all(&redlock, 2).await;
    masters[0].wipe();
    let third = redlock.lock("gpu").one_of(2).try_once().await;
    assert!(third.is_err(), "{third:?}");
}

#[tokio::test(start_paused = true)]
async fn one_who_waits_has_the_first_permit_that_is_free() {
    let redlock = redlock(&masters::<3>());
    for freed in 0..4 {
        let mut held = all(&redlock, 4).await;
        let waiting = tokio::spawn(redlock.lock("gpu").one_of(4).into_future());
        sleep(ms(3_333)).await;
        assert!(!waiting.is_finished());
        let released = Instant::now();
        let number = held.remove(freed).number();
        assert_eq!(waiting.await.unwrap().unwrap().number(), number);
        assert_eq!(released.elapsed(), ms(0));
        drop(held);
        redlock.settled().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_a_permit_ends_on_time() {
    let redlock = redlock(&masters::<3>());
    let _held = all(&redlock, 2).await;
    for wait in [1, 100, 2_500] {
        let began = Instant::now();
        let refused = redlock.lock("gpu").one_of(2).wait(ms(wait)).await;
        assert_matches!(refused, Err(LockError::WaitedTooLong { .. }));
        assert_eq!(began.elapsed(), ms(wait));
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_permits_are_not_asked_for_in_a_tight_loop() {
    let (masters, redlock) = masters_and_client::<3>();
    masters[0].cut_off();
    masters[1].cut_off();
    let began = Instant::now();
    let refused = redlock
        .lock("gpu")
        .one_of(2)
        .wait(ms(10_000))
        .await
        .unwrap_err();
    assert_matches!(refused.cause(), LockError::NoQuorum { .. });
    assert_eq!(began.elapsed(), ms(10_000));
    assert!(masters[2].executed() < 500, "{}", masters[2].executed());
}

#[tokio::test(start_paused = true)]
async fn no_permits_or_too_many_are_refused() {
    let masters = masters::<3>();
    for permits in [0, 1_025, usize::MAX] {
        let request = redlock(&masters).lock("gpu").one_of(permits);
        let refused = request.wait(Wait::Forever).await.unwrap_err();
        let invalid = matches!(refused, LockError::Invalid(InvalidRequest::Permits { .. }));
        assert!(invalid, "{refused}");
    }
    assert_eq!(executed(&masters), [0; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_section_runs_under_a_permit() {
    let (masters, redlock) = masters_and_client::<3>();
    let number = redlock
        .lock("gpu")
        .one_of(3)
        .hold(|lease| async move { lease.permit() });
    assert!(number.await.unwrap().unwrap() < 3);
    assert_no_keys(&masters);
}

#[tokio::test(start_paused = true)]
async fn permits_are_inspected_by_number() {
    let redlock = redlock(&masters::<3>());
    let permit = redlock.lock("gpu").one_of(3).await.unwrap();
    let found = redlock.inspect_permits("gpu", 3).await.unwrap();
    let held: Vec<_> = (0..3)
        .filter(|number| found[*number] != redquorum::Inspection::Free)
        .collect();
    assert_eq!(held, [permit.number()]);
    redlock.inspect_permits("gpu", 0).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn a_task_whose_rivals_have_left_pays_two_commands_for_a_turn() {
    let masters = masters::<3>();
    delay(&masters, &[1; 3]);
    let clients = [(); 3].map(|()| redlock(&masters));
    let take_turns = async |client: &Redlock, turns: usize| {
        for _ in 0..turns {
            let permit = client.lock("gpu").one_of(1).await.unwrap();
            sleep(ms(2)).await;
            permit.release().await.unwrap();
        }
    };
    futures::future::join_all(clients.iter().map(|client| take_turns(client, 10))).await;
    for client in &clients {
        take_turns(client, 20).await;
        let before = executed(&masters)[0];
        take_turns(client, 50).await;
        assert_eq!(executed(&masters)[0] - before, 100);
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_wait_for_a_saturated_semaphore_ends_in_time() {
    for (permits, tasks) in [(2, 1), (16, 2), (64, 64)] {
        let masters = masters::<3>();
        let _held = all(&redlock(&masters), permits).await;
        delay(&masters, &[5; 3]);
        let client = redlock(&masters);
        let began = Instant::now();
        let waits = (0..tasks).map(|_| client.lock("gpu").one_of(permits).wait(ms(100)));
        for result in futures::future::join_all(waits.map(IntoFuture::into_future)).await {
            assert!(result.unwrap_err().is_busy());
        }
        // The last attempt may take a read and an acquisition.
        assert!(began.elapsed() <= ms(130), "{:?}", began.elapsed());
    }
}

/// The queue can't serve them all within the wait, so most make their last attempt together, and
/// many pick the same permit.
#[tokio::test(start_paused = true)]
async fn no_short_wait_in_a_burst_fails_while_some_permits_stay_free() {
    for (permits, clients, tasks) in [(1_000, 4, 225), (144, 2, 64), (36, 16, 2)] {
        let masters = masters::<3>();
        delay(&masters, &[5; 3]);
        let clients = Vec::from_iter((0..clients).map(|_| redlock(&masters)));
        let waits = clients
            .iter()
            .flat_map(|client| (0..tasks).map(|_| client.lock("gpu").one_of(permits).wait(ms(15))));
        let results = futures::future::join_all(waits.map(IntoFuture::into_future)).await;
        let failed = results.iter().filter(|result| result.is_err());
        assert_eq!(failed.count(), 0, "{permits} permits");
    }
}

/// Four permits are always free, but nearer clients take each of them before the request can.
#[tokio::test(start_paused = true)]
async fn a_short_wait_ends_in_time_while_permits_change_hands() {
    let masters = masters::<3>();
    delay(&masters, &[5; 3]);
    let client = redlock(&masters);
    tokio::spawn(async move {
        let key = |number: usize| format!("{{gpu}}:permit:{}", number % 64);
        for step in 0.. {
            for master in &masters {
                (step..step + 4).for_each(|number| master.delete(key(number)));
                for number in step + 4..step + 64 {
                    master.set(key(number), "theirs", Some(ms(10_000)));
                }
            }
            sleep(ms(1)).await;
        }
    });
    for _ in 0..8 {
        let began = Instant::now();
        let result = client.lock("gpu").one_of(64).wait(ms(20)).await;
        assert!(result.err().is_none_or(|error| error.is_busy()));
        // After the wait come a last attempt, two searches with an attempt between them, and two reads
        // for the holder's label. A permit that the request has won by chance can add two more steps.
        assert!(began.elapsed() <= ms(120), "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_for_many_permits_names_the_holder_of_any_one() {
    for number in [0, 63] {
        let masters = masters::<3>();
        let holder = builder(&masters).owner("trainer").build().unwrap();
        let permit = holder.lock(format!("{{gpu}}:permit:{number}"));
        let _held = permit.await.unwrap();
        let request = redlock(&masters).lock("gpu").wait(ms(100));
        let error = request.some_of(64, 64).await.unwrap_err();
        assert!(error.to_string().contains("held by trainer"), "{error}");
    }
}
