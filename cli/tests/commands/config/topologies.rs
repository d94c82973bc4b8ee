//! A cluster and a Sentinel group are named by variables or flags, without a config file.

use super::from_env::service_command;
use crate::shell::Host;
use crate::support::sentinels::{GROUP, Group};
use crate::support::shards::Shards;
use crate::support::{self, client};

const QUICK: &str = "?restart_quarantine=false";

/// The settings as variables, and as flags.
fn spellings(settings: [(&str, &str); 2]) -> [String; 2] {
    let variables = settings.map(|(name, value)| {
        let name = name.to_uppercase().replace('-', "_");
        format!("REDQUORUM_{name}='{value}'")
    });
    let flags = settings.map(|(name, value)| format!("--{name} '{value}'"));
    [
        format!("REDQUORUM_CONFIG= {} redquorum", variables.join(" ")),
        format!("REDQUORUM_CONFIG= redquorum {}", flags.join(" ")),
    ]
}

async fn assert_shares_locks(service: redquorum::Redlock, settings: [(&str, &str); 2]) {
    let host = Host::new(&[]);
    let _held = service.lock("held").await.unwrap();
    let [by_variables, by_flags] = spellings(settings);
    for command in [&by_variables, &by_flags] {
        let busy = host.run(&format!("{command} run held -n -- true")).await;
        busy.gave(75, "");
        // The advice must work in a shell that names other masters.
        let failing = format!("{command} run job --once x -- false");
        let failed = host.run(&failing).await.gave(1, "redquorum unlock");
        let advice = &failed.err[failed.err.find("redquorum unlock").unwrap()..];
        let advice = advice.lines().next().unwrap();
        let other = format!("REDQUORUM_MASTERS=unix:///none {advice} --yes");
        let [urls, second] = settings.map(|(_, value)| value);
        let secrets = format!("NODE_URLS='{urls}' SENTINEL_URLS='{urls}' MASTER_URL='{second}'");
        let exported = by_variables.strip_suffix("redquorum").unwrap();
        let script = format!("export {exported} {secrets}; {other}");
        let unlocked = host.run(&script).await;
        unlocked.gave(0, "removed 1");
    }
    let variables = by_variables.strip_suffix("redquorum").unwrap();
    let library = format!("{variables} {}", service_command());
    let status = host.run(&library).await.json();
    assert_eq!(status["quorum"], true, "{status}");
}

#[tokio::test]
async fn a_cluster_is_named_by_variables_or_flags() {
    let shards = Shards::start(3, 0).await;
    let service = client::connect(support::builder().cluster(shards.urls(), 3)).await;
    let nodes = shards.urls().join(&format!("{QUICK},")) + QUICK;
    assert_shares_locks(service, [("cluster", &nodes), ("cluster-masters", "3")]).await;
}

#[tokio::test]
async fn a_sentinel_group_is_named_by_variables_or_flags() {
    let group = Group::start().await;
    let (master, sentinels) = (format!("redis://{GROUP}{QUICK}"), group.sentinel_urls());
    let service = client::connect(support::builder().sentinel(&master, &sentinels)).await;
    let sentinels = sentinels.join(",");
    let settings = [("sentinels", &*sentinels), ("sentinel-master", &master)];
    assert_shares_locks(service, settings).await;
}

#[tokio::test]
async fn the_refusals_of_a_cluster_node_and_a_sentinel_name_the_variables() {
    let (shards, group) = tokio::join!(Shards::start(1, 0), Group::start());
    for (url, remedy) in [
        (&shards.urls()[0], "REDQUORUM_CLUSTER_MASTERS"),
        (&group.sentinel_urls()[0], "REDQUORUM_SENTINEL_MASTER"),
    ] {
        let host = Host::new(std::slice::from_ref(url));
        let refused = host.run("redquorum run a --wait 0s -- true").await;
        refused.gave(69, remedy);
    }
}

#[tokio::test]
async fn an_incomplete_or_mixed_setting_is_refused_by_name_and_without_its_password() {
    let host = Host::new(&[]);
    let url = "redis://:hunter2@127.0.0.1:1";
    for (variables, message) in [
        ("CLUSTER=$U", "REDQUORUM_CLUSTER_MASTERS"),
        ("CLUSTER_MASTERS=3", "set REDQUORUM_CLUSTER "),
        ("CLUSTER=$U CLUSTER_MASTERS=$U", "a number from 1 to 64"),
        ("CLUSTER=$U CLUSTER_MASTERS=0", "a number from 1 to 64"),
        ("CLUSTER=$U CLUSTER_MASTERS=65", "a number from 1 to 64"),
        ("CLUSTER=$U CLUSTER_MASTERS=\\\"3\\\"", "the bare value"),
        ("CLUSTER=x$U CLUSTER_MASTERS=3", "REDQUORUM_CLUSTER"),
        ("CLUSTER=, CLUSTER_MASTERS=3", "REDQUORUM_CLUSTER"),
        ("SENTINELS=$U", "REDQUORUM_SENTINEL_MASTER"),
        ("SENTINEL_MASTER=$U", "set REDQUORUM_SENTINELS "),
        ("SENTINELS=$U SENTINEL_MASTER=mymaster", "SENTINEL_MASTER"),
        ("SENTINELS=$U SENTINEL_MASTER=$U,$U", "one URL"),
        ("MASTERS=$U CLUSTER=$U CLUSTER_MASTERS=3", "only one of"),
    ] {
        let variables = variables.replace(' ', " REDQUORUM_");
        for (program, status) in [("redquorum status", 65), (&service_command(), 0)] {
            let script = format!("U={url}; REDQUORUM_{variables} {program}");
            let ran = host.run(&script).await.gave(status, message);
            ran.without("hunter2").without("unknown");
        }
    }
}

#[tokio::test]
async fn a_cluster_replaces_that_of_the_file_and_is_added_to_its_masters_with_a_notice() {
    let (host, fleet) = Host::with_masters(1).await;
    let shards = Shards::start(1, 0).await;
    let command = format!(
        "redquorum --cluster {} --cluster-masters 2 status",
        shards.urls()[0]
    );
    host.run(&command).await.gave(0, "using all of");
    let other = format!("cluster = {{ nodes = {:?}, masters = 5 }}", fleet.urls());
    host.write("config.toml", other + "\nrestart-quarantine = false");
    let status = host.run(&format!("{command} --json")).await.json();
    assert_eq!(status["masters"].as_array().unwrap().len(), 2, "{status}");
}

/// A provider's line is for a server that the tests lack, so this only checks that it is accepted.
#[tokio::test]
async fn each_line_for_a_provider_is_accepted() {
    let host = Host::new(&[]);
    let manual = include_str!("../../../../docs/servers.md");
    let lines = manual.lines().filter(|line| line.starts_with('|'));
    let cells = lines.filter_map(|line| line.split('|').nth(2));
    let cells = Vec::from_iter(cells.filter(|cell| cell.contains("`REDQUORUM_")));
    assert!(cells.len() > 5, "{cells:?}");
    for cell in cells {
        let variables = Vec::from_iter(cell.split('`').skip(1).step_by(2)).join(" ");
        let variables = variables.replace("HOST", "127.0.0.1").replace("PORT", "1");
        let variables = variables.replace("rediss:", "redis:");
        // The name is refused after the settings are checked, and before anything is sent.
        let name = "x".repeat(9_000);
        let script = format!("{variables} redquorum who {name}");
        host.run(&script).await.gave(65, "check the name");
    }
}
