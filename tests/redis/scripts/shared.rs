//! The scripts of shared locks.

use super::{GONE, OTHER, OWN, lives_for, run};
use crate::support::server::Server;
use redis::Value;

pub(super) const TAKE: &str = script!("shared/clock", "shared/take", "shared/share");
const EXTEND: &str = script!("shared/clock", "shared/extend", "shared/share");
const RELEASE: &str = script!("queue/rule", "shared/release");

pub(super) const A: &str = "00000000000a0000000000008000800000000000000a";
pub(super) const B: &str = "host:00000000000a0000000000008000800000000000000b";
const C: &str = "00000000000a0000000000004000800000000000000c";
const OLD: &str = "00000000000a0000000000008000800000000000000d";

pub(super) const YES: Value = Value::Int(1);
pub(super) const NO: Value = Value::Int(0);
const OTHERS_WAIT: Value = Value::Int(2);

#[tokio::test]
async fn readers_share_a_key_and_give_way_to_writers() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    let take = |token, millis| ["EVAL", TAKE, "1", "lock", token, millis];
    let polite = ["EVAL", TAKE, "2", "lock", "queue", C, "90000", OWN];
    let first = run(&mut c, &take(A, "600000")).await;
    let second = run(&mut c, &take(B, "200000")).await;
    let not_cut = lives_for(&mut c, "lock", 600_000).await;
    let alone = run(&mut c, &["SET", "lock", "x", "NX"]).await;
    run(&mut c, &["ZADD", "queue", "1", OTHER]).await;
    let behind = run(&mut c, &polite).await;
    // Nobody has joined for two seconds.
    run(&mut c, &["PEXPIRE", "queue", "8000"]).await;
    let passes_the_silent = run(&mut c, &polite).await == YES;
    run(&mut c, &["PERSIST", "queue"]).await;
    run(&mut c, &["ZADD", "queue", "-1", OWN]).await;
    let woken = run(&mut c, &polite).await;
    // One that has expired goes, and the lock lives for as long as the others.
    run(&mut c, &["DEL", "lock"]).await;
    run(&mut c, &["ZADD", "lock", "5", OLD]).await;
    run(&mut c, &["PEXPIRE", "lock", "90000"]).await;
    run(&mut c, &take(A, "300000")).await;
    let gone = run(&mut c, &["ZSCORE", "lock", OLD]).await;
    // The longest time that there is.
    let longest = run(&mut c, &take(C, "4611686018427387903")).await;
    let left = run(&mut c, &["PTTL", "lock"]).await;
    let is_bounded = matches!(left, Value::Int(left) if left <= 1 << 52);
    run(&mut c, &["SET", "lock", "x"]).await;
    let taken = run(&mut c, &take(A, "600000")).await;
    assert_eq!(
        (first, second, alone, behind, woken),
        (YES, YES, Value::Nil, OTHERS_WAIT, YES)
    );
    assert_eq!((gone, longest, taken), (Value::Nil, YES, NO));
    assert!(not_cut);
    assert!(passes_the_silent);
    assert!(is_bounded);
}

/// A share is given back by the script that takes one. By the time that it arrives, the share may
/// be there, and have been extended to more.
#[tokio::test]
async fn s10_a_share_that_is_given_back_late_is_not_shortened() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    for millis in ["600000", "200000"] {
        let given = run(&mut c, &["EVAL", TAKE, "1", "lock", A, millis]).await;
        assert_eq!(given, YES);
    }
    assert!(lives_for(&mut c, "lock", 600_000).await);
}

#[tokio::test]
async fn only_a_live_read_lock_is_extended() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    let extend = |token, millis| ["EVAL", EXTEND, "1", "lock", token, millis];
    let none = run(&mut c, &extend(A, "600000")).await;
    run(&mut c, &["ZADD", "lock", "5", OLD]).await;
    run(&mut c, &["PEXPIRE", "lock", "90000"]).await;
    let expired = run(&mut c, &extend(OLD, "600000")).await;
    run(&mut c, &["EVAL", TAKE, "1", "lock", A, "200000"]).await;
    let other = run(&mut c, &extend(B, "600000")).await;
    let own = run(&mut c, &extend(A, "600000")).await;
    let extended = lives_for(&mut c, "lock", 600_000).await;
    let shorter = run(&mut c, &extend(A, "1000")).await;
    let not_shortened = lives_for(&mut c, "lock", 600_000).await;
    assert_eq!((none, expired, other, own, shorter), (NO, NO, NO, YES, YES));
    assert!(extended);
    assert!(not_shortened);
}

#[tokio::test]
async fn the_last_reader_deletes_the_key_and_wakes_the_queue() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    let release = |token| ["EVAL", RELEASE, "3", "lock", "queue", "calls", token, OWN];
    for (token, millis) in [(A, "600000"), (B, "200000"), (C, "100000")] {
        run(&mut c, &["EVAL", TAKE, "1", "lock", token, millis]).await;
    }
    run(&mut c, &["ZADD", "queue", "2", OWN, "4", GONE]).await;
    let other = run(&mut c, &release("x")).await;
    let first = run(&mut c, &release(A)).await;
    let for_the_others = lives_for(&mut c, "lock", 200_000).await;
    let second = run(&mut c, &release(B)).await;
    let queue = run(&mut c, &["ZCARD", "queue"]).await;
    let last = run(&mut c, &release(C)).await;
    let nobody = run(&mut c, &["EXISTS", "lock", "queue"]).await;
    // Only the last who had a share wakes others.
    run(&mut c, &["ZADD", "queue", "2", GONE]).await;
    let refused = run(&mut c, &release("x")).await;
    let waits = run(&mut c, &["ZCARD", "queue"]).await;
    assert_eq!((other, first, second, queue), (NO, YES, YES, Value::Int(2)));
    assert_eq!((last, nobody, refused, waits), (YES, NO, NO, YES));
    assert!(for_the_others);
}
