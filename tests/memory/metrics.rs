//! What is counted and measured for the recorder that a program installs.
#![cfg(feature = "metrics")]

use std::collections::BTreeMap;
use std::time::Duration;

use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use redquorum::{MemoryMaster, Redlock};
use tokio::time::sleep;

/// The name and the labels of each, and how often it was recorded.
fn recorded(recorder: &DebuggingRecorder) -> BTreeMap<String, u64> {
    let all = recorder.snapshotter().snapshot().into_vec().into_iter();
    let one = |(key, _, _, value): (metrics_util::CompositeKey, _, _, DebugValue)| {
        let labels: Vec<&str> = key.key().labels().map(|label| label.value()).collect();
        let count = match value {
            DebugValue::Counter(count) => count,
            DebugValue::Histogram(values) => values.len() as u64,
            DebugValue::Gauge(_) => 1,
        };
        (format!("{} {}", key.key().name(), labels.join(" ")), count)
    };
    all.map(one).collect()
}

#[test]
fn requests_holds_and_extensions_are_counted_by_what_came_of_them() {
    let recorder = DebuggingRecorder::new();
    let runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = { runtime }.enable_all().start_paused(true).build().unwrap();
    metrics::with_local_recorder(&recorder, || {
        runtime.block_on(async {
            let masters = [1, 2, 3].map(|n| MemoryMaster::new(format!("m{n}")));
            let redlock = Redlock::builder().memory_masters(&masters).build().unwrap();
            let lock = redlock.lock("a").await.unwrap();
            redlock.lock("a").try_once().await.unwrap_err();
            lock.extend(Duration::from_secs(10)).await.unwrap();
            lock.release().await.unwrap();
            let lost = redlock.lock("a").await.unwrap();
            let _reason = lost.lost().await;
            let unwatched = redlock.lock("b").await.unwrap();
            sleep(Duration::from_secs(10)).await;
            drop(unwatched);
            masters.iter().for_each(MemoryMaster::kill);
            redlock.lock("a").try_once().await.unwrap_err();
            sleep(Duration::from_secs(1)).await;
        });
    });
    let recorded = recorded(&recorder);
    for (name, count) in [
        ("redquorum_requests_total granted", 3),
        ("redquorum_requests_total taken", 1),
        ("redquorum_requests_total no_quorum", 1),
        ("redquorum_wait_seconds granted", 3),
        ("redquorum_extensions_total renewed", 1),
        ("redquorum_hold_seconds released", 1),
        ("redquorum_hold_seconds expired", 2),
    ] {
        assert_eq!(recorded.get(name), Some(&count), "{name}: {recorded:?}");
    }
}

#[test]
fn gauges_follow_holders_and_waiters_and_every_metric_is_described() {
    let recorder = DebuggingRecorder::new();
    let runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = { runtime }.enable_all().start_paused(true).build().unwrap();
    metrics::with_local_recorder(&recorder, || {
        runtime.block_on(async {
            let redlock = Redlock::builder()
                .memory_masters(&[MemoryMaster::new("m")])
                .build()
                .unwrap();
            drop(redlock.lock("a").await.unwrap());
            let _held = redlock.lock_all(["a", "b", "c"]).await.unwrap();
            let waiters =
                ["a", "a", "b"].map(|name| tokio::spawn(redlock.lock(name).into_future()));
            sleep(Duration::from_secs(1)).await;
            waiters[0].abort();
            sleep(Duration::from_secs(1)).await;
            let mut gauges = BTreeMap::new();
            for (key, _, description, value) in recorder.snapshotter().snapshot().into_vec() {
                assert!(description.is_some(), "{key:?}");
                if let DebugValue::Gauge(value) = value {
                    gauges.insert(key.key().name().to_owned(), value.0);
                }
            }
            assert_eq!(gauges["redquorum_locks_held"], 3.0);
            assert_eq!(gauges["redquorum_requests_waiting"], 2.0);
        });
    });
}
