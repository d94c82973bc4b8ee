//! A running job whose master restarts or refuses writes.

use std::time::Duration;

use tokio::time::timeout;

use crate::shell::Host;
use crate::support::wait::eventually;

#[tokio::test]
async fn p1_a_job_survives_a_restart_that_leaves_connections_half_open() {
    let (host, mut fleet) = Host::with_masters(1).await;
    let proxy = fleet.proxies().await.remove(0);
    // The quarantine is on, because no lock is reclaimed without it.
    host.write("config.toml", format!("masters = ['{}']", proxy.url()));
    let mut run = host.start("redquorum run a -- sh idle");
    host.pid("pid").await;
    let ttl = async || fleet[0].ask::<i64>("PTTL a").await;
    eventually("an extension is nearly due", async || ttl().await < 8_000).await;

    proxy.half_open();
    // The proxy must let go of the server first, or it would pass on the end of the stream.
    eventually("the proxy has disconnected", async || {
        fleet[0].ask::<String>("CLIENT LIST").await.lines().count() == 1
    })
    .await;
    fleet[0].restart().await;

    let ended = timeout(Duration::from_secs(8), run.0.wait()).await;
    assert!(
        ended.is_err(),
        "the job did not outlive the old lease: {ended:?}"
    );
    assert!(fleet[0].get("a").await.is_some());
    host.write("stop", "");
    assert_eq!(run.status().await, Some(0));
}

#[tokio::test]
async fn a_job_that_is_ended_for_lack_of_extensions_names_the_fault() {
    let (host, fleet) = Host::with_masters(1).await;
    let refusing = async {
        host.pid("pid").await;
        fleet[0].run("CONFIG SET min-replicas-to-write 1").await;
    };
    let (ran, ()) = tokio::join!(host.run("redquorum run a -- sh idle"), refusing);
    ran.gave(74, "NOREPLICAS");
}
