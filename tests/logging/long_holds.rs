//! A holder names a lock that it has held for a minute, and again after an hour.

use std::time::Duration;

use futures::FutureExt;
use redquorum::Wait;
use tokio::time::sleep;

use crate::collector::Log;
use crate::helpers::{masters, ms, redlock};
use crate::support::kind::{DAY, Kind};

const WARNING: &str = "held for a minute";

#[tokio::test(start_paused = true)]
async fn each_kind_but_a_leader_is_named_once_after_exactly_a_minute() {
    for kind in Kind::all_but(&[Kind::Blocking]) {
        let (log, _logging) = Log::of_thread();
        let call = kind.call(&redlock(&masters::<3>()), "stock").auto_extend();
        let held = call.acquire(Wait::Forever).await.unwrap();
        sleep(ms(59_999)).await;
        assert_eq!(log.lines(), [""; 0], "{kind:?}");
        let expected = usize::from(kind != Kind::Election);
        for pause in [2, 130_000] {
            sleep(ms(pause)).await;
            let lines = log.lines_with("a lock has been held for a minute");
            assert_eq!(lines.len(), expected, "{kind:?}: {lines:?}");
        }
        assert_eq!(
            log.lines_with(&format!("{:?}", kind.key("stock"))).len(),
            expected,
            "{kind:?}: {:?}",
            log.lines()
        );
        held.release().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_guard_and_a_section_are_named_once_more_after_exactly_an_hour() {
    for kind in [Kind::Plain, Kind::Once] {
        let (log, _logging) = Log::of_thread();
        let call = kind.call(&redlock(&masters::<1>()), "stock");
        let held = call.acquire(Wait::Forever).await.unwrap();
        for (pause, expected) in [(3_599_999, 0), (2, 1), (3_700_000, 1)] {
            sleep(ms(pause)).await;
            let lines = log.lines_with("a lock has been held for an hour");
            assert_eq!(lines.len(), expected, "{kind:?}: {lines:?}");
        }
        held.release().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_ttl_and_manual_extensions_count_too() {
    for ttl in [ms(10_000), ms(100_000)] {
        let (log, _logging) = Log::of_thread();
        let redlock = redlock(&masters::<1>());
        let guard = redlock.lock("stock").ttl(ttl).await.unwrap();
        for _ in 0..9 {
            sleep(ms(7_000)).await;
            if guard.remaining() < ms(7_000) {
                guard.extend(ttl).await.unwrap();
            }
        }
        assert_eq!(log.lines_with(WARNING).len(), 1, "{ttl:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn keys_that_nobody_works_under_are_not_named() {
    let (log, _logging) = Log::of_thread();
    let redlock = redlock(&masters::<3>());
    drop(redlock.lock("minimum").min_hold(DAY).await.unwrap());
    let detached = redlock.lock("ticket").ttl(ms(100_000)).await.unwrap();
    let _ticket = detached.detach(DAY).await.unwrap();
    let _expired = redlock.lock("expired").ttl(ms(10_000)).await.unwrap();
    let released = redlock.lock("released").auto_extend().await.unwrap();
    let shortened = redlock.lock("shortened").ttl(ms(100_000)).await.unwrap();
    shortened.extend(ms(1_000)).await.unwrap();
    sleep(ms(59_000)).await;
    released.release().await.unwrap();
    sleep(ms(120_000)).await;
    assert_eq!(log.lines_with(WARNING), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_thousand_hung_locks_take_two_lines() {
    let (log, _logging) = Log::of_thread();
    let redlock = redlock(&masters::<1>());
    let names = (0..1_000).map(|number| format!("order:{number}"));
    let _held = redlock.lock_all(names).ttl(ms(600_000)).await.unwrap();
    sleep(ms(300_000)).await;
    let lines = log.lines_with(WARNING);
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert!(lines[1].contains("count=1000"), "{lines:?}");
}

#[tokio::test(start_paused = true)]
async fn without_a_limit_on_its_hold_a_section_is_named_but_no_guard() {
    let (log, _logging) = Log::of_thread();
    let redlock = redlock(&masters::<1>());
    let request = |name| redlock.lock(name).max_hold(Duration::MAX);
    let _lease = request("lease").auto_extend().await.unwrap();
    let _long = request("long").ttl(ms(600_000)).await.unwrap();
    sleep(ms(300_000)).await;
    assert_eq!(log.lines(), [""; 0]);

    let work = async || sleep(ms(61_000)).await;
    request("section").hold(|_| work()).await.unwrap();
    assert_eq!(log.lines_with(WARNING).len(), 1);
    sleep(ms(60_000)).await;
    let job = request("job").once("run", DAY);
    let _ran = job.run(|_| work().map(anyhow::Ok)).await.unwrap();
    assert_eq!(log.lines_with(WARNING).len(), 2);
}
