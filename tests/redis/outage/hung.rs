//! Masters that are there and don't answer: stopped processes.

use crate::support;

use std::time::{Duration, Instant};

use redquorum::{Fault, LockError, Redlock, Vote};
use support::fleet::Fleet;
use support::machine::Watch;
use support::wait::eventually;

const SECOND: Duration = Duration::from_secs(1);
/// After this time a round goes on without a master, if it can.
const SHORT_TIMEOUT: Duration = Duration::from_millis(50);
/// How long a round waits for a master that it needs, with the default TTL.
const TIMEOUT: Duration = SECOND;

fn redlock(fleet: &Fleet) -> Redlock {
    support::builder().masters(fleet.urls()).build().unwrap()
}

/// Waits until all connections stand.
async fn warm_up(redlock: &Redlock) {
    eventually("all masters take part", 5 * SECOND, async || {
        let lock = redlock.lock("warm-up").await.unwrap();
        let released = lock.release().await;
        released.is_ok_and(|released| released.removed == released.masters)
    })
    .await;
}

#[tokio::test]
async fn with_three_hung_a_try_times_out_and_leaves_nothing() {
    let mut fleet = Fleet::start(5).await;
    let redlock = redlock(&fleet);
    warm_up(&redlock).await;
    for master in 2..5 {
        fleet[master].stop();
    }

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
    for master in 0..2 {
        let free = support::wait::until(SECOND, async || fleet[master].keys().await.is_empty());
        assert!(free.await);
    }

    let started = Instant::now();
    let refused = redlock.lock("a").try_once().await.unwrap_err();
    // They are known to be silent, but there is no verdict without them.
    let took = started.elapsed();
    assert!(took >= TIMEOUT, "{took:?}");
    assert!(matches!(refused, LockError::NoQuorum { .. }), "{refused}");

    for master in 2..5 {
        fleet[master].cont();
    }
    fleet.assert_no_keys(2 * SECOND).await;
    warm_up(&redlock).await;
}

#[tokio::test]
async fn masters_that_hang_from_the_start_cost_one_timeout_and_no_caller_waits_for_another() {
    let mut fleet = Fleet::start(5).await;
    for master in 2..5 {
        fleet[master].stop();
    }
    let _peace = crate::support::machine::alone().await;
    let machine = Watch::begin();
    let redlock = redlock(&fleet);
    let started = Instant::now();
    let callers = (0..16).map(|caller| redlock.lock(format!("{caller}")).try_once());
    for refused in futures::future::join_all(callers).await {
        assert!(matches!(refused, Err(LockError::NoQuorum { .. })));
    }
    machine.assert_within(TIMEOUT + SHORT_TIMEOUT, started.elapsed());
    for master in 2..5 {
        fleet[master].cont();
    }
    fleet.assert_no_keys(2 * SECOND).await;
    warm_up(&redlock).await;
}

#[tokio::test]
async fn s05_an_extension_survives_a_stall_that_is_shorter_than_the_lease() {
    let _peace = crate::support::machine::quiet().await;
    let mut fleet = Fleet::start(5).await;
    let redlock = redlock(&fleet);
    warm_up(&redlock).await;
    let lock = redlock.lock("a").ttl(2 * SECOND).await.unwrap();
    for master in 2..5 {
        fleet[master].stop();
    }
    let undecided = lock.extend(2 * SECOND).await.unwrap_err();
    assert!(
        matches!(undecided, redquorum::ExtendError::Unknown { .. }),
        "{undecided}"
    );
    assert!(lock.is_valid());
    for master in 2..5 {
        fleet[master].cont();
    }
    let extended = support::wait::until(SECOND, async || lock.extend(5 * SECOND).await.is_ok());
    assert!(extended.await);
    assert!(lock.remaining() > 3 * SECOND);
    // A master may just be suspected of being silent again.
    let _ = lock.release().await;
    fleet.assert_no_keys(SECOND).await;
}

#[tokio::test]
async fn s02_no_lock_comes_out_of_a_stall_that_is_longer_than_its_ttl() {
    let mut fleet = Fleet::start(3).await;
    let builder = support::builder().masters(fleet.urls());
    // The timeout must not end the round before the validity does.
    let redlock = builder.master_timeout(2 * SECOND).build().unwrap();
    redlock
        .lock("warm-up")
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
    for turn in 0..5 {
        fleet[0].stop();
        fleet[1].stop();
        let resource = format!("a:{turn}");
        let attempt = tokio::spawn(redlock.lock(resource).ttl(SECOND / 5).try_once());
        tokio::time::sleep(Duration::from_millis(300)).await;
        fleet[0].cont();
        fleet[1].cont();
        let refused = attempt.await.unwrap();
        let in_vain = matches!(
            refused,
            Err(LockError::ValidityUsedUp { .. } | LockError::NoQuorum { .. })
        );
        assert!(in_vain, "{refused:?}");
    }
    fleet.assert_no_keys(SECOND).await;
}

#[tokio::test]
async fn a_release_that_a_hung_master_does_not_confirm_goes_on() {
    let mut fleet = Fleet::start(5).await;
    let redlock = redlock(&fleet);
    warm_up(&redlock).await;
    let lock = redlock.lock("a").ttl(60 * SECOND).await.unwrap();
    fleet[0].stop();
    let released = lock.release().await.unwrap();
    assert!([3, 4].contains(&released.removed), "{released:?}");
    fleet[0].cont();
    fleet.assert_no_keys(SECOND).await;
}

#[tokio::test]
async fn the_report_tells_who_was_asked_and_who_was_not() {
    let mut fleet = Fleet::start(3).await;
    let redlock = redlock(&fleet);
    warm_up(&redlock).await;
    let _held = redlock.lock("taken").await.unwrap();
    fleet[0].stop();
    eventually("the hung master is skipped", 5 * SECOND, async || {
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
    fleet[0].cont();
    fleet[1].cont();
}

/// A connection that is being made may bring the first master of a tie. One to a server that hangs does not.
#[tokio::test]
async fn nobody_waits_for_a_connection_to_a_master_that_hangs() {
    let _peace = crate::support::machine::quiet().await;
    let mut fleet = Fleet::start(5).await;
    let (redlock, other) = (redlock(&fleet), redlock(&fleet));
    warm_up(&redlock).await;
    let _held = other.lock("a").ttl(60 * SECOND).await.unwrap();
    // From then on a connection that is lost is made anew at once.
    tokio::time::sleep(SECOND).await;
    fleet[4].stop();
    let (began, mut slow) = (Instant::now(), 0);
    // Beside the silent connection new ones are tried, each for a second.
    while began.elapsed() < 5 * SECOND / 2 {
        let asked = Instant::now();
        redlock.lock("a").try_once().await.unwrap_err();
        // Waiting for the connection would slow down all 16 refusals of that second. A stall of the machine hits single ones.
        slow = if asked.elapsed() > Duration::from_millis(40) {
            slow + 1
        } else {
            0
        };
        assert!(slow < 10, "refusals take as long as a time-out");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    fleet[4].cont();
}
