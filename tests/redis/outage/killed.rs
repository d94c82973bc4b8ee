//! Masters that are gone: killed processes, refused connections.

use crate::support;

use std::time::{Duration, Instant};

use redquorum::{Fault, LockError, Redlock, Wait};
use support::fleet::Fleet;
use support::machine::Watch;

const SECOND: Duration = Duration::from_secs(1);

/// How soon it is known that masters refuse. Those that the verdict needs are dialed once more, within 100 ms.
const AT_ONCE: Duration = Duration::from_millis(110);

fn redlock(fleet: &Fleet) -> Redlock {
    support::builder().masters(fleet.urls()).build().unwrap()
}

/// How many masters remove a lock: as many as take part.
async fn taking_part(redlock: &Redlock) -> usize {
    let Ok(lock) = redlock.lock("taking-part").try_once().await else {
        return 0;
    };
    lock.release().await.map_or(0, |released| released.removed)
}

#[tokio::test]
async fn with_two_of_five_killed_every_acquisition_succeeds() {
    let _peace = crate::support::machine::quiet().await;
    let mut fleet = Fleet::start(5).await;
    let redlock = redlock(&fleet);
    assert!(support::wait::until(SECOND, async || taking_part(&redlock).await == 5).await);
    for killed in [[0, 1], [3, 4], [1, 3]] {
        for master in killed {
            fleet[master].kill();
        }
        for attempt in 0..100 {
            let resource = format!("a:{attempt}");
            let lock = redlock.lock(resource).try_once().await.unwrap();
            assert_eq!(lock.granted(), 3);
            assert_eq!(lock.release().await.unwrap().removed, 3);
        }
        for master in killed {
            fleet[master].restart().await;
        }
        let all = support::wait::until(SECOND, async || taking_part(&redlock).await == 5);
        assert!(all.await, "restarted masters take part within a second");
    }
}

#[tokio::test]
async fn with_three_refusing_connections_a_try_names_them_at_once() {
    let mut fleet = Fleet::start(5).await;
    let redlock = redlock(&fleet);
    assert!(support::wait::until(SECOND, async || taking_part(&redlock).await == 5).await);
    let peace = crate::support::machine::alone().await;
    for master in 0..3 {
        fleet[master].kill();
    }
    // Once the connections have broken, and as long as nobody has asked since.
    let machine = Watch::begin();
    let started = Instant::now();
    let refused = redlock.lock("a").try_once().await.unwrap_err();
    let took = started.elapsed();
    drop(peace);
    machine.assert_within(AT_ONCE, took);
    let LockError::NoQuorum {
        needed: 3, report, ..
    } = &refused
    else {
        panic!("{refused}");
    };
    for (master, report) in report.masters().iter().enumerate() {
        assert_eq!(report.fault.is_some(), master < 3, "{refused}");
        assert_eq!(refused.to_string().contains(&*report.address), master < 3);
    }
    assert!(
        support::wait::until(SECOND, async || {
            let refused = redlock.lock("a").try_once().await.unwrap_err();
            let report = refused.report().unwrap().masters();
            report[..3].iter().all(|master| match &master.fault {
                Some(Fault::Unreachable { cause }) => cause.contains("refused"),
                _ => false,
            })
        })
        .await
    );
    // The last try's releases may be under way still.
    let are_free = async || fleet[3].keys().await.is_empty() && fleet[4].keys().await.is_empty();
    assert!(support::wait::until(SECOND, are_free).await);
}

#[tokio::test]
async fn with_three_refusing_from_the_start_the_first_try_says_so_at_once() {
    let mut fleet = Fleet::start(5).await;
    for master in 0..3 {
        fleet[master].kill();
    }
    let _peace = crate::support::machine::alone().await;
    let machine = Watch::begin();
    let mut took = Vec::new();
    for _ in 0..5 {
        let redlock = redlock(&fleet);
        let started = Instant::now();
        let refused = redlock.lock("a").try_once().await.unwrap_err();
        took.push(started.elapsed());
        assert!(matches!(refused, LockError::NoQuorum { .. }), "{refused}");
    }
    took.sort();
    machine.assert_within(AT_ONCE, took[2]);
}

#[tokio::test]
async fn building_needs_no_runtime_and_the_first_lock_decides() {
    let mut fleet = Fleet::start(5).await;
    fleet[0].kill();
    fleet[1].kill();
    let redlock = std::thread::scope(|scope| {
        let build = || redlock(&fleet);
        scope.spawn(build).join().expect("no runtime is needed")
    });
    let lock = redlock.lock("a").try_once().await.unwrap();
    assert_eq!(lock.release().await.unwrap().removed, 3);

    for master in 2..5 {
        fleet[master].kill();
    }
    let redlock = self::redlock(&fleet);
    let refused = redlock.lock("a").try_once().await.unwrap_err();
    assert!(matches!(refused, LockError::NoQuorum { .. }), "{refused}");
}

#[tokio::test]
async fn a_request_that_waits_has_the_lock_when_a_quorum_is_back() {
    let mut fleet = Fleet::start(3).await;
    fleet[0].kill();
    fleet[1].kill();
    let redlock = redlock(&fleet);
    let waiting = tokio::spawn(redlock.lock("a").wait(Wait::Forever).into_future());
    tokio::time::sleep(SECOND / 2).await;
    assert!(!waiting.is_finished(), "{:?}", waiting.await);
    fleet[0].restart().await;
    let lock = tokio::time::timeout(2 * SECOND, waiting).await.unwrap();
    assert_eq!(lock.unwrap().unwrap().granted(), 2);
}

#[tokio::test]
async fn a_master_that_restarts_while_nobody_asks_has_a_vote_at_the_next_lock() {
    let mut fleet = Fleet::start(3).await;
    let redlock = redlock(&fleet);
    assert!(support::wait::until(SECOND, async || taking_part(&redlock).await == 3).await);
    for turn in 0..3 {
        fleet[turn].kill();
        fleet[turn].restart().await;
        tokio::time::sleep(SECOND).await;
        let lock = redlock.lock("a").try_once().await.unwrap();
        support::wait::eventually("all grant it", SECOND, async || lock.granted() == 3).await;
        lock.release().await.unwrap();
    }
}

#[tokio::test]
async fn a_master_that_takes_no_more_clients_is_unreachable_and_says_why() {
    let server = support::server::Server::start().await;
    let mut other = server.connection().await;
    let _: () = redis::cmd("CONFIG")
        .arg(&["SET", "maxclients", "1"])
        .query_async(&mut other)
        .await
        .unwrap();
    let redlock = support::builder().masters([server.url()]).build().unwrap();
    let fault = async || {
        let refused = redlock.lock("a").try_once().await.unwrap_err();
        refused.report().unwrap().first_fault().cloned().unwrap()
    };
    // The first request may give up before the connection is refused.
    let refused = async || matches!(fault().await, Fault::Unreachable { .. });
    support::wait::eventually("the connection is refused", SECOND, refused).await;
    for _ in 0..20 {
        let fault = fault().await;
        let Fault::Unreachable { cause } = &fault else {
            panic!("{fault:?}");
        };
        assert!(cause.contains("max number of clients"), "{fault:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
