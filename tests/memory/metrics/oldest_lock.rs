//! The age of the oldest lock. A thread reports it for the whole process, so the test has its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use std::{mem, thread};

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use tokio::time::{pause, sleep};

use crate::helpers::{masters, ms, redlock};
use crate::support::kind::DAY;
use crate::support::process;
use crate::support::wait::LIMIT;

#[derive(Clone, Default)]
struct Age(Arc<AtomicU64>);

impl Age {
    /// Blocks the runtime, whose clock therefore stands still.
    #[track_caller]
    fn assert_becomes(&self, seconds: f64) {
        let began = Instant::now();
        let age = || f64::from_bits(self.0.load(Ordering::SeqCst));
        // A timer is rounded up to the next millisecond.
        while (age() - seconds).abs() > 0.01 {
            assert!(began.elapsed() < LIMIT, "the age is {}", age());
            thread::sleep(ms(5));
        }
    }
}

impl Recorder for Age {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
        Counter::noop()
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        match key.name() {
            "redquorum_oldest_lock_age_seconds" => Gauge::from_arc(self.0.clone()),
            _ => Gauge::noop(),
        }
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

#[tokio::test]
async fn the_age_is_that_of_the_oldest_lock_in_use() {
    if process::argument::<()>().is_none() {
        return process::assert_passes(&mut process::this_test(&())).await;
    }
    pause();
    let first = redlock(&masters::<3>());
    let second = redlock(&masters::<1>());
    let _leader = first.election("leader").campaign().await.unwrap();
    drop(first.lock("minimum").min_hold(DAY).await.unwrap());
    let _ticket = first
        .lock("ticket")
        .await
        .unwrap()
        .detach(DAY)
        .await
        .unwrap();
    sleep(ms(100_000)).await;

    mem::forget(first.lock("forgotten").ttl(ms(10_000)).await.unwrap());
    sleep(ms(3_000)).await;
    let age = Age::default();
    metrics::set_global_recorder(age.clone()).unwrap();
    age.assert_becomes(3.0);

    let permit = second.lock("gpu").one_of(2).auto_extend().await.unwrap();
    sleep(ms(20_000)).await;
    let names = (0..64).map(|number| number.to_string());
    let several = first.lock_all(names).auto_extend().await.unwrap();
    sleep(ms(50_000)).await;
    age.assert_becomes(70.0);
    drop(permit);
    age.assert_becomes(50.0);
    drop(several);
    age.assert_becomes(0.0);
}
