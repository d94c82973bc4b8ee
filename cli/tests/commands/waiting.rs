//! What `run` does before it has the lock, and how long the lock lasts.

use futures::future::join_all;
use rustix::process::Signal;

use crate::shell::Host;
use crate::support::fleet::Fleet;
use crate::support::proxy::{Flow, Proxy};
use crate::support::wait::eventually;

#[tokio::test]
async fn a_waiter_says_what_it_waits_for() {
    let (host, fleet) = Host::with_masters(1).await;
    let _holder = host.start("redquorum run a --owner web-1 -- sh idle");
    host.pid("pid").await;
    let protected = Fleet::start_with(1, &["--requirepass", "right"]).await;
    let closed = Proxy::in_front_of(fleet[0].addr()).await;
    let silent = Proxy::in_front_of(fleet[0].addr()).await;
    closed.refuse().await;
    silent.both(Flow::BlackHole);
    host.write(
        "young.toml",
        format!("masters = {:?}\nttl = '1h'", fleet.urls()),
    );
    let cases = [
        (String::new(), "waiting for \"a\": held by web-1".to_owned()),
        ("--json".into(), "{\"notice\":\"waiting for".into()),
        ("--verbose".into(), "DEBUG".into()),
        ("-c young.toml".into(), "in quarantine for another".into()),
        (
            format!("-q -m redis://:hunter2@{}", protected[0].addr()),
            "WRONGPASS".into(),
        ),
        (format!("-m {}", closed.url()), closed.addr().to_string()),
        (format!("-m {}", silent.url()), silent.addr().to_string()),
    ];
    join_all(
        cases
            .iter()
            .enumerate()
            .map(async |(number, (flags, expected))| {
                let log = format!("log{number}");
                let waiter = host.start(&format!("redquorum run a {flags} -- true 2>{log}"));
                host.wait_for(&log, expected).await;
                waiter.signal(Signal::TERM);
                assert_eq!(waiter.status().await, Some(143));
                assert!(!host.read(&log).contains("hunter2"));
            }),
    )
    .await;
    let (quiet, json) = tokio::join!(
        host.run("redquorum run a -w 1s -q -- true"),
        host.run("redquorum run a -w 1s --json -- true")
    );
    assert_eq!(quiet.gave(75, "").err, "");
    assert!(json.gave(75, "").json()["error"].is_string());
}

#[tokio::test]
async fn a_nested_run_is_refused_only_if_it_would_deadlock() {
    let (host, _fleet) = Host::with_masters(3).await;
    for (outer, inner, deadlocks) in [
        ("a", "a -q", true),
        ("a -- redquorum run b", "a", true),
        ("a --shared", "a", true),
        ("a", "a --shared", true),
        ("a --permits 1", "a --permits 1", true),
        ("a --permits 2", "a --permits 2", false),
        ("a --shared", "a --shared", false),
        ("a", "a --key-prefix other:", false),
    ] {
        let ran = host
            .run(&format!(
                "redquorum run {outer} -- redquorum run {inner} -- echo ran"
            ))
            .await;
        if deadlocks {
            ran.gave(75, "deadlock");
        } else {
            ran.gave(0, "ran");
        }
    }
}

#[tokio::test]
async fn a_refused_or_cancelled_run_leaves_no_key() {
    let (host, fleet) = Host::with_masters(1).await;
    host.run("redquorum run load-scripts -- true")
        .await
        .gave(0, "");
    // Whether the release is sent before the exit is a race, so there are several runs.
    let check = async |number| {
        let name = format!("lock{number}");
        let proxy = Proxy::in_front_of(fleet[0].addr()).await;
        proxy.hold_requests_with(&name);
        let (wait, status) = if number < 6 { ("0s", 69) } else { ("1h", 143) };
        let flags = format!("-m {} --ttl 1h --wait {wait}", proxy.url());
        let run = host.start(&format!(
            "redquorum run {name} {flags} -- true 2>err{number}"
        ));
        // Half of the masters stall. On the others only one connection does, which the command
        // replaces.
        if number % 2 == 0 {
            eventually("the take is held", async || proxy.is_holding()).await;
            proxy.hold_requests();
        }
        if status == 143 {
            host.wait_for(&format!("err{number}"), "waiting").await;
            run.signal(Signal::TERM);
        }
        assert_eq!(run.status().await, Some(status));
        proxy.release_held();
        let is_drained = async || proxy.open_connections() == 0;
        eventually("all has arrived", is_drained).await;
        fleet.assert_free(&name).await;
    };
    join_all((0..8).map(check)).await;
    let counted = async || {
        fleet[0]
            .keys()
            .await
            .iter()
            .any(|key| key.starts_with(b"{lock"))
    };
    eventually("the late takes were executed", counted).await;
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
    host.run("redquorum who nightly").await.gave(0, "22h 59m");
    host.run("redquorum run other --wait 0s -- echo done")
        .await
        .gave(0, "done");
}

#[tokio::test]
async fn a_ttl_of_days_needs_no_other_setting() {
    let (host, _fleet) = Host::with_masters(1).await;
    host.run("redquorum run a --ttl 2d -- true")
        .await
        .gave(0, "");
    host.run("echo 'max-ttl = \"1day\"' >> config.toml; redquorum run a -- true")
        .await
        .gave(0, "");
}

#[tokio::test]
async fn the_default_quarantine_covers_the_lease_of_a_job() {
    let (host, fleet) = Host::with_masters(1).await;
    let _run = host.start("redquorum run a -- sh idle");
    host.pid("pid").await;
    let left: i64 = fleet[0].ask("PTTL a").await;
    assert!((0..=10_000).contains(&left), "{left}");
}

#[tokio::test]
async fn a_short_ttl_does_not_shorten_the_quarantine() {
    let (host, fleet) = Host::with_masters(1).await;
    let masters = fleet.urls();
    host.write("config.toml", format!("masters = {masters:?}\nttl = '30m'"));
    let ran = host.run("redquorum run a --ttl 10s -w 0s -- true").await;
    ran.gave(69, "in quarantine").gave(69, " min ");
}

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
async fn a_long_ttl_is_named_as_the_cause_of_a_quarantine() {
    for (setting, flag, cause) in [
        ("", "--ttl 1h", "`ttl` of 60 min"),
        ("ttl = '1h'", "", "`ttl` of 60 min"),
        ("max-ttl = '1h'", "", "`max_ttl` of 60 min"),
    ] {
        let (host, fleet) = Host::with_masters(1).await;
        host.write(
            "config.toml",
            format!("masters = {:?}\n{setting}", fleet.urls()),
        );
        let _waiter = host.start(&format!("redquorum run a {flag} -- true 2>log"));
        for wait in ["0s", "1m"] {
            let command = format!("redquorum run a {flag} -w {wait} -- true");
            host.run(&command)
                .await
                .gave(69, cause)
                .gave(69, "--time-limit");
        }
        host.wait_for("log", cause).await;
        host.wait_for("log", "--time-limit").await;
    }
}
