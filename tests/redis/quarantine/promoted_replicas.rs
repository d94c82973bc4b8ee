//! A replica that was promoted may lack the locks of its former master. It has no vote for the
//! quarantine, however long it has been up (S13).

use futures::future::join_all;

use super::replaced::until_age_restarts;
use super::*;
use crate::support::client::until_unhealthy;
use crate::support::fleet::Fleet;
use crate::support::server::DURABLE;

#[tokio::test]
async fn s13_a_promoted_replica_counts_from_when_it_is_first_seen_even_if_it_syncs_always() {
    let promote = async |args| {
        let server = promoted_replica(args).await;
        assert_promotion_is_marked(server.url()).await;
    };
    join_all([&[], DURABLE].map(promote)).await;
}

#[tokio::test]
async fn s13_a_promoted_replica_that_takes_no_mark_counts_from_the_connection() {
    let server = promoted_replica(&[]).await;
    let url = limited_user(&server, "resetkeys ~orders:*").await;
    let connected = Instant::now();
    assert_promoted(&cold(long_quarantine([url])), connected).await;
    assert!(server.keys().await.is_empty(), "it has a mark");
}

#[tokio::test]
async fn s13_a_master_that_was_a_replica_under_an_idle_connection_counts_from_its_promotion() {
    let fleet = Fleet::start(2).await;
    let redlock = cold(long_quarantine([fleet[0].url()]));
    until_aged(&redlock, SECOND).await;
    fleet[0].follow(&fleet[1]).await;
    let promoted = Instant::now();
    fleet[0].run("REPLICAOF NO ONE").await;
    until_age_restarts(&redlock, promoted).await;
    assert_promoted(&redlock, promoted).await;
}

/// Behind Sentinel, a new primary refuses writes until a replica has attached.
#[tokio::test]
async fn s13_a_marker_that_was_refused_at_the_promotion_is_left_later() {
    let server = promoted_replica(&["--min-replicas-to-write", "1"]).await;
    let redlock = cold(long_quarantine([server.url()]));
    until_unhealthy(&redlock, &["NOREPLICAS"]).await;
    server.run("CONFIG SET min-replicas-to-write 0").await;
    eventually("the marker is there", async || {
        server.keys().await.len() == 1
    })
    .await;
}
