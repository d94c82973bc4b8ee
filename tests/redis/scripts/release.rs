//! The script that releases a lock.

use redis::Value;

use super::{run, text};
use crate::support::server::Server;

const RELEASE: &str = include_str!("../../../src/master/scripts/release.lua");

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
