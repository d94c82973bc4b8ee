//! Masters that are there and don't answer: stopped processes.

use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::join_all;
use redquorum::{ExtendError, Fault, LockError, Vote, Wait};
use tokio::time::timeout;

use crate::support::fleet::Fleet;
use crate::support::kind::Kind;
use crate::support::server::Server;
use crate::support::wait::{LIMIT, LONG_TTL, eventually, finished};
use crate::support::{client, inspect};
use crate::waiting::call;

/// How long a round waits for a master that it needs, with the default TTL.
const TIMEOUT: Duration = Duration::from_secs(1);

#[tokio::test]
async fn with_three_hung_a_try_times_out_and_leaves_nothing() {
    let mut fleet = Fleet::start(5).await;
    let redlock = client::connect(fleet.builder().ttl(LONG_TTL)).await;
    fleet.iter_mut().skip(2).for_each(Server::stop);

    let started = Instant::now();
    let refused = redlock.lock("a").try_once().await.unwrap_err();
    let took = started.elapsed();
    assert!(took >= TIMEOUT, "{took:?}");
    let LockError::NoQuorum { report, .. } = &refused else {
        panic!("{refused}");
    };
    for (master, report) in report.masters().iter().enumerate() {
        let timed_out = matches!(report.fault, Some(Fault::TimedOut { .. }));
        assert_eq!(timed_out, master >= 2, "{refused}");
        assert_eq!(*report.address, fleet[master].addr().to_string());
    }
    inspect::assert_free(&fleet.urls()[..2], "a").await;

    let started = Instant::now();
    let refused = redlock.lock("a").try_once().await.unwrap_err();
    // They are known to be silent, but there is no verdict without them.
    let took = started.elapsed();
    assert!(took >= TIMEOUT, "{took:?}");
    assert_matches!(refused, LockError::NoQuorum { .. });

    fleet.iter_mut().skip(2).for_each(Server::cont);
    fleet.assert_no_keys().await;
    client::until_all_vote(&redlock).await;
}

#[tokio::test]
async fn s05_an_extension_survives_a_stall_that_is_shorter_than_the_lease() {
    let mut fleet = Fleet::start(5).await;
    let redlock = client::connect(fleet.builder().ttl(LONG_TTL)).await;
    let lock = fleet.hold(redlock.lock("a")).await;
    fleet.iter_mut().skip(2).for_each(Server::stop);
    let undecided = lock.extend(LONG_TTL).await.unwrap_err();
    assert_matches!(undecided, ExtendError::Unknown { .. });
    assert!(lock.is_valid());
    fleet.iter_mut().skip(2).for_each(Server::cont);
    assert!(lock.extend(2 * LONG_TTL).await.unwrap() > LONG_TTL);
    lock.release().await.unwrap();
    fleet.assert_no_keys().await;
}

#[tokio::test]
async fn a_release_that_a_hung_master_does_not_confirm_goes_on() {
    let mut fleet = Fleet::start(5).await;
    let redlock = client::connect(fleet.builder().ttl(LONG_TTL)).await;
    let lock = fleet.hold(redlock.lock("a")).await;
    fleet[0].stop();
    let released = lock.release().await.unwrap();
    assert!([3, 4].contains(&released.removed), "{released:?}");
    fleet[0].cont();
    fleet.assert_no_keys().await;
}

#[tokio::test]
async fn the_report_tells_who_was_asked_and_who_was_not() {
    let mut fleet = Fleet::start(3).await;
    let redlock = client::connect(fleet.builder().ttl(LONG_TTL)).await;
    let _held = fleet.hold(redlock.lock("taken")).await;
    fleet[0].stop();
    eventually("the hung master is skipped", async || {
        let refused = redlock.lock("taken").try_once().await.unwrap_err();
        let hung = &refused.report().unwrap().masters()[0];
        matches!(hung.fault, Some(Fault::Silent { .. })) && hung.latency.is_none()
    })
    .await;

    // Now the verdict needs it.
    fleet[1].stop();
    let refused = redlock.lock("a").try_once().await.unwrap_err();
    for hung in &refused.report().unwrap().masters()[..2] {
        assert_eq!(hung.vote, Some(Vote::Absent), "{refused}");
        assert!(
            matches!(hung.fault, Some(Fault::TimedOut { .. })),
            "{refused}"
        );
        assert!(hung.latency >= Some(TIMEOUT), "{refused}");
    }
}

/// Each command that is written to a silent connection stays in memory, and needs a release.
#[tokio::test]
async fn requests_do_not_pile_up_on_a_hung_server() {
    const REQUESTS: usize = 900;

    let mut fleet = Fleet::start(1).await;
    let redlock = fleet.client().await;
    fleet[0].stop();
    let first = (0..300).map(|number| redlock.lock(format!("first {number}")).try_once());
    assert!(join_all(first).await.iter().all(Result::is_err));

    // Half of the callers give up in the middle of the round.
    let kinds = [Kind::Plain, Kind::Fenced, Kind::Shared].into_iter();
    let requests = kinds.cycle().zip(0..REQUESTS).map(|(kind, number)| {
        let name = format!("later {}", number % 64);
        let patience = [TIMEOUT / 10, LIMIT][number % 2];
        timeout(patience, kind.call(&redlock, &name).acquire(Wait::No))
    });
    for result in join_all(requests).await {
        assert!(!matches!(result, Ok(Ok(_))));
    }

    // These may wait, and a job also reads its marker. A request that follows one which has given up
    // takes the lock for contended, and would wake other processes when it gives up too.
    let kinds = Vec::from_iter(Kind::all_but(&[Kind::Blocking, Kind::Election]));
    let requests = kinds.iter().cycle().zip(0..REQUESTS).map(|(kind, number)| {
        let name = format!("last {number}");
        let call = kind.call(&redlock, &name);
        async move {
            for _ in 0..2 {
                call.clone().acquire(TIMEOUT / 3).await.unwrap_err();
            }
        }
    });
    join_all(requests).await;

    let mut waiting = redlock.lock("waiting").into_future();
    assert!((&mut waiting).now_or_never().is_none());
    fleet[0].cont();
    finished(waiting).await.unwrap().release().await.unwrap();
    redlock.drain(LIMIT).await.unwrap();
    // Each of the first requests has one SET, and a release that is sent twice.
    for (command, most) in [("set", 350), ("get", 700)] {
        let calls = fleet[0].commandstats(command).await;
        assert!(calls < most, "the server got {calls} of {command}");
    }
    fleet.assert_no_keys().await;
}

/// The hung master may be the one that would have the queue, and would break a tie.
#[tokio::test]
async fn a_hung_minority_does_not_refuse_a_new_client() {
    let mut fleet = Fleet::start(3).await;
    let holder = fleet.client().await;
    // Only the first permit is free, so it has to be searched for.
    let mut permits = Vec::new();
    for number in 1..8 {
        let permit = holder.lock(format!("{{OneOf}}:permit:{number}"));
        permits.push(fleet.hold(permit.ttl(LONG_TTL)).await);
    }
    fleet[0].stop();
    // Markers and tickets wait for slow masters, and a minimum hold can't be repeated.
    for kind in Kind::all_but(&[Kind::Resume, Kind::MinHold]).filter(|kind| !kind.is_once()) {
        let builder = fleet.builder().ttl(LONG_TTL).master_timeout(2 * LIMIT);
        let call = call(kind, &client::cold(builder.connect_timeout(2 * LIMIT))).size(8);
        for _ in 0..3 {
            let held = finished(call.clone().acquire(Wait::No)).await;
            assert!(held.is_ok(), "{kind:?}: {held:?}");
            drop(held);
            inspect::assert_free(&fleet.urls()[1..], kind.key(&call.name)).await;
        }
    }
}
