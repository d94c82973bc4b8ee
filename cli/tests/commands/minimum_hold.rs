//! `--min-hold` keeps the lock after the job has ended.

use futures::future::join_all;

use crate::shell::Host;

#[tokio::test]
async fn one_of_ten_hosts_runs_a_job_with_a_minimum_hold() {
    let (host, _fleet) = Host::with_masters(3).await;
    let job = "redquorum run job --wait 0s -q --min-hold 1h -- echo runs";
    let mut all = join_all((0..10).map(|_| host.run(job))).await;
    all.retain(|ran| ran.status != Some(75));
    assert_eq!(all.len(), 1, "{all:?}");
    all.remove(0).gave(0, "runs");
}

#[tokio::test]
async fn a_long_minimum_hold_works_as_soon_as_status_is_healthy() {
    let (host, fleet) = Host::with_masters(3).await;
    host.write("config.toml", format!("masters = {:?}", fleet.urls()));
    host.run("until redquorum status | grep '3 of 3'; do sleep 0.3; done")
        .await
        .gave(0, "");
    let nightly = "redquorum run nightly --wait 0s --min-hold 23h -- echo done";
    host.run(nightly).await.gave(0, "done");
    host.run(nightly).await.gave(75, "").without("done");
    host.run("redquorum who nightly")
        .await
        .gave(0, "another 23 h");
    host.run("redquorum run other --wait 0s -- echo done")
        .await
        .gave(0, "done");
}
