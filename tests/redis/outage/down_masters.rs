//! Masters that are gone: killed processes, refused connections.

use std::time::Duration;

use redquorum::{Fault, LockError, Wait};
use tokio::time::timeout;

use crate::support::fleet::Fleet;
use crate::support::wait::{LONG_TTL, eventually, finished};
use crate::support::{client, inspect};

#[tokio::test]
async fn with_two_of_five_killed_every_acquisition_succeeds() {
    let mut fleet = Fleet::start(5).await;
    let redlock = client::connect(fleet.builder().ttl(LONG_TTL)).await;
    for killed in [[0, 1], [3, 4], [1, 3]] {
        for master in killed {
            fleet[master].kill();
        }
        for attempt in 0..5 {
            let resource = format!("a:{attempt}");
            let lock = redlock.lock(resource).try_once().await.unwrap();
            assert_eq!(lock.granted(), 3);
            assert_eq!(lock.release().await.unwrap().removed, 3);
        }
        for master in killed {
            fleet[master].restart().await;
        }
        client::until_all_vote(&redlock).await;
    }
}

#[tokio::test]
async fn with_three_refusing_connections_a_try_names_them() {
    let mut fleet = Fleet::start(5).await;
    let redlock = client::connect(fleet.builder().ttl(LONG_TTL)).await;
    for master in 0..3 {
        fleet[master].kill();
    }
    let refused = redlock.lock("a").try_once().await.unwrap_err();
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
    eventually("the refusals are reported", async || {
        let refused = redlock.lock("a").try_once().await.unwrap_err();
        let report = refused.report().unwrap().masters();
        report[..3].iter().all(|master| match &master.fault {
            Some(Fault::Unreachable { cause }) => cause.contains("refused"),
            _ => false,
        })
    })
    .await;
    inspect::assert_free(&fleet.urls()[3..], "a").await;
}

#[tokio::test]
async fn a_request_that_waits_has_the_lock_when_a_quorum_is_back() {
    let mut fleet = Fleet::start(3).await;
    fleet[0].kill();
    fleet[1].kill();
    let redlock = fleet.cold_client();
    let mut waiting = redlock.lock("a").wait(Wait::Forever).into_future();
    timeout(Duration::from_millis(500), &mut waiting)
        .await
        .unwrap_err();
    fleet[0].restart().await;
    assert_eq!(finished(waiting).await.unwrap().granted(), 2);
}

#[tokio::test]
async fn a_master_that_takes_no_more_clients_is_unreachable_and_says_why() {
    let fleet = Fleet::start(1).await;
    let mut other = fleet[0].connection().await;
    let _: () = redis::cmd("CONFIG")
        .arg(&["SET", "maxclients", "1"])
        .query_async(&mut other)
        .await
        .unwrap();
    let redlock = fleet.cold_client();
    let fault = async || {
        let refused = redlock.lock("a").try_once().await.unwrap_err();
        refused.report().unwrap().first_fault().cloned().unwrap()
    };
    // The first request may give up before the connection is refused.
    let refused = async || matches!(fault().await, Fault::Unreachable { .. });
    eventually("the connection is refused", refused).await;
    for _ in 0..20 {
        let fault = fault().await;
        let Fault::Unreachable { cause } = &fault else {
            panic!("{fault:?}");
        };
        assert!(cause.contains("max number of clients"), "{fault:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
