//! Requests that nobody polls hold no other request up at the admission gate.

use std::ops::Range;
use std::time::Duration;

use futures::stream::{self, LocalBoxStream};
use futures::{FutureExt, StreamExt};
use redquorum::{Redlock, Wait};
use tokio::task::{JoinSet, unconstrained};
use tokio::time::{Instant, sleep, timeout};

use crate::helpers::*;
use crate::support::rng::Rng;

/// The 50 ms after which active requests seem idle, and some ticks of the gate.
const IDLE_DETECTION: Duration = Duration::from_millis(75);

/// Requests for free locks, which run only while the stream is polled.
type Batch = LocalBoxStream<'static, ()>;

fn client(round_trip: Duration) -> Redlock {
    let masters = masters::<1>();
    masters[0].delay(round_trip / 2);
    redlock(&masters)
}

fn batch(redlock: &Redlock, name: String, size: u64, wait: Wait) -> Batch {
    let redlock = redlock.clone();
    let request = move |number| {
        let request = redlock.lock(format!("{name}:{number}")).wait(wait);
        unconstrained(request.into_future()).map(drop)
    };
    let requests = stream::iter(0..size).map(request);
    requests.buffer_unordered(size as usize).boxed_local()
}

/// Calls `try_once` once in each period, whether or not the earlier calls have returned.
async fn make_short_requests(redlock: Redlock, period: Duration) {
    for number in 0_u64.. {
        tokio::spawn(redlock.lock(format!("short:{number}")).try_once());
        sleep(period).await;
    }
}

/// How long a request for a free lock takes, up to 5 s.
async fn time_request(redlock: Redlock, name: String) -> Duration {
    let began = Instant::now();
    let request = redlock.lock(name).wait(Wait::Forever);
    if let Ok(result) = timeout(ms(5_000), request).await {
        drop(result.unwrap());
    }
    began.elapsed()
}

/// A request waits for the replies that are due, for the end of the polled requests among the active
/// ones, and for its own reply.
fn limit(round_trip: Duration) -> Duration {
    3 * round_trip + IDLE_DETECTION
}

#[tokio::test(start_paused = true)]
async fn a_lock_in_a_loop_over_a_batch_is_granted_while_short_requests_pass() {
    let round_trip = ms(2);
    let redlock = client(round_trip);
    tokio::spawn(make_short_requests(redlock.clone(), ms(10)));
    let mut outer = batch(&redlock, "outer".into(), 2_000, Wait::Forever).enumerate();
    while let Some((number, ())) = outer.next().await {
        let took = time_request(redlock.clone(), format!("inner:{number}")).await;
        assert!(took <= limit(round_trip), "lock {number} took {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_requests_that_end_in_step_with_the_idle_detection_do_not_defeat_it() {
    let round_trip = ms(200);
    for period in 49..=52 {
        let redlock = client(round_trip);
        let short_requests = tokio::spawn(make_short_requests(redlock.clone(), ms(period)));
        sleep(round_trip).await;
        let mut outer = batch(&redlock, "outer".into(), 1_100, Wait::Forever);
        outer.next().now_or_never();
        let took = time_request(redlock, "inner".into()).await;
        assert!(took <= 2 * limit(round_trip), "every {period} ms: {took:?}");
        short_requests.abort();
    }
}

#[tokio::test(start_paused = true)]
async fn waves_that_nobody_polls_cost_no_round_trips() {
    let round_trip = ms(100);
    let redlock = client(round_trip);
    tokio::spawn(make_short_requests(redlock.clone(), ms(10)));
    let mut batches = Vec::new();
    let mut polled = JoinSet::new();
    for number in 0..8 {
        let mut unpolled = batch(&redlock, number.to_string(), 1_100, Wait::Forever);
        unpolled.next().now_or_never();
        batches.push(unpolled);
        polled.spawn(time_request(redlock.clone(), format!("polled:{number}")));
        sleep(ms(1)).await;
    }
    for took in polled.join_all().await {
        assert!(took <= limit(round_trip), "{took:?}");
    }
}

/// Takes random steps, and returns how long the slowest polled request took.
async fn slowest_in_random_mix(rng: &mut Rng, round_trip: Duration) -> Duration {
    let redlock = client(round_trip);
    let period = ms(*rng.pick(&[2, 10, 45, 50, 51]));
    let short_requests = tokio::spawn(make_short_requests(redlock.clone(), period));
    let mut batches: Vec<(Batch, Wait)> = Vec::new();
    let mut times = Vec::new();
    for step in 0..6 {
        let size = *rng.pick(&[100, 500, 1_020, 1_100, 2_500]);
        let wait = *rng.pick(&[Wait::Forever, Wait::Forever, Wait::No]);
        let mut new = batch(&redlock, step.to_string(), size, wait);
        match rng.below(5) {
            // An earlier batch is polled again for a while.
            0 if !batches.is_empty() => {
                let index = rng.index(batches.len());
                let results = rng.index(1_500);
                let (earlier, _) = &mut batches[index];
                earlier.take(results).count().await;
            }
            // The batches that don't wait are cancelled. Cancelling the others would make many keys
            // seem contended, which costs a poll interval on a master without queues.
            1 => batches.retain(|(_, wait)| *wait != Wait::No),
            // The later steps are nested in a loop over a batch.
            2 => {
                new.next().await;
                batches.push((new, wait));
            }
            // A batch is polled only once.
            _ => {
                new.next().now_or_never();
                batches.push((new, wait));
            }
        }
        let mut polled = JoinSet::new();
        for number in 0..rng.below(4) {
            polled.spawn(time_request(redlock.clone(), format!("{step}-{number}")));
            sleep(rng.up_to(ms(40))).await;
        }
        times.extend(polled.join_all().await);
    }
    short_requests.abort();
    times.into_iter().max().unwrap_or_default()
}

async fn assert_prompt_in_random_mixes(seeds: Range<u64>) {
    for seed in seeds {
        let mut rng = Rng::of(seed);
        let round_trip = ms(*rng.pick(&[2, 10, 40, 120]));
        let slowest = slowest_in_random_mix(&mut rng, round_trip).await;
        // The detection is repeated if a polled request ends just as the others are found idle.
        assert!(
            slowest <= limit(round_trip) + round_trip + IDLE_DETECTION,
            "seed {seed}: {slowest:?} with a round trip of {round_trip:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_free_lock_is_granted_promptly_in_any_mix_of_requests() {
    assert_prompt_in_random_mixes(0..20).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "long: make test-long"]
async fn long_a_free_lock_is_granted_promptly_in_any_mix_of_requests() {
    assert_prompt_in_random_mixes(20..300).await;
}
