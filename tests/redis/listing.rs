//! `list`, `find` and `unlock`.

use std::sync::Mutex;

use redis::cmd;
use redquorum::overview::{Markers, Overview, Progress};
use redquorum::{Builder, HoldError, HolderState, LockKind, LossReason, Outcome, Redlock};

use crate::foreign::builder;
use crate::support::client::{self, connect};
use crate::support::fleet::Fleet;
use crate::support::inspect::{self, ask};
use crate::support::process::{self, Process};
use crate::support::sentinels::{GROUP, Group};
use crate::support::shards::Shards;
use crate::support::wait::{LIMIT, LONG_TTL, eventually, finished};
use crate::support::{self};

const UUID: &str = "0f8fad5bd9cb469fa16570867728950e";

async fn every_kind_is_listed_and_unlocked(builder: Builder, fault: impl FnOnce()) {
    let builder = builder.key_prefix("l[*]\\:").ttl(LONG_TTL).wait(LONG_TTL);
    let worker = client::connect(builder.clone().owner("worker-1")).await;
    let operator = client::connect(builder.owner("operator")).await;
    fault();
    // A holder whose lock is extended could put its key back during `unlock`.
    let expiring = |name: &[u8]| worker.lock(name).ttl(LONG_TTL);
    let exclusive = expiring(b"a").fenced().await.unwrap();
    let mut others = Vec::new();
    for _ in 0..2 {
        others.push(expiring(b"b\xff").shared().await.unwrap());
        others.push(expiring(b"gpu").one_of(2).await.unwrap().into());
    }
    let kept = worker.lock("kept").min_hold(LONG_TTL).await.unwrap();
    kept.release().await.unwrap();
    let waiter = tokio::spawn(operator.lock("a").into_future());
    let permit_waiter = tokio::spawn(operator.lock("gpu").one_of(2).into_future());
    for name in ["a", "gpu"] {
        let waits = async || operator.find(name).await.unwrap()[0].waiters == 1;
        eventually("the waiter is counted", waits).await;
    }

    let lister = operator.clone();
    let locks = tokio::spawn(async move { lister.list("").await })
        .await
        .unwrap()
        .unwrap();
    let shown = locks.iter().map(|lock| {
        (
            &lock.resource[..],
            lock.kind,
            lock.holders.len(),
            lock.holders[0].state,
        )
    });
    let expected = [
        (&b"a"[..], LockKind::Exclusive, 1, HolderState::Held),
        (b"b\xff", LockKind::Shared, 2, HolderState::Held),
        (b"gpu", LockKind::Permits, 2, HolderState::Held),
        (b"kept", LockKind::Exclusive, 1, HolderState::MinHold),
    ];
    assert_eq!(Vec::from_iter(shown), expected);
    for holder in locks.iter().flat_map(|lock| &lock.holders) {
        assert_eq!(holder.owner.as_deref(), Some("worker-1"));
        assert!(holder.remaining.abs_diff(LONG_TTL) < LIMIT);
    }
    assert_eq!(locks[0].holders[0].token, exclusive.token());
    assert_eq!(
        operator.list("gp").await.unwrap()[0].holders[1].permit,
        Some(1)
    );

    for lock in &locks {
        assert_eq!(operator.unlock(lock).await.unwrap(), lock.holders.len());
    }
    let next = finished(waiter).await.unwrap().unwrap();
    let permit = finished(permit_waiter).await.unwrap().unwrap();
    let loss = finished(exclusive.lost()).await;
    assert_matches!(loss, LossReason::Gone { .. });
    // An outdated listing does not remove the next holder.
    assert_eq!(operator.unlock(&locks[0]).await.unwrap(), 0);
    assert_eq!(operator.find("a").await.unwrap()[0].waiters, 0);
    next.release().await.unwrap();
    permit.release().await.unwrap();
    assert_eq!(operator.list("").await.unwrap(), []);
    markers_are_counted_by_job(&worker).await;
}

async fn markers_are_counted_by_job(redlock: &Redlock) {
    let mut runs = vec![redlock.lock("a:once:b").once_every(LONG_TTL)];
    for (job, count) in [("a", 1), ("a:once:b", 1), ("x{tag}", 64)] {
        runs.extend((0..count).map(|run| redlock.lock(job).once(format!("{run}:%"), LONG_TTL)));
    }
    for once in runs {
        let outcome = once.run(async |_| Ok::<_, HoldError>(())).await;
        assert_eq!(outcome.unwrap(), Outcome::Ran(()));
    }
    for markers in [Markers::Counted, Markers::CountedByName] {
        let all = redlock.overview("", markers, |_| {}).await.unwrap();
        assert_eq!(counts(&all), [("a", 1), ("a:once:b", 2), ("x{tag}", 64)]);
        assert_eq!(all.locks, []);
        let some = redlock.overview("a:", markers, |_| {}).await.unwrap();
        assert_eq!(counts(&some), [("a:once:b", 2)]);
    }
    assert_eq!(redlock.list("").await.unwrap().len(), 67);
}

fn counts(overview: &Overview) -> Vec<(&str, usize)> {
    let jobs = overview.jobs.iter();
    jobs.map(|job| (str::from_utf8(&job.job).unwrap(), job.count))
        .collect()
}

#[tokio::test]
async fn only_a_marker_that_some_master_has_committed_is_counted() {
    let fleet = Fleet::start(5).await;
    let pending = &*format!("0123456789ab{UUID}");
    let committed = &*format!("{pending}-kept");
    for (run, masters, value) in [
        ("everywhere", 0..5, committed),
        ("last-copy", 4..5, committed),
        ("mixed", 0..4, pending),
        ("mixed", 4..5, committed),
        ("half-written", 0..3, pending),
        ("data", 0..5, "private"),
    ] {
        for master in masters {
            let set = format!("SETEX {{job}}:once:{run}:run 3600 {value}");
            fleet[master].run(&set).await;
        }
    }
    let redlock = fleet.client().await;
    let lookalike = redlock.lock("{job}:once:1:2").ttl(LONG_TTL).shared();
    let _held = lookalike.await.unwrap();

    let overview = redlock
        .overview("", Markers::Counted, |_| {})
        .await
        .unwrap();
    assert_eq!(counts(&overview), [("job", 3)]);
    let names = overview.locks.iter().map(|lock| &lock.resource[..]);
    let expected = ["{job}:once:1:2", "{job}:once:half-written:run"];
    assert_eq!(Vec::from_iter(names), expected.map(str::as_bytes));
    assert_eq!(redlock.list("").await.unwrap().len(), 5);
}

#[tokio::test]
async fn counting_reads_a_marker_at_most_once_and_reports_progress() {
    let fleet = Fleet::start(1).await;
    let fill = "for n = 1, 2000 do redis.call('SETEX', '{j}:once:1:' .. n, 900, ARGV[1]) end";
    let value = format!("0123456789ab{UUID}-kept");
    let () = ask(&fleet[0].url(), cmd("EVAL").arg(fill).arg(0).arg(value)).await;
    let redlock = fleet.client().await;
    for (markers, reads) in [(Markers::CountedByName, 0), (Markers::Counted, 2000)] {
        fleet[0].run("CONFIG RESETSTAT").await;
        let steps = Mutex::new(Vec::new());
        let overview = redlock.overview("", markers, |step| steps.lock().unwrap().push(step));
        assert_eq!(counts(&overview.await.unwrap()), [("j", 2000)]);
        assert_eq!(fleet[0].commandstats("strlen").await, reads);
        let expected = [512, 1024, 1536].map(|keys| Progress::Scanning { keys });
        assert_eq!(steps.into_inner().unwrap(), expected);
    }
}

#[tokio::test]
async fn on_masters_of_which_one_is_down() {
    let mut fleet = Fleet::start(3).await;
    every_kind_is_listed_and_unlocked(fleet.builder(), || fleet[0].kill()).await;
}

#[tokio::test]
async fn behind_sentinel() {
    let group = Group::start().await;
    let builder = support::builder().sentinel(format!("redis://{GROUP}"), group.sentinel_urls());
    every_kind_is_listed_and_unlocked(builder, || ()).await;
}

#[tokio::test]
async fn on_a_cluster() {
    let shards = Shards::start(3, 0).await;
    every_kind_is_listed_and_unlocked(support::builder().cluster(shards.urls(), 3), || ()).await;
}

#[tokio::test]
async fn the_keys_of_an_application_are_not_shown() {
    let fleet = Fleet::start(1).await;
    let fill = "
        redis.call('MSET', 'text', 'x', 'session', ARGV[1], 'user', 'user:' .. ARGV[1], 'sha1', ARGV[1] .. '01234567')
        redis.call('SET', 'binary', '\\255' .. ARGV[1])
        redis.call('ZADD', 'ranking', 1, 'x')
        redis.call('ZADD', 'sessions', 2 ^ 50, ARGV[1], 'inf', 'y')
        redis.call('HSET', 'hash', 'x', ARGV[1])
        redis.call('LPUSH', 'list', ARGV[1])
        for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('EXPIRE', key, 600) end
        redis.call('SET', 'permanent', '0123456789ab' .. ARGV[1])";
    let () = ask(&fleet[0].url(), cmd("EVAL").arg(fill).arg(0).arg(UUID)).await;
    let redlock = fleet.client().await;
    assert_eq!(redlock.list("").await.unwrap(), []);
    for key in fleet[0].keys().await {
        assert_eq!(redlock.find(key).await.unwrap(), []);
    }
}

#[tokio::test]
async fn a_lock_of_the_first_release_is_shown_and_a_leftover_on_a_minority_is_not() {
    let fleet = Fleet::start(3).await;
    let token = format!("0123456789ab{UUID}");
    for (master, key, value) in [(0, "old", UUID), (1, "old", UUID), (2, "leftover", &token)] {
        fleet[master]
            .run(&format!("SETEX {key} 3600 {value}"))
            .await;
    }
    let redlock = fleet.client().await;
    let [lock] = &redlock.list("").await.unwrap().try_into().unwrap();
    assert_eq!(redlock.unlock(lock).await.unwrap(), 1);
    fleet.assert_free("old").await;
}

/// Answers with the number of locks, and with its peak memory where the system tells it.
#[tokio::test]
#[ignore = "a child process of other tests"]
async fn lister() {
    let Some(urls) = process::argument::<Vec<String>>() else {
        return;
    };
    let redlock = client::connect(support::builder().masters(urls)).await;
    process::answer(&redlock.list("").await.unwrap().len());
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    process::answer(
        &status
            .lines()
            .find(|line| line.starts_with("VmHWM"))
            .unwrap_or_default(),
    );
}

/// Without a key prefix, and all other keys expire, so that each of them has to be read.
async fn list_among(locks: usize, others: usize) {
    let fleet = Fleet::start(3).await;
    let fill =
        "for n = ARGV[1], ARGV[1] + 999 do redis.call('SETEX', ARGV[2] .. n, 900, ARGV[3]) end";
    let token = format!("host:0123456789ab{UUID}");
    for url in fleet.urls() {
        for (count, name, value) in [(locks, "lock:", &*token), (others, "cache:", "data")] {
            for first in (0..count).step_by(1_000) {
                let () = ask(
                    &url,
                    cmd("EVAL").arg(fill).arg(0).arg(first).arg(name).arg(value),
                )
                .await;
            }
        }
    }
    let mut lister = Process::test("listing::lister", &fleet.urls());
    assert_eq!(lister.answer::<usize>().await, locks);
    println!(
        "{locks} locks among {others} keys: {}",
        lister.answer::<String>().await
    );
    assert_eq!(fleet[0].commandstats("keys").await, 0);
}

#[tokio::test]
async fn a_listing_of_many_pages_is_complete() {
    list_among(2_000, 5_000).await;
}

#[tokio::test]
#[ignore = "long: make test-long"]
async fn long_ten_thousand_locks_among_a_million_keys() {
    list_among(10_000, 1_000_000).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn two_leftovers_that_block_a_lock_are_listed_and_removable() {
    let fleet = Fleet::start(3).await;
    let tokens =
        [0, 1].map(|number| format!("0123456789ab0f8fad5bd9cb469fa16570867728950{number}"));
    for (server, token) in fleet.iter().zip(&tokens) {
        server.run(&format!("SETEX lock:a 600 {token}")).await;
    }
    let redlock = connect(builder(&fleet.urls())).await;
    redlock.lock("a").try_once().await.unwrap_err();
    redlock.settled().await;
    inspect::assert_free(&fleet.urls()[2..], "lock:a").await;

    let listed = redlock.list("").await.unwrap();
    let found = redlock.find("a").await.unwrap();
    for locks in [&listed, &found] {
        assert_eq!(locks.len(), 1, "{locks:?}");
        let holders = locks[0].holders.iter();
        let mut shown =
            Vec::from_iter(holders.map(|holder| format!("{} {}", holder.token, holder.state)));
        shown.sort();
        assert_eq!(
            shown,
            tokens.each_ref().map(|token| format!("{token} leftover"))
        );
    }
    assert_eq!(redlock.unlock(&found[0]).await.unwrap(), 2);
    fleet.assert_free("lock:a").await;
    drop(redlock.lock("a").try_once().await.unwrap());
}
