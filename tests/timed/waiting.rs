//! The wait limit, with real sockets and threads.

use std::time::{Duration, Instant};

use futures::future::join_all;

use crate::support::fleet::Fleet;
use crate::support::kind::Kind;
use crate::support::machine::{self, Watch};

const WAIT: Duration = Duration::from_millis(200);

/// The last attempt gets the short timeout, and so does the read that explains a refusal.
const OVERRUN: Duration = Duration::from_millis(2 * 50 + 20);

#[tokio::test(flavor = "multi_thread")]
async fn a_request_ends_with_its_wait_on_servers_that_are_stopped() {
    let _alone = machine::alone().await;
    let mut fleet = Fleet::start(3).await;
    let mut calls = Vec::new();
    // An election has no wait limit.
    for kind in Kind::all_but(&[Kind::Election]) {
        let redlock = fleet.client().await;
        calls.push(kind.prepare(&redlock, &format!("{kind:?}")).await.size(3));
    }
    fleet.iter_mut().for_each(|master| master.stop());
    let watch = Watch::begin();
    let checks = calls.into_iter().map(async |call| {
        let kind = call.kind;
        let began = Instant::now();
        let error = call.hold(WAIT, || ()).await.unwrap_err();
        println!("{kind:?}: {error}");
        assert!(!error.is_busy());
        watch.assert_within(WAIT + OVERRUN, began.elapsed());
    });
    join_all(checks).await;
}
