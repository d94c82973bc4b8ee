//! Raising the counter of a fenced lock.

use redis::Value;
use redis::aio::MultiplexedConnection;

use super::counter::{counter, counting, fields, set_counter};
use super::{an_error, lives_for, run};
use crate::support::server::Server;

const RAISE: &str = include_str!("../../../src/master/scripts/raise.lua");

#[tokio::test]
async fn s16_only_the_holder_raises_a_counter_and_never_lowers_it() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    let c = &mut c;
    let missing = raise(c, RAISE, ["mine", "5"]).await;
    run(c, &["SET", "lock", "mine"]).await;
    let others = raise(c, RAISE, ["yours", "5"]).await;
    let not_made = counter(c).await;
    let made = raise(c, RAISE, ["mine", "5"]).await;
    let lives = lives_for(c, "count", 900_000).await;
    let five = counter(c).await;
    let raised = raise(c, RAISE, ["mine", "17"]).await;
    let up = counter(c).await;
    let again = raise(c, RAISE, ["mine", "17"]).await;
    let lower = raise(c, RAISE, ["mine", "9"]).await;
    let stays = counter(c).await;
    assert_eq!(
        (missing, others, not_made),
        (Value::Int(0), Value::Int(0), vec![])
    );
    assert_eq!((made, five), (Value::Int(1), fields(&[("me", "5")])));
    assert_eq!((raised, up), (Value::Int(1), fields(&[("me", "17")])));
    assert_eq!(
        (again, lower, stays),
        (Value::Int(1), Value::Int(0), fields(&[("me", "17")]))
    );
    assert!(lives);
}

async fn raise(c: &mut MultiplexedConnection, script: &str, [token, count]: [&str; 2]) -> Value {
    counting(c, script, [token, count, "900000"]).await
}

/// A counter that somebody else has written, if only in part, may be older than it was.
#[tokio::test]
async fn s16_a_foreign_or_damaged_counter_is_not_raised() {
    let server = Server::start().await;
    let c = &mut server.connection().await;
    run(c, &["SET", "lock", "mine"]).await;
    for others in [
        &[("you", "5")][..],
        &[("me", "5"), ("you", "5")],
        &[("you", "5"), ("me", "5")],
        &[("me", "none")],
        &[("me", "5.5")],
        &[("me", " 5")],
        &[("me", "x5")],
        &[("me", "05")],
        &[("me", "0")],
        &[("me", "-5")],
        &[("me", "99999999999999999999")],
        &[("me", "5 ")],
    ] {
        set_counter(c, others).await;
        let refused = raise(c, RAISE, ["mine", "17"]).await;
        assert_eq!((refused, counter(c).await), (Value::Int(0), fields(others)));
    }
    run(c, &["SET", "count", "5:me"]).await;
    let no_counter = raise(c, RAISE, ["mine", "17"]).await;
    run(c, &["DEL", "count"]).await;
    let high = raise(c, RAISE, ["mine", "9007199254740991"]).await;
    assert_eq!((no_counter, high), (an_error(), Value::Int(1)));
    assert_eq!(counter(c).await, fields(&[("me", "9007199254740991")]));
}
