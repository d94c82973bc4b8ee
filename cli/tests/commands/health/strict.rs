//! `status --strict` as the check of a deployment. `accept_risk` has the risks that make it fail.

use std::time::Duration;

use redquorum::{Builder, Redlock};

use crate::shell::Host;
use crate::support::client;
use crate::support::fleet::Fleet;
use crate::support::wait::eventually;

pub(super) const STRICT: &str = "redquorum status --strict";

/// The check that the page for one server gives for its first or second pattern.
fn line_of_the_manual(pattern: usize) -> &'static str {
    let page = include_str!("../../../../docs/one-server.md");
    let mut checks = page.lines().filter(|line| line.starts_with(STRICT));
    checks.nth(pattern).unwrap()
}

/// A service on its one server, and a host that knows only that server's URL. Returns when the
/// quarantine of the new server is over for the command with these flags.
async fn one_server(service: Builder, flags: &str) -> (Host, Fleet, Redlock) {
    let fleet = Fleet::start(1).await;
    let host = Host::with_config(format!("masters = {:?}\n", fleet.urls()));
    let service = client::connect(service.masters(fleet.urls())).await;
    let status = format!("redquorum status {flags}");
    eventually("the server votes", async || {
        host.run(&status).await.status == Some(0)
    })
    .await;
    (host, fleet, service)
}

#[tokio::test]
async fn one_server_with_default_settings_passes() {
    let (host, _fleet, _service) = one_server(Redlock::builder().owner("web-1"), "").await;
    let ran = host.run(line_of_the_manual(1)).await;
    ran.gave(0, "web-1").without("warning");
}

#[tokio::test]
async fn one_server_with_a_long_ttl_passes_by_following_the_messages() {
    let service = Redlock::builder().ttl(Duration::from_secs(15 * 60));
    let flags = "--max-ttl 900s --max-pause 10s";
    let (host, _fleet, _service) =
        one_server(service.max_pause(Duration::from_secs(10)), flags).await;
    let first = host.run(STRICT).await.without("quarantine is");
    assert!(first.err.contains(&format!("(use {flags},")), "{first:?}");

    let second = host.run(&format!("{STRICT} {flags}")).await;
    second
        .gave(78, "--accept-risk max-pause)")
        .without("disagree");
    for command in [
        format!("{STRICT} {flags} --accept-risk max-pause"),
        line_of_the_manual(0).to_owned(),
        format!(
            "REDQUORUM_MAX_TTL=15m REDQUORUM_MAX_PAUSE=10s REDQUORUM_ACCEPT_RISK=max-pause {STRICT}"
        ),
    ] {
        host.run(&command).await.gave(0, "");
    }

    let settings = "max-ttl = '15m'\nmax-pause = '10s'\naccept-risk = ['max-pause']";
    host.write("config.toml", host.read("config.toml") + settings);
    let beside_a_job = format!("REDQUORUM_MAX_TTL= redquorum run job -- {STRICT}");
    host.run(&beside_a_job)
        .await
        .gave(0, "")
        .without("disagree");
}

#[tokio::test]
async fn the_flags_of_the_warning_also_fit_a_service_with_a_short_ttl() {
    let service = Redlock::builder().ttl(Duration::from_millis(2500));
    let flags = "--max-ttl 2.5s --max-pause forever";
    let (host, _fleet, _service) = one_server(service, flags).await;
    let first = host.run(&format!("{STRICT} --max-pause 1s")).await;
    assert!(first.err.contains(&format!("(use {flags},")), "{first:?}");
    host.run(&format!("{STRICT} {flags}")).await.gave(0, "");
}

#[tokio::test]
async fn the_quarantine_must_be_on_and_a_missing_quorum_comes_first() {
    let (host, mut fleet) = Host::with_masters(1).await;
    let ran = host.run(STRICT).await;
    ran.gave(78, "--accept-risk no-quarantine)");
    let json = host.run("redquorum status --json").await.gave(0, "").json();
    assert_eq!(json["unaccepted"][0]["risk"], "no-quarantine");
    fleet[0].kill();
    host.run(STRICT).await.gave(69, "");
}
