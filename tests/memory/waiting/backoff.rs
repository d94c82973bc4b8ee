//! The pauses between attempts. A limited number of attempts keeps to a backoff that the user sets.

use std::collections::HashSet;
use std::time::Duration;

use futures::future::join_all;
use redquorum::{Config, MemoryMaster, Redlock, Retry, Wait};
use redquorum_test_support::call::Call;
use redquorum_test_support::kind::Kind;
use tokio::time::{Instant, sleep};

use crate::helpers::*;

pub(crate) fn retry(attempts: u32, bound: Duration) -> Retry {
    Retry::default().attempts(attempts).base(bound).cap(bound)
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Obstacle {
    OtherClient,
    OwnClient,
    Outage,
    RefusedWrites,
}

async fn time_to_fail(call: Call) -> Duration {
    let began = Instant::now();
    call.hold(Wait::Forever, || ()).await.unwrap_err();
    began.elapsed()
}

/// How long each of 64 requests takes to give up, if so many of them are made at a time.
async fn times(kind: Kind, obstacle: Obstacle, retry: Retry, tasks: usize) -> Vec<Duration> {
    let masters = masters::<1>();
    let client = builder(&masters).retry(retry).build().unwrap();
    let call = kind.prepare(&client, KEY).await.size(2);
    let mut held = Vec::new();
    match obstacle {
        Obstacle::OtherClient => held.push(occupy(kind, &redlock(&masters)).await),
        Obstacle::OwnClient => held.push(occupy(kind, &client).await),
        Obstacle::Outage => masters.iter().for_each(MemoryMaster::cut_off),
        Obstacle::RefusedWrites => masters[0].reject(true),
    }
    let mut times = Vec::new();
    while times.len() < 64 {
        times.extend(join_all((0..tasks).map(|_| time_to_fail(call.clone()))).await);
    }
    times
}

async fn occupy(kind: Kind, redlock: &Redlock) -> impl Sized + use<> {
    kind.call(redlock, KEY).size(2).occupy().await
}

/// Each time is the sum of two pauses. The limits on the mean are seven standard deviations off.
#[track_caller]
fn assert_two_pauses(times: &[Duration], bound: Duration, case: &str) {
    let longest = *times.iter().max().unwrap();
    assert!(longest <= 2 * bound, "{case}: one took {longest:?}");
    let mean = times.iter().sum::<Duration>() / times.len() as u32;
    let share = mean.div_duration_f64(bound);
    assert!((0.64..1.36).contains(&share), "{case}: mean of {mean:?}");
}

async fn assert_all_kinds_keep_to_it(obstacle: Obstacle) {
    let has_holder = matches!(obstacle, Obstacle::OtherClient | Obstacle::OwnClient);
    let kinds = Kind::all_but(&[Kind::Election, Kind::Blocking]);
    for kind in kinds.filter(|kind| !has_holder || *kind != Kind::Resume) {
        for bound in [ms(200), ms(5_000)] {
            for tasks in [1, 2, 64] {
                let times = times(kind, obstacle, retry(3, bound), tasks).await;
                assert_two_pauses(&times, bound, &format!("{kind:?}, {tasks} tasks"));
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn it_is_kept_behind_another_client() {
    assert_all_kinds_keep_to_it(Obstacle::OtherClient).await;
}

#[tokio::test(start_paused = true)]
async fn it_is_kept_behind_a_task_of_the_same_client() {
    assert_all_kinds_keep_to_it(Obstacle::OwnClient).await;
}

#[tokio::test(start_paused = true)]
async fn it_is_kept_in_an_outage() {
    assert_all_kinds_keep_to_it(Obstacle::Outage).await;
}

#[tokio::test(start_paused = true)]
async fn it_is_kept_while_the_masters_refuse_writes() {
    assert_all_kinds_keep_to_it(Obstacle::RefusedWrites).await;
}

#[tokio::test(start_paused = true)]
async fn a_config_sets_it_by_either_key_even_to_the_default() {
    for (backoff, least, most) in [
        (r#", "retry-base": "5ms""#, 0, 15),
        (r#", "retry-cap": "250ms""#, 0, 15),
        ("", 2_000, 2_000),
    ] {
        let config = format!(r#"{{ "retry-attempts": 3 {backoff} }}"#);
        let config: Config = serde_json::from_str(&config).unwrap();
        let builder = config.builder().memory_masters(&masters::<3>());
        let redlock = builder.build().unwrap();
        let _held = redlock.lock(KEY).await.unwrap();
        let took = time_to_fail(Kind::Plain.call(&redlock, KEY)).await;
        assert!((ms(least)..=ms(most)).contains(&took), "{took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pause_after_refused_writes_holds_up_no_other_request() {
    let (masters, redlock) = masters_and_client::<1>();
    masters[0].reject(true);
    let pausing = redlock.lock(KEY).retry(retry(3, Duration::MAX));
    tokio::spawn(pausing.into_future());
    sleep(ms(200)).await;
    masters[0].reject(false);
    let began = Instant::now();
    for _ in 0..3 {
        redlock.lock(KEY).await.unwrap().release().await.unwrap();
    }
    assert_eq!(began.elapsed(), ms(0));
}

/// How long the pauses were, in milliseconds.
async fn pauses(base: u64, cap: u64, attempts: u32) -> Vec<u128> {
    let masters = masters::<3>();
    take_elsewhere(&masters, None);
    let retry = Retry::default().base(ms(base)).cap(ms(cap));
    let request = redlock(&masters).lock(KEY).wait(Wait::Forever);
    let request = request.retry(retry.attempts(attempts)).into_future();
    let request = tokio::spawn(request);
    let mut times = Vec::new();
    let mut seen = 0;
    let mut finished = false;
    while !finished {
        sleep(ms(1)).await;
        finished = request.is_finished();
        if masters[0].executed() > seen {
            seen = masters[0].executed();
            times.push(Instant::now());
        }
    }
    let pause = |pair: &[Instant]| (pair[1] - pair[0]).as_millis();
    times.windows(2).map(pause).collect()
}

#[tokio::test(start_paused = true)]
async fn pauses_are_jittered_and_never_longer_than_their_bound() {
    let pauses = pauses(100, 100, 100).await;
    assert!(pauses.len() > 80, "{pauses:?}");
    assert!(pauses.iter().all(|pause| *pause <= 101), "{pauses:?}");
    // That all of them are in one half has a chance of 2^-80.
    assert!(pauses.iter().any(|pause| *pause > 50), "{pauses:?}");
    assert!(pauses.iter().any(|pause| *pause <= 50), "{pauses:?}");
    assert!(
        pauses.iter().collect::<HashSet<_>>().len() > 5,
        "{pauses:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn the_bound_of_the_pauses_doubles_up_to_the_cap() {
    let mut longest = [0; 4];
    for _ in 0..40 {
        let pauses = pauses(100, 400, 5).await;
        // Two pauses of no time look like one attempt.
        if pauses.len() == longest.len() {
            longest = std::array::from_fn(|n| pauses[n].max(longest[n]));
        }
    }
    for (n, longest) in longest.into_iter().enumerate() {
        let bound = 100 << n.min(2);
        assert!(longest <= bound + 1, "pause {n}: {longest} ms");
        // That none of them is in the upper half has a chance of 2^-35.
        assert!(longest > bound / 2, "pause {n}: {longest} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lock_is_had_as_soon_as_a_pause_after_it_is_free() {
    let masters = masters::<3>();
    take_elsewhere(&masters, Some(ms(2000)));
    let began = Instant::now();
    let lock = redlock(&masters).lock(KEY).await.unwrap();
    assert!(began.elapsed() >= ms(2000));
    assert!(began.elapsed() <= ms(2000 + 251), "{:?}", began.elapsed());
    assert!(lock.is_valid());
}
