//! Releases that a master has not confirmed: they are repeated until it has,
//! without a lock being asked for, and without a storm.

use std::time::Instant;

use redquorum::Redlock;

use crate::support::fleet::Fleet;
use crate::support::proxy::{Flow, Proxy};
use crate::support::server::Server;
use crate::support::time::SECOND;
use crate::support::wait::{LIMIT, LONG_TTL, eventually};
use crate::support::{self, client};

/// One master, and a client that is logged in as the user `locks`.
async fn with_user(args: &[&str]) -> (Fleet, Redlock) {
    with_channels("resetchannels", args).await
}

/// Like [`with_user`]. Redis 6 and 7 differ in the channels that a user has by default.
async fn with_channels(channels: &str, args: &[&str]) -> (Fleet, Redlock) {
    let fleet = Fleet::start_with(1, args).await;
    let rights = format!("~* {channels} +@all");
    fleet[0]
        .run(&format!("ACL SETUSER locks on >password {rights}"))
        .await;
    let url = format!("redis://locks:password@{}", fleet[0].addr());
    // A command that times out would be owed a release, and spoil the counts.
    let redlock = client::connect(support::builder().masters([url]).master_timeout(LIMIT)).await;
    (fleet, redlock)
}

async fn forbid_releases(server: &Server) {
    let command = server.release_command().await;
    server
        .run(&format!("ACL SETUSER locks -evalsha -eval -{command}"))
        .await;
}

async fn allow_releases(server: &Server) {
    server.run("ACL SETUSER locks +@all").await;
}

#[tokio::test]
async fn s05_a_rejected_release_is_repeated_on_the_connection_that_stands() {
    let (fleet, redlock) = with_user(&[]).await;
    for turn in 0..3 {
        let lock = redlock
            .lock(format!("a:{turn}"))
            .ttl(LONG_TTL)
            .await
            .unwrap();
        forbid_releases(&fleet[0]).await;
        let _ = lock.release().await.unwrap_err();
        allow_releases(&fleet[0]).await;
        fleet.assert_no_keys().await;
    }
}

#[tokio::test]
async fn s07_a_repetition_that_finds_the_connection_broken_has_it_replaced_without_resp3_too() {
    let (fleet, redlock) = with_user(&["--rename-command", "HELLO", ""]).await;
    let lock = redlock.lock("a").ttl(LONG_TTL).await.unwrap();
    forbid_releases(&fleet[0]).await;
    let _ = lock.release().await.unwrap_err();
    fleet[0].run("CLIENT KILL USER locks").await;
    allow_releases(&fleet[0]).await;
    fleet.assert_no_keys().await;
}

#[tokio::test]
async fn releases_that_are_rejected_are_not_repeated_all_of_them_for_each_new_one() {
    const LOCKS: u64 = 100;
    let (fleet, redlock) = with_user(&[]).await;
    forbid_releases(&fleet[0]).await;
    let began = Instant::now();
    let before = rejected(&fleet[0]).await;
    for lock in 0..LOCKS {
        let lock = redlock
            .lock(format!("a:{lock}"))
            .ttl(LONG_TTL)
            .await
            .unwrap();
        let _ = lock.release().await.unwrap_err();
    }
    let sent = rejected(&fleet[0]).await - before;
    // All are repeated twice a second.
    let repetitions = began.elapsed().as_millis() as u64 / 500;
    assert!(sent < (5 + repetitions) * LOCKS, "{sent} for {LOCKS} locks");
    allow_releases(&fleet[0]).await;
    fleet.assert_no_keys().await;
}

#[tokio::test]
async fn a_master_that_rejects_the_lock_is_owed_no_release_of_it() {
    let expected = 40;
    for channels in ["resetchannels", "allchannels"] {
        let (fleet, redlock) = with_channels(channels, &[]).await;
        let release = fleet[0].release_command().await;
        fleet[0]
            .run(&format!("ACL SETUSER locks -set -evalsha -{release}"))
            .await;
        let before = rejected(&fleet[0]).await;
        for _ in 0..20 {
            let _ = redlock.lock("a").try_once().await.unwrap_err();
        }
        let sent = async || rejected(&fleet[0]).await - before;
        eventually("all have arrived", async || sent().await >= expected).await;
        tokio::time::sleep(SECOND).await;
        assert_eq!(sent().await, expected, "a SET and a release each");
    }
}

/// How many releases the server was sent.
async fn releases(server: &Server) -> u64 {
    server.commandstats("evalsha").await
}

#[tokio::test]
async fn what_is_owed_to_a_master_that_is_always_too_slow_is_settled() {
    const LOCKS: u64 = 30;
    let fleet = Fleet::start(3).await;
    let proxy = Proxy::in_front_of(fleet[0].addr()).await;
    let urls = [proxy.url(), fleet[1].url(), fleet[2].url()];
    let redlock = client::connect(support::builder().masters(urls)).await;
    // A round trip of several timeouts.
    proxy.replies(Flow::Delay(SECOND / 4));
    for lock in 0..LOCKS {
        let lock = redlock
            .lock(format!("a:{lock}"))
            .ttl(LONG_TTL)
            .await
            .unwrap();
        let _ = lock.release().await;
        tokio::time::sleep(SECOND / 20).await;
    }
    // The longest pause before a repetition is half a second.
    eventually("nothing is repeated any more", async || {
        let before = releases(&fleet[0]).await;
        tokio::time::sleep(2 * SECOND).await;
        releases(&fleet[0]).await == before
    })
    .await;
    assert!(releases(&fleet[0]).await > 0, "it was asked for some");
    fleet.assert_no_keys().await;
}

/// How many commands of locks the server has rejected.
async fn rejected(server: &Server) -> u64 {
    let mut sum = 0;
    for command in ["set", "eval", "evalsha", "delex", "delifeq"] {
        let field = format!("cmdstat_{command}");
        let stats = server.info("commandstats", &field).await;
        sum += stats.map_or(0, |stats| {
            let calls = stats.split("rejected_calls=").nth(1).unwrap();
            calls.split(',').next().unwrap().parse::<u64>().unwrap()
        });
    }
    sum
}
