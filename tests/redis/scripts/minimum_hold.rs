//! The script that leaves a minimum hold in the place of a lock.

use super::shared::{A, NO, YES};
use super::{lives_for, run};
use crate::support::server::Server;

const SWAP: &str = script!("swap");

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
