//! The script that extends a lock.

use redis::Value;

use super::{lives_for, run};
use crate::support::server::Server;

const EXTEND: &str = include_str!("../../../src/master/scripts/extend.lua");

#[tokio::test]
async fn s09_s10_an_extension_needs_its_token_and_never_shortens_the_key() {
    let server = Server::start().await;
    let mut c = server.connection().await;
    let eval = |token: &'static str| ["EVAL", EXTEND, "1", "lock", token, "600000"];
    let missing = run(&mut c, &eval("mine")).await;
    let not_made = run(&mut c, &["GET", "lock"]).await;
    run(&mut c, &["SET", "lock", "mine", "PX", "200000"]).await;
    let others = run(&mut c, &eval("yours")).await;
    let untouched = lives_for(&mut c, "lock", 200_000).await;
    // Whoever extends it, and wishes it, is told of the next change.
    run(&mut c, &["CLIENT", "TRACKING", "ON", "OPTIN", "NOLOOP"]).await;
    run(&mut c, &["CLIENT", "CACHING", "YES"]).await;
    let own = run(&mut c, &eval("mine")).await;
    let tracked = server.tracked_keys().await == 1;
    let extended = lives_for(&mut c, "lock", 600_000).await;
    run(&mut c, &["PEXPIRE", "lock", "6000000"]).await;
    let longer = run(&mut c, &eval("mine")).await;
    let not_shortened = lives_for(&mut c, "lock", 6_000_000).await;
    run(&mut c, &["PERSIST", "lock"]).await;
    let endless = run(&mut c, &eval("mine")).await;
    let not_ended = run(&mut c, &["PTTL", "lock"]).await == Value::Int(-1);
    assert_eq!(
        (missing, not_made, others),
        (Value::Int(0), Value::Nil, Value::Int(0))
    );
    assert_eq!(
        (own, longer, endless),
        (Value::Int(1), Value::Int(1), Value::Int(1))
    );
    assert!(untouched);
    assert!(extended);
    assert!(not_shortened);
    assert!(not_ended);
    assert!(tracked);
}
