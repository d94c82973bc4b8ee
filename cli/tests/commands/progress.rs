//! With default settings, a working quorum is enough to start a job and to keep it running.

use std::process::Stdio;

use futures::future::join_all;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;
use tokio::time::timeout;

use crate::support::fleet::Fleet;
use crate::support::proxy::Flow;
use crate::support::wait::eventually;
use crate::{SECOND, redquorum};

#[tokio::test]
async fn p2_one_of_six_hosts_runs_the_job_beside_a_hung_master() {
    let mut fleet = Fleet::start(3).await;
    let proxies = fleet.proxies().await;
    for proxy in &proxies {
        proxy.requests(Flow::Delay(SECOND / 100));
    }
    fleet[2].stop();
    for job in 0..5 {
        let line = format!("run job{job} --once-per 7d --wait 0s -- echo runs");
        let arguments: Vec<_> = line.split(' ').collect();
        let hosts = join_all((0..6).map(async |host| {
            // Hosts are close to different masters, so votes are often split.
            let mut urls = fleet.urls();
            urls[host % 2] = proxies[host % 2].url();
            let mut command = redquorum(&fleet, &arguments);
            command.env("REDQUORUM_MASTERS", urls.join(","));
            command.output().await.unwrap()
        }))
        .await;
        let mut results: Vec<_> = hosts
            .iter()
            .map(|host| (host.status.code(), host.stdout == b"runs\n"))
            .collect();
        results.retain(|result| *result != (Some(75), false));
        assert_eq!(results, [(Some(0), true)], "{hosts:#?}");
    }
}

#[tokio::test]
async fn p1_a_job_survives_a_restart_that_leaves_connections_half_open() {
    let mut fleet = Fleet::start(1).await;
    let proxy = fleet.proxies().await.remove(0);
    // The quarantine is on, because no lock is reclaimed without it.
    let mut command = Command::new(env!("CARGO_BIN_EXE_redquorum"))
        .env("REDQUORUM_MASTERS", proxy.url())
        .args(["run", "a", "--", "sh", "-c", "echo runs; read line"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut input = command.stdin.take().unwrap();
    let mut lines = BufReader::new(command.stdout.take().unwrap()).lines();
    let started = timeout(30 * SECOND, lines.next_line()).await.unwrap();
    assert_eq!(started.unwrap().as_deref(), Some("runs"));
    let ttl = async || fleet[0].ask::<i64>("PTTL a").await;
    eventually("an extension is nearly due", 10 * SECOND, async || {
        ttl().await < 8_000
    })
    .await;

    proxy.half_open();
    // The proxy must let go of the server first, or it would pass on the end of the stream.
    eventually("the proxy has disconnected", 10 * SECOND, async || {
        fleet[0].ask::<String>("CLIENT LIST").await.lines().count() == 1
    })
    .await;
    fleet[0].restart().await;

    let ended = timeout(8 * SECOND, command.wait()).await;
    assert!(
        ended.is_err(),
        "the job did not outlive the old lease: {ended:?}"
    );
    assert!(fleet[0].get("a").await.is_some());
    input.write_all(b"\n").await.unwrap();
    assert_eq!(command.wait().await.unwrap().code(), Some(0));
}
