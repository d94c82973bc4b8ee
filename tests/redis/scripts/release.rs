//! The scripts that release a lock, and wake the next waiter.

use futures::StreamExt;
use redis::Value;

use super::{GONE, OTHER, OWN, run, text};
use crate::support::server::Server;
use crate::support::wait::finished;

const RELEASE: &str = include_str!("../../../src/master/scripts/release.lua");
const RELEASE_AND_WAKE: &str = script!("wake", "release_and_wake");

#[tokio::test]
async fn a_release_deletes_only_its_own_token() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    run(&mut c, &["SET", "lock", "mine"]).await;
    let others = run(&mut c, &["EVAL", RELEASE, "1", "lock", "yours"]).await;
    let kept = run(&mut c, &["GET", "lock"]).await;
    let own = run(&mut c, &["EVAL", RELEASE, "1", "lock", "mine"]).await;
    let gone = run(&mut c, &["GET", "lock"]).await;
    let again = run(&mut c, &["EVAL", RELEASE, "1", "lock", "mine"]).await;
    assert_eq!(
        (others, kept, own, gone, again),
        (
            Value::Int(0),
            text("mine"),
            Value::Int(1),
            Value::Nil,
            Value::Int(0),
        )
    );
}

/// The first process in the queue that is there is woken, and is not woken again if it does not
/// react.
#[tokio::test]
async fn a_release_wakes_the_first_live_process_once() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    let client = redis::Client::open(server.url()).unwrap();
    let mut here = client.get_async_pubsub().await.unwrap();
    here.subscribe(&[OWN, OTHER]).await.unwrap();
    let queue = ["ZADD", "queue", "1", OWN, "2", GONE, "3", OTHER];
    run(&mut c, &queue).await;
    let mut replies = Vec::new();
    for _ in 0..2 {
        run(&mut c, &["SET", "lock", "mine"]).await;
        let release = ["EVAL", RELEASE_AND_WAKE, "2", "lock", "queue", "mine", OWN];
        replies.push(run(&mut c, &release).await);
        replies.push(run(&mut c, &["GET", "lock"]).await);
        replies.push(run(&mut c, &["ZRANGE", "queue", "0", "-1", "WITHSCORES"]).await);
    }
    let woken = Value::Array(vec![text(OTHER), text("-3")]);
    let none = Value::Array(Vec::new());
    let expected = [
        Value::Int(2),
        Value::Nil,
        woken,
        Value::Int(1),
        Value::Nil,
        none,
    ];
    let mut messages = here.on_message();
    assert_eq!(replies, expected);
    let message = finished(messages.next()).await.unwrap();
    assert_eq!(message.get_payload_bytes(), b"free:lock");
}

/// The release may be that of an attempt that timed out in a stall. Its process still waits.
#[tokio::test]
async fn p3_a_retried_release_keeps_the_place_of_a_process_that_a_fair_request_has_woken() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    let token = format!("{}{}", &OWN[10..], "1".repeat(32));
    let nobody = "redquorum:000000000000";
    for (score, count) in [("-1800000000000", 1), ("-1800000000000000", 0)] {
        run(&mut c, &["ZADD", "queue", score, OWN]).await;
        let release = [
            "EVAL",
            RELEASE_AND_WAKE,
            "2",
            "lock",
            "queue",
            &token,
            nobody,
        ];
        run(&mut c, &release).await;
        let left = run(&mut c, &["ZCARD", "queue"]).await;
        assert_eq!(left, Value::Int(count), "{score}");
    }
}
