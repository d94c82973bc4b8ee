//! Leases that are kept, and lost, on real masters.
//!
//! `REDQUORUM_RACES` is how often a release races an extension (3 000).

use crate::support;

use std::time::{Duration, Instant};

use futures::stream::{StreamExt, iter};
use redquorum::{Builder, LockError, LossReason, Redlock, Wait};
use rustix::process::Signal;
use support::fleet::Fleet;
use support::machine::Watch;
use support::process::{self, Process};
use support::rng::random_share;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn builder(fleet: &Fleet) -> Builder {
    support::builder().masters(fleet.urls())
}

/// A coordinator whose connections stand.
async fn connected(builder: Builder) -> Redlock {
    let redlock = builder.build().unwrap();
    let all = support::wait::until(5 * SECOND, async || {
        let lock = redlock.lock("warm-up").await.unwrap();
        lock.release()
            .await
            .is_ok_and(|released| released.removed == released.masters)
    });
    assert!(all.await, "all masters take part");
    redlock
}

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |number| number.parse().expect("a number"))
}

#[tokio::test]
async fn s11_with_three_of_five_hung_the_loss_is_told_at_the_deadline_and_before_the_next_owner() {
    let _peace = crate::support::machine::quiet().await;
    let mut fleet = Fleet::start(5).await;
    let redlock = connected(builder(&fleet)).await;
    let other = connected(builder(&fleet)).await;
    for turn in 0..3 {
        let machine = Watch::begin();
        let request = redlock.lock("a").ttl(SECOND).auto_extend();
        let lock = request.await.unwrap();
        sleep(ms(500)).await;
        for master in 0..3 {
            fleet[master].stop();
        }
        // An extension that was under way is decided.
        sleep(ms(60)).await;
        let deadline = Instant::now() + lock.remaining();
        let next = tokio::spawn({
            let request = other.lock("a").wait(Wait::Forever);
            async move { (request.await, Instant::now()) }
        });
        let (reason, told) = {
            let lost = tokio::spawn({
                let lost = lock.lost();
                async move { (lost.await, Instant::now()) }
            });
            sleep(deadline - Instant::now()).await;
            for master in 0..3 {
                fleet[master].cont();
            }
            lost.await.unwrap()
        };
        assert_eq!(reason, LossReason::Expired);
        let (next, taken) = next.await.unwrap();
        println!(
            "three of five hung: told {:?} before the deadline or {:?} after it, next owner {:?}",
            deadline.saturating_duration_since(told),
            told.saturating_duration_since(deadline),
            taken.saturating_duration_since(deadline),
        );
        assert!(told >= deadline - ms(20), "turn {turn}: too early");
        let stall = machine.longest_stall();
        let late = told.saturating_duration_since(deadline);
        machine.assert_within(ms(5), late);
        // Both may be seen at once, if the machine held this thread up.
        assert!(
            told < taken + stall,
            "turn {turn}: told after the next owner had it"
        );
        next.unwrap().release().await.unwrap();
        drop(lock);
        redlock.settled().await;
    }
    fleet.assert_no_keys(2 * SECOND).await;
}

#[tokio::test]
async fn s10_a_kept_lock_survives_a_stall_of_three_masters_that_is_shorter_than_what_is_left() {
    let _peace = crate::support::machine::quiet().await;
    let mut fleet = Fleet::start(5).await;
    let redlock = connected(builder(&fleet)).await;
    let other = connected(builder(&fleet)).await;
    let request = redlock.lock("a").ttl(2 * SECOND).auto_extend();
    let lock = request.await.unwrap();

    for master in 0..3 {
        fleet[master].stop();
    }
    sleep(SECOND).await;
    for master in 0..3 {
        fleet[master].cont();
    }
    sleep(2 * SECOND).await;
    assert!(lock.is_valid());
    let refused = other.lock("a").try_once().await;
    assert!(matches!(refused, Err(LockError::Taken { .. })));
    drop(lock);
    fleet.assert_no_keys(SECOND).await;
}

/// A lock is extended to a long TTL in the background, and a master that lost
/// it is given it back, while it is released.
#[tokio::test]
async fn s10_s12_a_release_that_races_an_extension_leaves_nothing() {
    let _peace = crate::support::machine::busy().await;
    const AT_A_TIME: usize = 32;
    let races = number("REDQUORUM_RACES", 3_000);
    let fleet = Fleet::start(5).await;
    let redlock = connected(builder(&fleet)).await;
    let forgets = fleet[0].connection().await;
    let began = Instant::now();
    let extensions: u64 = iter(0..races)
        .map(|race| {
            let request = redlock.lock(format!("race:{race}")).ttl(600 * SECOND);
            let mut forgets = forgets.clone();
            async move {
                let lock = request.auto_extend().await.unwrap();
                let delete = redis::cmd("DEL").arg(lock.resource()).to_owned();
                delete.query_async::<()>(&mut forgets).await.unwrap();
                // The keeper finds it too short, and extends it at once.
                lock.extend(10 * SECOND).await.unwrap();
                let until = Instant::now() + ms(20).mul_f64(random_share());
                while Instant::now() < until {
                    tokio::task::yield_now().await;
                }
                let extended = lock.remaining() > 10 * SECOND;
                lock.release().await.unwrap();
                u64::from(extended)
            }
        })
        .buffer_unordered(AT_A_TIME)
        .fold(0, async |sum, extended| sum + extended)
        .await;
    println!(
        "{races} races in {:?}: the extension was over at the release in {extensions}",
        began.elapsed()
    );
    redlock.settled().await;
    fleet.assert_no_keys(5 * SECOND).await;
}

/// Not a test: the process that the next test stops.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by the test of a process that is stopped"]
async fn owner_that_is_stopped() {
    let Some(urls) = process::argument::<Vec<String>>() else {
        return;
    };
    let redlock = connected(support::builder().masters(urls)).await;
    let request = redlock.lock("a").ttl(SECOND).auto_extend();
    let lock = request.await.unwrap();
    let lost = lock.lost_token();
    process::answer(&"held");
    let stopped = tokio::task::spawn_blocking(move || {
        let mut looked = Instant::now();
        loop {
            let before = std::mem::replace(&mut looked, Instant::now());
            if looked - before >= SECOND / 2 {
                break;
            }
            std::thread::sleep(ms(1));
        }
        let continued = Instant::now();
        let valid = lock.is_valid();
        while !lost.is_cancelled() && continued.elapsed() < 5 * SECOND {
            std::thread::sleep(ms(1) / 10);
        }
        (lock, valid, continued.elapsed())
    });
    let (lock, valid, told) = stopped.await.unwrap();
    let reason = lock.lost().await;
    let released = lock.release().await.is_ok();
    process::answer(&(valid, told, released, reason.to_string()));
}

#[tokio::test]
async fn s11_a_process_that_was_stopped_past_its_ttl_is_told_at_once_and_harms_nobody() {
    let _peace = crate::support::machine::quiet().await;
    let fleet = Fleet::start(5).await;
    let other = connected(builder(&fleet)).await;
    let mut owner = Process::test("extension::leases::owner_that_is_stopped", &fleet.urls());
    assert_eq!(owner.answer::<String>().await, "held");
    // It is kept for longer than its TTL.
    sleep(2 * SECOND).await;
    let refused = other.lock("a").try_once().await;
    assert!(matches!(refused, Err(LockError::Taken { .. })));

    owner.signal(Signal::STOP);
    let next = other.lock("a").ttl(60 * SECOND).wait(3 * SECOND).await;
    let next = next.unwrap();
    let before = fleet.get("a").await;
    let machine = Watch::begin();
    owner.signal(Signal::CONT);

    let (valid, told, released, reason): (bool, Duration, bool, String) = owner.answer().await;
    assert!(owner.wait().await.success());
    assert!(!valid, "at the first look");
    machine.assert_within(ms(20), told);
    assert!(!released, "it was not held any more: {reason}");
    let token = Some(next.token().as_bytes().to_vec());
    let after = fleet.get("a").await;
    let has = |value: &&Option<Vec<u8>>| **value == token;
    assert!(before.iter().filter(has).count() >= 3, "{before:?}");
    for (before, after) in before.iter().zip(&after) {
        assert!(!has(&before) || before == after, "the successor's is gone");
    }
    next.release().await.unwrap();
}
