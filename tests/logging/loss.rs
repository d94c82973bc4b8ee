//! A lost lock is logged once, with the last fault that kept its extension from each master.

use redquorum::{Fault, MemoryMaster, Wait};
use tokio::time::{advance, sleep};
use tracing_subscriber::filter::LevelFilter;

use crate::collector::Log;
use crate::helpers::*;
use crate::support::fleet::Fleet;
use crate::support::kind::Kind;
use crate::support::wait::{eventually, finished};

#[tokio::test(start_paused = true)]
async fn each_master_has_its_own_last_fault_for_every_kind() {
    for kind in Kind::all_but(&[Kind::Blocking]) {
        let (log, _logging) = Log::of_thread();
        let masters = masters::<5>();
        let call = kind.call(&redlock(&masters), KEY).auto_extend();
        let held = call.acquire(Wait::No).await.unwrap();
        // The last rounds are too short for a reply, which must not hide the faults.
        delay(&masters, &[10; 5]);
        masters[..3].iter().for_each(|master| master.reject(true));
        sleep(ms(5000)).await;
        masters[1].stall();
        masters[2].kill();
        held.lease().lost().await;

        let faults = held.lease().extension_faults().unwrap();
        let each = faults.report.masters().iter();
        let each: Vec<_> = each.map(|master| master.fault.as_ref()).collect();
        let are_right = matches!(
            each[..],
            [
                Some(Fault::Rejected { .. }),
                Some(Fault::Silent { .. }),
                Some(Fault::Unreachable { .. }),
                None,
                None
            ]
        );
        assert!(are_right, "{kind:?}: {faults}");
        let line = &log.lines_with("a lock was lost")[0];
        for part in ["the server refused", "[m1]; no answer for", "[m2]", "[m3]"] {
            assert!(line.contains(part), "{kind:?}: {line}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_errors_of_a_lock_that_is_extended_by_hand_say_why() {
    let masters = masters::<2>();
    let guard = redlock(&masters).lock(KEY).ttl(ms(10_000)).await.unwrap();
    masters[1].reject(true);
    guard.extend(ms(10_000)).await.unwrap_err();
    heal(&masters).await;
    sleep(ms(11_000)).await;
    let extended = guard.extend(ms(10_000)).await.unwrap_err().to_string();
    let released = guard.release().await.unwrap_err().to_string();
    for error in [extended, released] {
        assert_contains!(error, "no quorum extended it: the server refused");
        assert!(error.contains("[m2]") && !error.contains("m1"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn faults_that_a_lock_has_survived_are_not_blamed_for_a_pause() {
    for pause in [ms(9_900), ms(60_000)] {
        let (log, _logging) = Log::of_thread();
        let masters = masters::<3>();
        let guard = redlock(&masters).lock(KEY).auto_extend().await.unwrap();
        masters.iter().for_each(|master| master.reject(true));
        sleep(ms(5000)).await;
        assert!(guard.extension_faults().is_some());
        heal(&masters[1..]).await;
        sleep(ms(10_000)).await;
        assert!(guard.is_valid());
        advance(pause).await;
        guard.lost().await;
        assert_eq!(guard.extension_faults(), None);
        assert_eq!(log.lines_with("was paused").len(), 1, "{:?}", log.lines());
    }
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_is_shorter_than_a_timeout_names_the_silent_master() {
    let masters = masters::<1>();
    let request = redlock(&masters).lock(KEY).ttl(ms(75));
    let guard = request.auto_extend().await.unwrap();
    masters[0].stall();
    guard.lost().await;
    let faults = guard.extension_faults().unwrap().to_string();
    assert!(faults.starts_with("no answer for"), "{faults}");
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_runs_out_is_logged_with_its_ttl() {
    for cause in ["not extended", "no answer", "no master has failed", "ago"] {
        let (log, _logging) = Log::of_thread();
        let masters = masters::<1>();
        let mut request = redlock(&masters).lock(KEY).ttl(ms(30));
        if cause != "not extended" {
            request = request.auto_extend();
        }
        let guard = request.await.unwrap();
        match cause {
            "no answer" => masters[0].stall(),
            "ago" => advance(ms(60_000)).await,
            _ => advance(ms(30)).await,
        }
        guard.lost().await;
        let line = log.lines_with("a lock was lost").concat();
        assert_contains!(line, cause);
        assert_contains!(line, "a TTL of 30 ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_last_reply_does_not_hide_the_fault() {
    let masters = masters::<1>();
    let guard = redlock(&masters).lock(KEY).auto_extend().await.unwrap();
    masters[0].reject(true);
    guard.expiring(ms(500)).await;
    masters[0].stall();
    guard.lost().await;
    let faults = guard.extension_faults().unwrap().to_string();
    assert!(faults.starts_with("the server refused"), "{faults}");
}

#[tokio::test(start_paused = true)]
async fn a_pause_during_a_round_is_not_the_silence_of_a_master() {
    let masters = masters::<3>();
    let guard = redlock(&masters).lock(KEY).auto_extend().await.unwrap();
    delay(&masters, &[400; 3]);
    sleep(ms(3500)).await;
    advance(ms(11_000)).await;
    guard.lost().await;
    assert_eq!(guard.extension_faults(), None);
}

#[tokio::test(start_paused = true)]
async fn masters_that_fail_in_turns_are_all_named() {
    let masters = masters::<2>();
    let guard = redlock(&masters).lock(KEY).auto_extend().await.unwrap();
    masters[0].reject(true);
    sleep(ms(6000)).await;
    masters[0].reject(false);
    masters[1].reject(true);
    guard.lost().await;
    let faults = guard.extension_faults().unwrap().to_string();
    assert!(faults.ends_with("[m1, m2]"), "{faults}");
}

#[tokio::test]
async fn the_faults_of_real_servers_are_named() {
    let log = Log::of_process();
    let mut fleet = Fleet::start(5).await;
    let redlock = fleet.client().await;
    let guard = fleet.hold(redlock.lock("five faults").auto_extend()).await;
    std::fs::create_dir(fleet[0].dir().join("dump.rdb")).unwrap();
    fleet[0].run("CONFIG SET save 3600_1").await;
    fleet[0].run("BGSAVE").await;
    fleet[1].run("CONFIG SET min-replicas-to-write 1").await;
    fleet[2]
        .run("ACL SETUSER default -@scripting -@write")
        .await;
    fleet[3].stop();
    fleet[4].kill();
    finished(guard.lost()).await;

    let lines = || log.lines_with("five faults");
    eventually("the loss is logged", async || !lines().is_empty()).await;
    let line = lines().concat();
    let mut rest = &*line;
    let causes = [
        "MISCONF",
        "NOREPLICAS",
        "NOPERM",
        "no answer",
        "connection was refused",
    ];
    for (server, cause) in fleet.iter().zip(causes) {
        let address = format!("[{}]", server.addr());
        let (fault, after) = rest.split_once(&address).expect(&line);
        assert!(fault.contains(cause), "{cause}: {line}");
        rest = after;
    }
}

#[tokio::test(start_paused = true)]
async fn a_guard_that_may_expire_is_lost_only_if_its_holder_relied_on_it() {
    // The library monitors only the longer TTL.
    for ttl in [ms(2_000), ms(30_000)] {
        for (afterwards, losses) in [("drop", 0), ("release", 1), ("extend", 1), ("outage", 1)] {
            let (log, _logging) = Log::of_thread();
            let masters = masters::<1>();
            let request = redlock(&masters).lock(KEY).ttl(ttl);
            let guard = request.max_hold(std::time::Duration::MAX).await.unwrap();
            if afterwards == "outage" {
                masters[0].kill();
                guard.extend(ttl).await.unwrap_err();
            }
            sleep(2 * ttl).await;
            assert!(!guard.is_valid());
            match afterwards {
                "release" => drop(guard.release().await.unwrap_err()),
                "extend" => drop(guard.extend(ttl).await.unwrap_err()),
                _ => drop(guard),
            }
            sleep(ms(1_000)).await;
            let lines = log.lines_with("a lock was lost");
            assert_eq!(lines.len(), losses, "{ttl:?}, {afterwards}: {lines:?}");
        }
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
    let (masters, redlock) = masters_and_client::<3>();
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
    let unwatched = redlock.lock("unwatched").ttl(ms(10_000)).await.unwrap();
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

#[tokio::test(start_paused = true)]
async fn locks_that_are_lost_together_are_counted_and_each_has_a_debug_line() {
    for count in [1, 2, 64] {
        let (log, _logging) = Log::of_thread_at(LevelFilter::DEBUG);
        let (masters, redlock) = masters_and_client::<3>();
        let mut guards = Vec::new();
        for number in 0..count {
            guards.push(
                redlock
                    .lock(format!("r{number}"))
                    .auto_extend()
                    .await
                    .unwrap(),
            );
        }
        masters.iter().for_each(MemoryMaster::kill);
        sleep(ms(21_000)).await;
        let each = log.lines_with("redquorum::incident: a lock was lost");
        assert_eq!(each.len(), count);
        let warnings = log.lines_with("WARN");
        assert_eq!(warnings.len(), count.min(2), "{warnings:#?}");
        assert_eq!(warnings.concat().matches("\"r").count(), count.min(11));
        let end = format!(
            "{count} locks were lost because no quorum extended them; none in the last 10 s count={count} "
        );
        assert!(count == 1 || warnings[1].contains(&end), "{warnings:#?}");
    }
}
