//! The script that leaves a minimum hold in the place of a lock, and those that tell the first waiter
//! when it ends.

use redis::Value;
use redis::aio::{MultiplexedConnection, PubSub};

use super::shared::{A, NO, YES};
use super::{OTHER, OWN, lives_for, run};
use crate::support::server::Server;

const SWAP: &str = script!("swap");
const JOIN: &str = script!("join/base", "join/plain");
const RELEASE_AND_WAKE: &str = script!("wake", "release_and_wake");

const THIRD: &str = "redquorum:00000000000d";

#[tokio::test]
async fn only_the_holder_leaves_a_minimum_hold() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    run(&mut c, &["SET", "lock", A, "PX", "6000000"]).await;
    let leave = |token| ["EVAL", SWAP, "1", "lock", token, "kept", "200000"];
    let others = run(&mut c, &leave("yours")).await;
    let untouched = lives_for(&mut c, "lock", 6_000_000).await;
    let own = run(&mut c, &leave(A)).await;
    let is_left = lives_for(&mut c, "lock", 200_000).await;
    let again = run(&mut c, &leave(A)).await;
    assert_eq!((others, own, again), (NO, YES, NO));
    assert!(untouched);
    assert!(is_left);
}

/// Leaves a minimum hold of `OWN` for an hour, and subscribes all processes.
async fn start_hold(server: &Server) -> (MultiplexedConnection, PubSub) {
    let mut c = server.connection().await;
    run(
        &mut c,
        &["SET", "lock", &format!("{A}-kept"), "PX", "3600000"],
    )
    .await;
    let client = redis::Client::open(server.url()).unwrap();
    let mut processes = client.get_async_pubsub().await.unwrap();
    processes.subscribe(&[OWN, OTHER, THIRD]).await.unwrap();
    (c, processes)
}

async fn woken(c: &mut MultiplexedConnection) -> Vec<String> {
    let names = run(c, &["ZRANGEBYSCORE", "queue", "-inf", "0"]).await;
    redis::from_redis_value(names).unwrap()
}

/// Otherwise each poll of another process would make the first one try in vain.
#[tokio::test]
async fn a_process_that_knows_when_the_hold_ends_stays_first_and_is_not_woken() {
    let server = Server::start().await;
    let (mut c, _processes) = start_hold(&server).await;
    // The hold ends after the next poll, or before it.
    for (poll_interval, expected) in [("60000", &[][..]), ("7200000", &[OTHER])] {
        run(&mut c, &["DEL", "queue"]).await;
        for (process, waited) in [(OTHER, "0"), (THIRD, "5000"), (THIRD, "5000")] {
            let keys = ["EVAL", JOIN, "2", "lock", "queue"];
            let join = [&keys[..], &[process, poll_interval, waited, "0"]].concat();
            run(&mut c, &join).await;
        }
        assert_eq!(woken(&mut c).await, expected);
    }
    assert_eq!(server.info("commandstats", "cmdstat_publish").await, None);
}

#[tokio::test]
async fn a_holder_that_won_out_of_turn_wakes_the_first_process_but_another_waiter_does_not() {
    let server = Server::start().await;
    let (mut c, _processes) = start_hold(&server).await;
    run(&mut c, &["ZADD", "queue", "1", OTHER, "2", THIRD, "3", OWN]).await;
    for (process, expected) in [(THIRD, &[][..]), (OWN, &[OTHER])] {
        let leave = ["EVAL", RELEASE_AND_WAKE, "2", "lock", "queue", "0", process];
        assert_eq!(run(&mut c, &leave).await, Value::Int(0));
        assert_eq!(woken(&mut c).await, expected);
    }
}
