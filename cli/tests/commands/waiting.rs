//! What `run` does while another holder has the lock.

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
