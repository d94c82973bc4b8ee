//! What is counted and measured for the recorder that a program installs.
#![cfg(feature = "metrics")]

mod oldest_lock;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::FutureExt;
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use redquorum::{MemoryMaster, Redlock, Wait};
use tokio::time::sleep;

use crate::helpers::{delay, masters, masters_and_client, ms, redlock};
use crate::support::kind::{DAY, Kind};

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

#[tokio::test(start_paused = true)]
async fn requests_holds_and_extensions_are_counted_by_what_came_of_them() {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let (masters, redlock) = masters_and_client::<3>();
    let lock = redlock.lock("a").await.unwrap();
    redlock.lock("a").try_once().await.unwrap_err();
    lock.extend(Duration::from_secs(10)).await.unwrap();
    lock.release().await.unwrap();
    let expiring = |name| redlock.lock(name).ttl(Duration::from_secs(10));
    let lost = expiring("a").await.unwrap();
    let _reason = lost.lost().await;
    let unwatched = expiring("b").await.unwrap();
    sleep(Duration::from_secs(10)).await;
    drop(unwatched);
    masters.iter().for_each(MemoryMaster::kill);
    redlock.lock("a").try_once().await.unwrap_err();
    sleep(Duration::from_secs(1)).await;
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

#[tokio::test(start_paused = true)]
async fn gauges_follow_holders_and_waiters_and_every_metric_is_described() {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let redlock = redlock(&masters::<1>());
    drop(redlock.lock("a").await.unwrap());
    let _held = redlock.lock_all(["a", "b", "c"]).await.unwrap();
    let waiters = ["a", "a", "b"].map(|name| tokio::spawn(redlock.lock(name).into_future()));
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
}

/// How many locks have ended as `released` and as `gone`, since the last call.
async fn ends(recorder: &DebuggingRecorder) -> [u64; 2] {
    sleep(ms(1_000)).await;
    let recorded = recorded(recorder);
    ["released", "gone"].map(|end| recorded[&format!("redquorum_hold_seconds {end}")])
}

#[tokio::test(start_paused = true)]
async fn a_deletion_that_only_the_release_notices_is_one_loss() {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    for kind in Kind::all_but(&[Kind::Blocking]) {
        for way in ["awaited", "cancelled", "dropped"] {
            for deletions in 0..=3 {
                let masters = masters::<3>();
                let call = kind.call(&redlock(&masters), "a");
                let held = call.acquire(Wait::Forever).await.unwrap();
                delay(&masters, &[1, 2, 3]);
                for master in &masters[..deletions] {
                    master.delete(kind.key("a"));
                }
                let is_lost = deletions >= 2;
                let case = format!("{kind:?}, {way}, {deletions} deletions");
                match way {
                    "awaited" => assert_eq!(held.release().await.is_err(), is_lost, "{case}"),
                    "cancelled" => assert!(held.release().now_or_never().is_none()),
                    _ => drop(held),
                }
                let [released, gone] = ends(&recorder).await;
                assert_eq!(gone, u64::from(is_lost), "{case}");
                if kind == Kind::Plain {
                    assert_eq!(released + gone, 1, "{case}");
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_drop_during_an_outage_or_after_a_restart_is_no_loss() {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    for fault in [
        MemoryMaster::kill,
        MemoryMaster::stall,
        MemoryMaster::restart,
    ] {
        let masters = masters::<3>();
        let client = Redlock::builder().memory_masters(&masters).build().unwrap();
        let guard = client.lock("a").await.unwrap();
        sleep(ms(100)).await;
        masters.iter().for_each(fault);
        drop(guard);
        assert_eq!(ends(&recorder).await, [1, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_detach_is_a_loss_only_if_it_fails() {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let mut failures = 0;
    for wiped_after in (5..200).step_by(20) {
        let masters = masters::<3>();
        let guard = redlock(&masters).lock("a").await.unwrap();
        delay(&masters, &[10; 3]);
        let detached = tokio::spawn(guard.detach(DAY));
        sleep(ms(wiped_after)).await;
        masters.iter().for_each(|master| master.delete("a"));
        let lost = u64::from(detached.await.unwrap().is_err());
        assert_eq!(ends(&recorder).await, [1 - lost, lost], "{wiped_after}");
        failures += lost;
    }
    assert_eq!(failures, 4, "one for each round trip");
}

#[tokio::test(start_paused = true)]
async fn a_lock_from_before_the_recorder_does_not_make_the_gauge_negative() {
    let redlock = redlock(&masters::<1>());
    let early = redlock.lock("a").await.unwrap();
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let _late = redlock.lock("b").await.unwrap();
    drop(early);
    let mut all = recorder.snapshotter().snapshot().into_vec().into_iter();
    let held = all.find(|(key, ..)| key.key().name() == "redquorum_locks_held");
    assert_eq!(held.unwrap().3, DebugValue::Gauge(1.0.into()));
}

#[tokio::test(start_paused = true)]
async fn an_extension_that_a_release_cancels_is_not_lost() {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    for held_for in (3_200..3_500).step_by(10) {
        let masters = masters::<3>();
        let guard = redlock(&masters).lock("a").auto_extend().await.unwrap();
        delay(&masters, &[20; 3]);
        sleep(ms(held_for)).await;
        guard.release().await.unwrap();
    }
    let recorded = recorded(&recorder);
    assert!((1..30).contains(&recorded["redquorum_extensions_total renewed"]));
    assert_eq!(recorded["redquorum_extensions_total lost"], 0);
}

#[tokio::test(start_paused = true)]
async fn an_unlock_is_a_loss_for_the_holder() {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let masters = masters::<3>();
    let guard = redlock(&masters).lock("a").auto_extend().await.unwrap();
    let operator = redlock(&masters);
    let found = operator.find("a").await.unwrap();
    operator.unlock(&found[0]).await.unwrap();
    guard.lost().await;
    assert_eq!(ends(&recorder).await, [0, 1]);
}
