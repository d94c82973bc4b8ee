//! What is logged about requests and held locks.

use std::time::Duration;

use redquorum::MemoryMaster;
use tokio::time::sleep;

use crate::log::Log;
use crate::setup::*;

#[tokio::test(start_paused = true)]
async fn a_request_that_waits_for_masters_says_so_once() {
    for taken_first in [Duration::ZERO, ms(1000)] {
        let (log, _logging) = Log::of_thread();
        let masters = masters::<3>();
        take_elsewhere(&masters, None);
        let down = masters.clone();
        tokio::spawn(async move {
            sleep(taken_first).await;
            down.iter().for_each(MemoryMaster::kill);
        });
        tokio::task::yield_now().await;
        let refused = redlock(&masters).lock(KEY).wait(ms(5000)).await;
        assert!(refused.is_err());
        let lines = log.lines();
        assert_eq!(lines.len(), 1, "{lines:?}");
        assert!(lines[0].contains("can't lock"), "{lines:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_waits_because_of_its_long_ttl_says_so() {
    let (log, _logging) = Log::of_thread();
    let masters = masters::<1>();
    masters[0].kill();
    masters[0].restart();
    let request = redlock(&masters).lock(KEY).ttl(ms(900_000));
    drop(request.wait(Duration::MAX).await.unwrap());
    for part in ["a TTL of 15 min", "`auto_extend` with `max_hold`"] {
        assert_eq!(log.lines_with(part).len(), 1, "{:?}", log.lines());
    }
}

#[tokio::test(start_paused = true)]
async fn a_kept_lock_that_is_lost_is_a_line_whatever_its_name() {
    let (log, _logging) = Log::of_thread();
    let masters = masters::<3>();
    let resource = format!("a\nb\x1b{}", "x".repeat(1000));
    let lock = redlock(&masters)
        .lock(&resource)
        .auto_extend()
        .await
        .unwrap();
    masters.iter().for_each(MemoryMaster::wipe);
    lock.lost().await;
    let lines = log.lines();
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(
        lines[0].contains(r"a\nb\u{1b}xxx") && lines[0].len() < 1000,
        "{lines:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn each_lost_lock_is_logged_once_with_its_reason() {
    let (log, _logging) = Log::of_thread();
    let masters = masters::<3>();
    let redlock = redlock(&masters);
    redlock
        .lock("released")
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
    let deleted = redlock.lock("deleted").await.unwrap();
    masters.iter().for_each(MemoryMaster::wipe);
    deleted.release().await.unwrap_err();
    let unwatched = redlock.lock("unwatched").await.unwrap();
    let capped = redlock
        .lock("capped")
        .auto_extend()
        .max_hold(ms(1_000))
        .await
        .unwrap();
    let cut_off = redlock.lock("cut off").auto_extend().await.unwrap();
    masters.iter().for_each(MemoryMaster::cut_off);
    sleep(ms(20_000)).await;
    drop((unwatched, capped, cut_off));
    let lines = log.lines();
    assert_eq!(lines.len(), 4, "{lines:?}");
    for (name, reason) in [
        ("deleted", "deleted or evicted"),
        ("unwatched", "ran out"),
        ("capped", "max_hold"),
        ("cut off", "ran out"),
    ] {
        assert!(
            lines
                .iter()
                .any(|line| line.contains(name) && line.contains(reason)),
            "{name}: {lines:?}"
        );
    }
}
