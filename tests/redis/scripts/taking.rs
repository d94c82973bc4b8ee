//! Taking a fenced lock.

use redis::Value;
use redis::aio::MultiplexedConnection;

use super::counter::{Fields, counter, counting, fields, set_counter, take};
use super::{an_error, lives_for, no_count, run, text};
use crate::support::server::Server;

const TAKE_FENCED: &str = include_str!("../../../src/master/scripts/take_fenced.lua");

/// Other generations.
const YOU: &str = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
const THEY: &str = "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb";

/// What a free lock's script says where the counter is this, what the counter is then,
/// and whether the lock was taken.
async fn takes_after(
    c: &mut MultiplexedConnection,
    script: &str,
    before: &[(&str, &str)],
) -> (Value, Fields, bool) {
    run(c, &["DEL", "lock"]).await;
    set_counter(c, before).await;
    let reply = take(c, script, "mine").await;
    let taken = run(c, &["GET", "lock"]).await == text("mine");
    (reply, counter(c).await, taken)
}

fn counted(count: i64) -> (Value, Fields, bool) {
    (
        Value::Int(count),
        fields(&[("me", &count.to_string())]),
        true,
    )
}

/// The server's clock, in microseconds.
async fn clock(c: &mut MultiplexedConnection) -> i64 {
    let (seconds, micros): (i64, i64) = redis::from_redis_value(run(c, &["TIME"]).await).unwrap();
    seconds * 1_000_000 + micros
}

#[tokio::test]
async fn s16_a_new_counter_starts_at_the_clock() {
    let server = Server::start().await;
    let c = &mut server.connection().await;
    let before = clock(c).await;
    let Value::Int(seeded) = take(c, TAKE_FENCED, "mine").await else {
        panic!("unexpected reply");
    };
    let by_the_clock = (before..=clock(c).await).contains(&seeded);
    let value = run(c, &["GET", "lock"]).await;
    let lives = lives_for(c, "lock", 200_000).await && lives_for(c, "count", 900_000).await;
    let taken = take(c, TAKE_FENCED, "yours").await;
    let kept = (run(c, &["GET", "lock"]).await, counter(c).await);
    assert!(by_the_clock);
    assert!(lives);
    assert_eq!((value, taken), (text("mine"), Value::Nil));
    assert_eq!(kept, (text("mine"), fields(&[("me", &seeded.to_string())])));
}

/// A counter that this generation has written counts on, whatever the time is, up to the
/// greatest that numbers of Lua are exact for.
#[tokio::test]
async fn s16_a_counter_of_this_generation_is_incremented() {
    let server = Server::start().await;
    let c = &mut server.connection().await;
    for (before, next) in [
        ("999999999999999", 1_000_000_000_000_000),
        ("1000000000000005", 1_000_000_000_000_006),
        ("9007199254740990", 9_007_199_254_740_991),
    ] {
        assert_eq!(
            takes_after(c, TAKE_FENCED, &[("me", before)]).await,
            counted(next)
        );
    }
    assert!(lives_for(c, "count", 900_000).await);
    assert!(lives_for(c, "lock", 200_000).await);
}

/// One that somebody else has written may be older than it was, and never goes down; a
/// field that no clock has begun is of a taking that failed.
#[tokio::test]
async fn s16_a_counter_of_another_generation_is_raised_to_the_clock() {
    let server = Server::start().await;
    let c = &mut server.connection().await;
    for below in [
        &[(YOU, "1000000000000005")][..],
        &[("me", "1")],
        &[("me", "-2")],
        &[("me", "999999999999998")],
        &[(YOU, "5"), ("me", "1"), (THEY, "7")],
    ] {
        let before = clock(c).await;
        let taken = takes_after(c, TAKE_FENCED, below).await;
        let Value::Int(count) = taken.0 else {
            panic!("unexpected reply");
        };
        let by_the_clock = (before..=clock(c).await).contains(&count);
        assert_eq!(taken, counted(count));
        assert!(by_the_clock);
    }
    for above in [
        &[(YOU, "9007199254740000")][..],
        &[(YOU, "9007199254740000"), ("me", "1"), (THEY, "5")],
        &[(THEY, "5"), ("me", "1"), (YOU, "9007199254740000")],
    ] {
        assert_eq!(
            takes_after(c, TAKE_FENCED, above).await,
            counted(9_007_199_254_740_001)
        );
    }
    assert!(lives_for(c, "count", 900_000).await);
}

#[tokio::test]
async fn s16_a_full_counter_gives_no_lock() {
    let server = Server::start().await;
    let c = &mut server.connection().await;
    for (before, after) in [
        (
            &[("me", "9007199254740991")][..],
            &[("me", "9007199254740992")][..],
        ),
        (
            &[(YOU, "9007199254740991")],
            &[(YOU, "9007199254740991"), ("me", "1")],
        ),
        (
            &[(YOU, "99999999999999999999999999")],
            &[(YOU, "99999999999999999999999999"), ("me", "1")],
        ),
    ] {
        let failed = takes_after(c, TAKE_FENCED, before).await;
        let untaken = (no_count(), fields(after), false);
        assert_eq!(failed, untaken);
        assert!(lives_for(c, "count", 300_000).await);
    }
    let highest = [("me", "9223372036854775807")];
    assert_eq!(
        takes_after(c, TAKE_FENCED, &highest).await,
        (an_error(), fields(&highest), false)
    );
}

#[tokio::test]
async fn s16_a_damaged_counter_gives_no_lock() {
    let server = Server::start().await;
    let c = &mut server.connection().await;
    for value in ["none", "", "1.5", "5 ", "0x10", "nan", "-"] {
        for writer in ["me", YOU] {
            let (reply, counter, taken) = takes_after(c, TAKE_FENCED, &[(writer, value)]).await;
            let kept = counter == fields(&[(writer, value)]);
            assert_eq!((reply, kept, taken), (no_count(), true, false));
        }
    }
    run(c, &["DEL", "count", "lock"]).await;
    run(c, &["SET", "count", "5:me"]).await;
    let no_counter = take(c, TAKE_FENCED, "mine").await;
    let not_taken = run(c, &["GET", "lock"]).await;
    run(c, &["DEL", "count"]).await;
    let no_life = counting(c, TAKE_FENCED, ["mine", "200000", "soon"]).await;
    let not_taken_either = run(c, &["GET", "lock"]).await;
    assert_eq!((no_counter, no_life), (an_error(), an_error()));
    assert_eq!((not_taken, not_taken_either), (Value::Nil, Value::Nil));
}

/// Whatever else a user may not do who may count: what was counted stays, and the next
/// taking is above it.
#[tokio::test]
async fn s16_a_forbidden_command_loses_no_count() {
    let server = Server::start().await;
    let c = &mut server.connection().await;
    for forbidden in ["-time", "-hgetall", "-hset", "-del", "-pexpire", "-set"] {
        run(c, &["DEL", "lock"]).await;
        set_counter(c, &[(YOU, "9007199254740000")]).await;
        let rules = ["ACL", "SETUSER", "default", forbidden];
        run(c, &rules).await;
        let limited = take(c, TAKE_FENCED, "mine").await;
        run(c, &["ACL", "SETUSER", "default", "+@all"]).await;
        let taken = run(c, &["DEL", "lock"]).await == Value::Int(1);
        assert_eq!(taken, matches!(limited, Value::Int(_)));
        match take(c, TAKE_FENCED, "mine").await {
            Value::Int(count)
                if (9_007_199_254_740_001..9_007_199_254_740_003).contains(&count) => {}
            _ => panic!("unexpected reply"),
        }
    }
}
