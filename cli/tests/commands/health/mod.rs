//! What `status` reports, and what `run` warns of.

mod accept_risk;
mod clients;
mod cluster_node;
mod eviction_warning;
mod ledger;
mod strict;

use crate::shell::Host;

#[tokio::test]
async fn status_counts_how_many_more_failures_are_tolerated() {
    let (host, mut fleet) = Host::with_masters(3).await;
    let tolerance = async |status, text| {
        host.run("redquorum status --json")
            .await
            .gave(status, text)
            .json()["tolerance"]
            .as_u64()
    };
    host.run("redquorum status")
        .await
        .gave(0, "3 of 3 masters vote");
    assert_eq!(tolerance(0, "warnings").await, Some(1));
    fleet[0].kill();
    assert_eq!(tolerance(0, "refused").await, Some(0));
    fleet[1].run("CONFIG SET maxmemory 1").await;
    assert_eq!(tolerance(69, "OOM").await, None);
}
