//! `--time-limit` and `max-hold`. `Host::run` reads the job's output to its end, so it returns only
//! if no process is left.

use std::time::{Duration, Instant};

use crate::shell::Host;

#[tokio::test]
async fn a_job_that_hangs_is_ended_at_its_time_limit_and_the_wait_does_not_count() {
    let (host, _fleet) = Host::with_masters(3).await;
    // A job that ended with its lease would outlast the test's patience.
    let job = "redquorum run a --ttl 10m --time-limit 1s -q -- sh -c 'sh idle child & sh idle'";
    let began = Instant::now();
    host.run("redquorum run a --min-hold 1s -- true")
        .await
        .gave(0, "");
    let ran = host.run(job).await;
    assert!(began.elapsed() >= Duration::from_secs(2));
    ran.gave(124, "the job reached its --time-limit of 1s")
        .without("lost");
    host.run("redquorum run a --wait 0s -- true")
        .await
        .gave(0, "");
}

#[tokio::test]
async fn a_job_that_ends_in_time_keeps_its_status() {
    let (host, _fleet) = Host::with_masters(1).await;
    let job = "redquorum run a --time-limit 1h -- sh -c 'exit 7'";
    assert_eq!(host.run(job).await.gave(7, "").out, "");
    host.run("redquorum run a --time-limit forever -- true")
        .await
        .gave(0, "");
    let zero = host
        .run("redquorum run a --time-limit 0s -- echo runs")
        .await;
    assert_eq!(zero.gave(2, "forever").out, "");
}

#[tokio::test]
async fn max_hold_is_named_when_it_ends_a_job() {
    let (host, _fleet) = Host::with_masters(1).await;
    host.write("config.toml", host.read("config.toml") + "max-hold = '1ms'");
    // It only stops the extensions, so a job may use its first lease.
    host.run("redquorum run a -- sleep 0.2").await.gave(0, "");
    let ran = host.run("redquorum run a --ttl 2s -- sh idle").await;
    ran.gave(74, "`max-hold` of 1ms")
        .without("could not be extended");
}
