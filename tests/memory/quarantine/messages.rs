//! The error of a quarantine names the setting that makes it long.

use std::fmt::Display;
use std::time::Duration;

use redquorum::{MemoryMaster, Wait};
use redquorum_test_support::kind::Kind;
use tokio::time::sleep;

use crate::helpers::*;
use crate::support::time::{HOUR, MINUTE};

async fn start(masters: &[MemoryMaster], ago: Duration) {
    restart_all(masters);
    sleep(ago).await;
}

#[track_caller]
fn assert_names(setting: &str, error: impl Display) {
    let message = error.to_string();
    assert_contains!(
        message,
        setting,
        "another 35 min",
        "because a held lock is extended"
    );
    assert!(!message.contains("longer wait"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn the_error_for_a_ported_ttl_names_max_pause_and_its_risk() {
    let masters = masters::<1>();
    start(&masters, Duration::ZERO).await;
    let request = redlock(&masters).lock(KEY).ttl(10 * MINUTE).fail_if_busy();
    let error = request.await.unwrap_err();
    assert_contains!(error, "a TTL of 10 min", "`max_pause`", "second holder");

    let limited = builder(&masters).max_pause(ms(3_000)).build().unwrap();
    let request = limited.lock(KEY).ttl(10 * MINUTE).fail_if_busy();
    drop(request.await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_long_ttl_is_named_wherever_it_was_set() {
    for masters in [&masters::<1>()[..], &masters::<2>(), &masters::<5>()] {
        start(masters, 25 * MINUTE).await;
        for (builder, ttl, setting) in [
            (builder(masters), HOUR, "a TTL of 60 min"),
            (builder(masters).ttl(HOUR), MINUTE, "`ttl` of 60 min"),
            (builder(masters).max_ttl(HOUR), HOUR, "`max_ttl` of 60 min"),
        ] {
            let redlock = builder.build().unwrap();
            for kind in Kind::all_but(&[Kind::Election, Kind::Blocking]) {
                for wait in [Wait::No, Wait::For(MINUTE)] {
                    let call = kind.call(&redlock, KEY).size(3).ttl(ttl);
                    assert_names(setting, call.hold(wait, || ()).await.unwrap_err());
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_ttl_is_named_beside_a_master_that_is_down() {
    let masters = masters::<3>();
    start(&masters[..1], 25 * MINUTE).await;
    masters[1].cut_off();
    for wait in [Wait::No, Wait::For(ms(500))] {
        let request = redlock(&masters).lock(KEY).ttl(HOUR).wait(wait);
        let error = request.await.unwrap_err();
        assert_contains!(error, "cut off [m2]");
        assert_names("a TTL of 60 min", error);
    }
}

/// Only the master that granted the lease is exempt from the quarantine.
#[tokio::test(start_paused = true)]
async fn the_long_ttl_of_an_extension_is_named() {
    let masters = masters::<3>();
    start(&masters, 25 * MINUTE).await;
    masters[0].cut_off();
    let guard = redlock(&masters).lock(KEY).await.unwrap();
    masters[0].restart();
    masters[1].cut_off();
    assert_names("a TTL of 60 min", guard.extend(HOUR).await.unwrap_err());
}

#[tokio::test(start_paused = true)]
async fn the_advice_gives_a_lock_at_once_that_lasts_as_long() {
    let masters = masters::<1>();
    start(&masters, 25 * MINUTE).await;
    let request = redlock(&masters).lock(KEY).auto_extend().max_hold(HOUR);
    let guard = request.try_once().await.unwrap();
    sleep(HOUR).await;
    guard.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_ordinary_quarantine_is_explained_and_blames_no_setting() {
    let masters = masters::<1>();
    start(&masters, Duration::ZERO).await;
    let limited = builder(&masters).ttl(HOUR).max_pause(ms(10_000));
    for builder in [builder(&masters), limited] {
        let error = builder.build().unwrap().lock("a").try_once().await;
        assert_eq!(
            error.unwrap_err().to_string(),
            "can't lock \"a\": the server is in quarantine for another 10 s after a start, \
             failover or loss of data, because it may have forgotten locks; try again then, or use \
             a longer wait"
        );
    }
}
