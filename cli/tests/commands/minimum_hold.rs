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
