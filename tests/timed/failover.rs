//! Redis Cluster, which has no counterpart on virtual time.

use std::time::Duration;

use tokio::time::timeout;

use crate::support::client::connect;
use crate::support::shards::{DEFAULTS, Shards};
use crate::support::wait::eventually;
use crate::support::{self, machine};

const HALF_A_POLL: Duration = Duration::from_millis(500);

#[tokio::test]
async fn a_waiter_in_a_cluster_is_woken_before_its_next_poll() {
    let _alone = machine::alone().await;
    let shards = Shards::start_with(3, 0, DEFAULTS).await;
    let builder = support::builder().cluster(shards.urls(), 3);
    let holder = connect(builder.clone()).await;
    let waiter = connect(builder).await;
    let lock = holder.lock("a").await.unwrap();
    let waiting = tokio::spawn(waiter.lock("a").into_future());
    eventually("it waits", async || {
        let mut keys = Vec::new();
        for node in &shards.nodes {
            keys.extend(node.keys().await);
        }
        keys.iter().any(|key| key.ends_with(b":queue"))
    })
    .await;
    lock.release().await.unwrap();
    let woken = timeout(HALF_A_POLL, waiting).await.expect("it is woken");
    woken.unwrap().unwrap().release().await.unwrap();
}
