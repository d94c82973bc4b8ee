//! The log grows with incidents, and not with requests, also in a 15 s outage of real servers.
//! A single master gets one line when it loses its vote, and one when it votes again.

use std::time::Duration;

use futures::future::join_all;
use redquorum::{MemoryMaster, Redlock, Wait};
use tokio::time::{interval, sleep, timeout};

use crate::collector::Log;
use crate::helpers::*;
use crate::support::fleet::Fleet;
use crate::support::kind::Kind;
use crate::support::server::Server;
use crate::support::wait::{LIMIT, eventually};
use crate::support::{self, client, process};

#[track_caller]
pub(super) fn assert_lines(log: &Log, parts: &[&str]) {
    let lines = log.lines();
    assert_eq!(lines.len(), parts.len(), "{lines:#?}");
    for (line, part) in lines.iter().zip(parts) {
        assert!(line.contains(part), "{part}: {lines:#?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_has_a_start_and_an_end_for_any_requests() {
    for kind in Kind::all_but(&[Kind::Blocking]) {
        for (requests, wait) in [(1, Wait::No), (2, Wait::Forever), (64, ms(900).into())] {
            let (log, _logging) = Log::of_thread();
            let (masters, redlock) = masters_and_client::<3>();
            let mut calls = Vec::new();
            for number in 0..requests {
                calls.push(kind.prepare(&redlock, &format!("r{number}")).await);
            }
            masters.iter().for_each(|master| master.reject(true));
            let waiting = join_all(calls.into_iter().map(|call| call.acquire(wait)));
            let _ = timeout(ms(15_000), waiting).await;
            heal(&masters).await;
            drop(redlock.lock(KEY).await.unwrap());
            sleep(ms(11_000)).await;
            println!("{requests} of {kind:?}");
            assert_lines(&log, &["quorum of masters", "a quorum is back"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_counted_each_minute_and_ends_only_with_a_quorum() {
    let (log, _logging) = Log::of_thread();
    let (masters, redlock) = masters_and_client::<1>();
    masters[0].reject(true);
    for _ in 0..6 {
        redlock.lock(KEY).try_once().await.unwrap_err();
        sleep(ms(25_000)).await;
    }
    let mut lines = vec![
        "no quorum",
        "so far, 3 attempts found no quorum count=3",
        "so far, 5 attempts",
    ];
    assert_lines(&log, &lines);
    sleep(ms(3_600_000)).await;
    lines.push("so far, 6 attempts");
    assert_lines(&log, &lines);

    heal(&masters).await;
    drop(redlock.lock(KEY).await.unwrap());
    sleep(ms(1)).await;
    masters[0].reject(true);
    redlock.lock(KEY).try_once().await.unwrap_err();
    lines.extend(["a quorum is back; 6 attempts found no quorum", "no quorum"]);
    assert_lines(&log, &lines);
}

#[tokio::test(start_paused = true)]
async fn the_end_of_an_outage_says_when_a_quorum_was_found() {
    let (log, _logging) = Log::of_thread();
    let (masters, redlock) = masters_and_client::<1>();
    masters[0].reject(true);
    redlock.lock(KEY).try_once().await.unwrap_err();
    sleep(ms(15_000)).await;
    masters[0].reject(false);
    drop(redlock.lock(KEY).await.unwrap());
    sleep(ms(11_000)).await;
    assert_lines(
        &log,
        &["no quorum", "a quorum is back count=1 found_after=15 s"],
    );
    assert!(!log.lines()[1].contains("first_to_last"));
}

#[tokio::test(start_paused = true)]
async fn a_quorum_that_comes_and_goes_is_one_incident() {
    let (log, _logging) = Log::of_thread();
    let (masters, redlock) = masters_and_client::<1>();
    for _ in 0..64 {
        masters[0].reject(true);
        redlock.lock(KEY).try_once().await.unwrap_err();
        heal(&masters).await;
        redlock.lock(KEY).hold(async |_| ()).await.unwrap();
    }
    sleep(ms(11_000)).await;
    assert_lines(&log, &["no quorum", "a quorum is back; 64 attempts"]);
}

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

/// The fault, the number of masters, and the requests a second.
const CASES: [(&str, usize, u32); 5] = [
    ("kill", 5, 50),
    ("kill", 1, 500),
    ("stop", 5, 50),
    ("stop", 1, 500),
    ("refuse", 3, 50),
];

/// Each case runs this test again in a process of its own, so that no line can be missed.
#[tokio::test(flavor = "multi_thread")]
async fn an_outage_logs_at_most_20_lines() {
    if let Some((fault, masters, rate)) = process::argument::<(String, usize, u32)>() {
        return run(&fault, masters, rate).await;
    }
    let mut children = CASES.map(|case| process::this_test(&case));
    join_all(children.iter_mut().map(process::assert_passes)).await;
}

async fn run(fault: &str, masters: usize, rate: u32) {
    println!("{fault}: {masters} masters, {rate} requests a second");
    let log = Log::of_process();
    let mut fleet = Fleet::start(masters).await;
    let redlock = client::cold(Redlock::builder().masters(fleet.urls()));
    client::until_all_vote(&redlock).await;
    let count = |words| log.lines_with(words).len();
    let all_vote = || count("has no vote") + count("has just started") == count("votes again");
    eventually("the start is logged", async || all_vote()).await;
    let mut held = Vec::new();
    for number in 0..64 {
        held.push(
            redlock
                .lock(format!("held:{number}"))
                .auto_extend()
                .await
                .unwrap(),
        );
    }
    let before = log.lines().len();

    tokio::spawn(serve(redlock, rate));
    for server in fleet.iter_mut() {
        match fault {
            "kill" => server.kill(),
            "stop" => server.stop(),
            _ => server.run("CONFIG SET min-replicas-to-write 1").await,
        }
    }
    sleep(Duration::from_secs(15)).await;
    for server in fleet.iter_mut() {
        match fault {
            "kill" => server.restart().await,
            "stop" => server.cont(),
            _ => server.run("CONFIG SET min-replicas-to-write 0").await,
        }
    }
    let has_ended =
        || count("a quorum is back") > 0 && count("no quorum extended them; none in") > 0;
    eventually("the end is logged", async || has_ended() && all_vote()).await;

    let lines = &log.lines()[before..];
    println!("{}\n{} lines", lines.join("\n"), lines.len());
    assert!(lines.len() <= 20);
    assert_eq!(count("quorum of masters"), 1);
}

async fn serve(redlock: Redlock, rate: u32) {
    let mut ticks = interval(Duration::from_secs(1) / rate);
    for number in 0..u64::MAX {
        ticks.tick().await;
        let request = redlock.lock(format!("order:{number}"));
        // A short wait keeps the retries of a debug build from taking all cores.
        tokio::spawn(request.wait(Duration::from_millis(500)).hold(async |_| ()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn each_loss_and_return_of_a_vote_is_one_line_for_all_connections() {
    let log = Log::of_process();
    let mut server = Server::start().await;
    let address = server.addr();
    let user = "ACL SETUSER app on >S3CRET ~* allchannels +@all";
    server.run(user).await;
    let builder = support::builder().masters([format!("redis://app:S3CRET@{address}")]);
    let redlock = client::connect(builder.connect_timeout(LIMIT)).await;
    let until_logged = async |lost: usize, back: usize| {
        let lines = || {
            (
                log.count(address, "the master has no vote"),
                log.count(address, "votes again"),
            )
        };
        eventually("health and log agree", async || {
            redlock.masters().await.has_quorum() == (lost == back) && lines() >= (lost, back)
        })
        .await;
        assert_eq!(lines(), (lost, back));
    };
    until_logged(0, 0).await;
    server.kill();
    until_logged(1, 0).await;
    server.restart().await;
    server.run(user).await;
    until_logged(1, 1).await;
    server.run("ACL DELUSER app").await;
    until_logged(2, 1).await;
    server.run(user).await;
    until_logged(2, 2).await;
    server.run("CONFIG SET maxmemory 1").await;
    until_logged(3, 2).await;
    server.run("CONFIG SET maxmemory 0").await;
    until_logged(3, 3).await;
    assert_eq!(log.lines_with("S3CRET"), [""; 0]);
}
