//! Bursts that need a whole CPU.

use std::sync::Arc;

use futures::{StreamExt, stream};
use tokio::task::JoinSet;

use crate::outage::short_stalls::cycle;
use crate::support::fleet::Fleet;
use crate::support::kind::Kind;
use crate::support::machine;
use crate::support::rng::random;
use crate::support::wait::LIMIT;

/// So many requests at a time, for a lock each. One of three masters is killed or stopped when a
/// part of them has been served.
async fn assert_served(kind: Kind, requests: usize) {
    let mut fleet = Fleet::start(3).await;
    let redlock = fleet.client().await;
    let size = if kind.is_permit() { 3 } else { 1 };
    let calls = (0..requests).map(|number| {
        let redlock = redlock.clone();
        async move { kind.prepare(&redlock, &number.to_string()).await.size(size) }
    });
    let calls = JoinSet::from_iter(calls).join_all().await.into_iter();
    let mut results = JoinSet::from_iter(calls.map(|call| call.hold(LIMIT, || ())));
    let victim = &mut fleet[random() as usize % 3];
    let is_killed = random().is_multiple_of(2);
    // A ticket can't be resumed if a master fails that has one of its bare quorum of copies.
    let fault_at = (kind != Kind::Resume).then(|| 1 + random() as usize % (requests / 2));
    while let Some(result) = results.join_next().await {
        let served = requests - results.len();
        assert!(
            matches!(result, Ok(Ok(true))),
            "{kind:?} {served}, fault at {fault_at:?}, killed: {is_killed}: {result:?}"
        );
        if Some(served) == fault_at {
            victim.fail(is_killed);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn more_requests_than_the_masters_have_room_for_are_served() {
    let _alone = machine::alone().await;
    for kind in Kind::ALL {
        // Each blocking call has a thread.
        let requests = if kind == Kind::Blocking { 64 } else { 2_000 };
        assert_served(kind, requests).await;
    }
}

/// Keeps every core busy until the result is dropped.
fn load_cores() -> Arc<()> {
    let load = Arc::new(());
    for _ in 0..2 * std::thread::available_parallelism().unwrap().get() {
        let load = Arc::downgrade(&load);
        std::thread::spawn(move || {
            while load.strong_count() > 0 {
                std::hint::spin_loop();
            }
        });
    }
    load
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn p2_a_burst_of_requests_on_busy_cores_is_granted() {
    let _alone = machine::alone().await;
    let fleet = Fleet::start(3).await;
    let redlock = fleet.cold_client();
    let _load = load_cores();
    let order = |number| cycle(Kind::Fenced, &redlock, number);
    stream::iter(0..800).for_each_concurrent(200, order).await;
}
