//! `status --strict` as the check of a deployment, and the risks that make it fail.

use std::time::Duration;

use redquorum::{Builder, Redlock};
use serde_json::json;

use crate::shell::Host;
use crate::support::client;
use crate::support::fleet::Fleet;
use crate::support::imitation::Imitation;
use crate::support::program::Program;
use crate::support::sentinels::{GROUP, Group};
use crate::support::wait::eventually;

const STRICT: &str = "redquorum status --strict";

/// The check that the porting page gives.
fn line_of_the_manual() -> &'static str {
    let page = include_str!("../../../../docs/migrating.md");
    page.lines().find(|line| line.starts_with(STRICT)).unwrap()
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
    let ran = host.run(STRICT).await;
    ran.gave(0, "web-1").without("warning");
}

#[tokio::test]
async fn a_port_passes_the_check_of_the_porting_page() {
    let service = Redlock::builder().max_pause(Duration::from_secs(3));
    let (host, _fleet, service) = one_server(service.owner("web-1"), "--max-pause 3s").await;
    let request = service.lock("job").ttl(Duration::from_secs(15 * 60));
    let _guard = request.await.unwrap();
    let ran = host.run(line_of_the_manual()).await;
    ran.gave(0, "web-1").without("disagree");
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

/// Checks that this risk alone fails `--strict`, beside the quarantine that test hosts turn off,
/// and that accepting it by name passes.
async fn assert_needs(host: &Host, risk: &str) {
    let strict = format!("{STRICT} --accept-risk no-quarantine");
    let refused = host.run(&strict).await;
    refused.gave(78, &format!("--accept-risk no-quarantine,{risk})"));
    let accepted = host.run(&format!("{strict},{risk}")).await;
    assert_eq!(accepted.gave(0, "warning: ").err, "");
    assert_eq!(host.run("redquorum status").await.gave(0, "").err, "");
}

#[tokio::test]
async fn the_risks_of_a_server_are_accepted_by_name() {
    let renamed_del = [
        "--appendonly",
        "yes",
        "--rename-command",
        "DEL",
        "",
        "--lazyfree-lazy-expire",
        "no",
    ];
    let evicts_any_key = ["--maxmemory", "1gb", "--maxmemory-policy", "allkeys-lru"];
    let fleet = Fleet::start_with(1, &evicts_any_key).await;
    assert_needs(&Host::new(&fleet.urls()), "eviction").await;

    let fleet = Fleet::start_with(1, &renamed_del).await;
    let host = Host::new(&fleet.urls());
    host.run(STRICT).await.gave(69, "--accept-risk expiry)");
    let accepting = format!("{STRICT} --accept-risk no-quarantine,expiry");
    host.run(&accepting).await.gave(0, "");

    let (host, fleet) = Host::with_masters(1).await;
    for (imitation, risk, status) in [
        (Imitation::DRAGONFLY, "identity", 78),
        (Imitation::GARNET, "atomicity", 69),
    ] {
        let address = imitation.in_front_of(fleet[0].addr()).await;
        let host = Host::new(&[format!("redis://{address}")]);
        let ran = host.run(STRICT).await;
        ran.gave(status, &format!("--accept-risk {risk})"));
    }
    fleet[0].run("ACL SETUSER default -hincrby").await;
    assert_needs(&host, "permissions").await;
}

#[tokio::test]
async fn another_services_prefix_is_accepted_by_name() {
    let (host, fleet) = Host::with_masters(1).await;
    let _other = client::connect(fleet.builder().key_prefix("other:")).await;
    assert_needs(&host, "key-prefix").await;
}

#[tokio::test]
async fn the_risks_of_a_failover_are_accepted_by_name() {
    let mut group = Group::start_as(&Program::redis(), 1, &[]).await;
    assert_needs(&Host::new(&[group.servers[0].url()]), "failover").await;

    let host = Host::new(&[]);
    let sentinels = &group.sentinel_urls()[..1];
    let sentinel =
        format!("sentinel = [{{ master = 'redis://{GROUP}', sentinels = {sentinels:?} }}]");
    host.write("config.toml", host.read("config.toml") + &sentinel);
    group.sentinels[1].kill();
    group.sentinels[2].kill();
    assert_needs(&host, "sentinels").await;
}

#[tokio::test]
async fn min_replicas_to_write_is_no_protection_before_redis_6_2_7_or_on_keydb() {
    let fleet = Fleet::start(2).await;
    let mut hosts = Vec::new();
    for imitation in [
        Imitation::REDIS_6_2_6,
        Imitation::REDIS_6_2_7,
        Imitation::KEYDB,
    ] {
        let address = imitation.in_front_of(fleet[0].addr()).await;
        hosts.push(Host::new(&[format!("redis://{address}")]));
    }
    let strict = format!("{STRICT} --accept-risk no-quarantine");
    // A server without replicas can't fail over.
    hosts[0].run(&strict).await.gave(0, "");

    fleet[1].follow(&fleet[0]).await;
    fleet[0].run("CONFIG SET min-replicas-to-write 1").await;
    eventually("6.2.7 passes", async || {
        hosts[1].run(&strict).await.status == Some(0)
    })
    .await;
    for host in [&hosts[2], &hosts[0]] {
        let ran = host.run(&strict).await;
        ran.gave(78, "min-replicas-to-write does not prevent that");
        assert_needs(host, "failover").await;
    }
}

#[tokio::test]
async fn clients_that_disagree_fail_whatever_is_accepted() {
    let (host, fleet) = Host::with_masters(1).await;
    let other_database = [format!("{}/1", fleet[0].url())];
    let _services = [
        fleet.client().await,
        client::connect(crate::support::builder().masters(other_database)).await,
    ];
    host.run("redquorum status").await.gave(0, "two holders");
    let known = host.run("redquorum status --accept-risk all").await.err;
    let all = known
        .split("any of ")
        .nth(1)
        .unwrap()
        .lines()
        .next()
        .unwrap();
    let strict = format!("{STRICT} --accept-risk '{all}'");
    let ran = host.run(&strict).await;
    ran.gave(78, "can't be accepted: a lock can get two holders");

    let json = host
        .run(&format!("{strict} --json"))
        .await
        .gave(78, "")
        .json();
    let expected = json!({ "risk": null, "warning": json["warnings"][0] });
    assert_eq!(json["unaccepted"][0], expected);
}
