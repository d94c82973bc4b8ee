//! The scripts of shared locks, and the one that says who has a lock.

use super::{lives_for, run, text};
use crate::support::server::Server;
use redis::Value;

/// The script that is made of these files.
macro_rules! script {
    ($($file:literal),+) => {
        concat!($(include_str!(concat!("../../../src/master/scripts/", $file, ".lua"))),+)
    };
}

const TAKE: &str = script!("shared/take", "shared/share");
const EXTEND: &str = script!("shared/extend", "shared/share");
const RELEASE: &str = script!("wake", "shared/release");
const INSPECT: &str = script!("inspect");
const KEEP: &str = script!("keep");

const YES: Value = Value::Int(1);
const NO: Value = Value::Int(0);
const OTHERS_WAIT: Value = Value::Int(2);

#[tokio::test]
async fn readers_share_a_key_and_give_way_to_writers() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    let take = |token, millis| ["EVAL", TAKE, "1", "lock", token, millis];
    let polite = ["EVAL", TAKE, "2", "lock", "queue", "c", "9000", "me"];
    let first = run(&mut c, &take("a", "60000")).await;
    let second = run(&mut c, &take("b", "20000")).await;
    let not_cut = lives_for(&mut c, "lock", 60_000).await;
    let alone = run(&mut c, &["SET", "lock", "x", "NX"]).await;
    run(&mut c, &["ZADD", "queue", "1", "other"]).await;
    let behind = run(&mut c, &polite).await;
    // Nobody has joined for two seconds.
    run(&mut c, &["PEXPIRE", "queue", "8000"]).await;
    let passes_the_silent = run(&mut c, &polite).await == YES;
    run(&mut c, &["PERSIST", "queue"]).await;
    run(&mut c, &["ZADD", "queue", "-1", "me"]).await;
    let woken = run(&mut c, &polite).await;
    // One that has expired goes, and the lock lives for as long as the others.
    run(&mut c, &["DEL", "lock"]).await;
    run(&mut c, &["ZADD", "lock", "5", "old"]).await;
    run(&mut c, &take("a", "30000")).await;
    let gone = run(&mut c, &["ZSCORE", "lock", "old"]).await;
    // The longest time that there is.
    let longest = run(&mut c, &take("z", "4611686018427387903")).await;
    let left = run(&mut c, &["PTTL", "lock"]).await;
    let is_bounded = matches!(left, Value::Int(left) if left <= 1 << 52);
    run(&mut c, &["SET", "lock", "x"]).await;
    let taken = run(&mut c, &take("a", "60000")).await;
    assert_eq!(
        (first, second, alone, behind, woken),
        (YES, YES, Value::Nil, OTHERS_WAIT, YES)
    );
    assert_eq!((gone, longest, taken), (Value::Nil, YES, NO));
    assert!(not_cut);
    assert!(passes_the_silent);
    assert!(is_bounded);
}

/// A share is given back by the script that takes one. By the time that it arrives, the share may be there,
/// and have been extended to more.
#[tokio::test]
async fn s10_a_share_that_is_given_back_late_is_not_shortened() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    for millis in ["60000", "20000"] {
        let given = run(&mut c, &["EVAL", TAKE, "1", "lock", "mine", millis]).await;
        assert_eq!(given, YES);
    }
    assert!(lives_for(&mut c, "lock", 60_000).await);
}

#[tokio::test]
async fn only_a_live_read_lock_is_extended() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    let extend = |token, millis| ["EVAL", EXTEND, "1", "lock", token, millis];
    let none = run(&mut c, &extend("a", "60000")).await;
    run(&mut c, &["ZADD", "lock", "5", "old"]).await;
    let expired = run(&mut c, &extend("old", "60000")).await;
    run(&mut c, &["EVAL", TAKE, "1", "lock", "a", "20000"]).await;
    let other = run(&mut c, &extend("b", "60000")).await;
    let own = run(&mut c, &extend("a", "60000")).await;
    let extended = lives_for(&mut c, "lock", 60_000).await;
    let shorter = run(&mut c, &extend("a", "1000")).await;
    let not_shortened = lives_for(&mut c, "lock", 60_000).await;
    assert_eq!((none, expired, other, own, shorter), (NO, NO, NO, YES, YES));
    assert!(extended);
    assert!(not_shortened);
}

#[tokio::test]
async fn the_last_reader_deletes_the_key_and_wakes_the_queue() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    let release = |token| ["EVAL", RELEASE, "2", "lock", "queue", token, "me"];
    for (token, millis) in [("a", "60000"), ("b", "20000"), ("c", "10000")] {
        run(&mut c, &["EVAL", TAKE, "1", "lock", token, millis]).await;
    }
    run(&mut c, &["ZADD", "queue", "1", "me", "2", "channel"]).await;
    let other = run(&mut c, &release("x")).await;
    let first = run(&mut c, &release("a")).await;
    let for_the_others = lives_for(&mut c, "lock", 20_000).await;
    let second = run(&mut c, &release("b")).await;
    let queue = run(&mut c, &["ZCARD", "queue"]).await;
    let last = run(&mut c, &release("c")).await;
    let nobody = run(&mut c, &["EXISTS", "lock", "queue"]).await;
    // Only the last who had a share wakes others.
    run(&mut c, &["ZADD", "queue", "2", "channel"]).await;
    let refused = run(&mut c, &release("x")).await;
    let waits = run(&mut c, &["ZCARD", "queue"]).await;
    assert_eq!((other, first, second, queue), (NO, YES, YES, Value::Int(2)));
    assert_eq!((last, nobody, refused, waits), (YES, NO, NO, YES));
    assert!(for_the_others);
}

#[tokio::test]
async fn an_inspection_names_the_live_holders() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    run(&mut c, &["SET", "alone", "a", "PX", "60000"]).await;
    run(&mut c, &["SET", "endless", "a"]).await;
    run(&mut c, &["ZADD", "shared", "5", "old"]).await;
    run(&mut c, &["EVAL", TAKE, "1", "shared", "b", "60000"]).await;
    run(&mut c, &["ZADD", "shared", "5", "old"]).await;
    let keys = ["free", "alone", "endless", "shared"];
    let found = run(&mut c, &[&["EVAL", INSPECT, "4"], &keys[..]].concat()).await;
    let Value::Array(locks) = found else {
        panic!("unexpected reply");
    };
    let is_held = |lock: &Value, token: &str| match lock {
        Value::Array(lock) => match &lock[..] {
            [holder, Value::Int(50_000..=60_000)] => *holder == text(token),
            _ => false,
        },
        _ => false,
    };
    assert_eq!(locks[0], Value::Array(Vec::new()));
    assert!(is_held(&locks[1], "a"));
    assert_eq!(locks[2], Value::Array(vec![text("a"), Value::Int(-1)]));
    assert!(is_held(&locks[3], "b"));
}

#[tokio::test]
async fn only_the_holder_leaves_a_minimum_hold() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    run(&mut c, &["SET", "lock", "mine", "PX", "600000"]).await;
    let leave = |token| ["EVAL", KEEP, "1", "lock", token, "20000"];
    let others = run(&mut c, &leave("yours")).await;
    let untouched = lives_for(&mut c, "lock", 600_000).await;
    let own = run(&mut c, &leave("mine")).await;
    let is_left = lives_for(&mut c, "lock", 20_000).await;
    let again = run(&mut c, &leave("mine")).await;
    assert_eq!((others, own, again), (NO, YES, NO));
    assert!(untouched);
    assert!(is_left);
}
