//! The rules that compare the instances of a service, on real processes. Each case is a job with
//! two instances that have the usual settings, and a third.

use std::collections::BTreeSet;

use futures::future::join_all;

use super::alerts::{text, wait_for};
use super::prometheus::{Prometheus, RULES, address};
use crate::hosts::host;
use crate::program::{Log, Program};
use crate::support::fleet::Fleet;
use crate::support::port::Port;
use crate::support::sentinels::Group;
use crate::support::shards::Shards;

/// A job's name, the usual `Redlock`s, those of the third instance, and the settings that must raise
/// an alert. A bar separates `Redlock`s. Capital letters stand for servers: see `Servers::expand`.
const CASES: [(&str, &str, &str, &[&str]); 30] = [
    (
        "key_prefix",
        "ABC",
        "ABC key_prefix=locks:",
        &["key_prefix"],
    ),
    ("no key_prefix", "ABC", "ABC key_prefix=", &["key_prefix"]),
    ("masters", "ABC", "CDE", &["masters"]),
    ("one replaced", "ABC", "ABD", &["masters"]),
    ("two fewer", "ABCDE", "ABC", &["masters"]),
    ("database", "ABC", "ABC/1", &["masters"]),
    ("sentinel", "S", "T", &["server"]),
    ("cluster", "3K", "1K", &["cluster", "masters"]),
    ("ttl", "ABC", "ABC ttl=60", &["quarantine"]),
    ("max_ttl", "ABC max_ttl=60", "ABC", &["quarantine"]),
    (
        "restart_quarantine",
        "ABC",
        "ABC restart_quarantine=false",
        &["quarantine"],
    ),
    ("max_pause", "ABC max_pause=3", "ABC", &["max_pause"]),
    (
        "drift_factor",
        "S",
        "S drift_factor=0.001",
        &["drift_factor"],
    ),
    (
        "second prefix",
        "ABC|D key_prefix=b:",
        "ABC|D key_prefix=c:",
        &["key_prefix"],
    ),
    (
        "second ttl",
        "ABC|D key_prefix=b: ttl=60",
        "ABC|D key_prefix=b:",
        &["quarantine"],
    ),
    (
        "one prefix twice",
        "ABC|ABC key_prefix=b:",
        "ABC|ABC",
        &["key_prefix"],
    ),
    (
        "database, without sentinels",
        "AB sentinel=redis://X",
        "AB/1 sentinel=redis://X",
        &["masters"],
    ),
    ("one list twice", "D|E", "D|D", &["masters"]),
    ("one group twice", "S|T", "S|S", &["server"]),
    ("swapped", "ABC|D ttl=60", "ABC ttl=60|D", &["quarantine"]),
    ("one added to the first", "D|E", "DE|E", &[]),
    (
        "another service",
        "ABC key_prefix=b:",
        "CBA key_prefix=b:",
        &[],
    ),
    ("one added", "ABC", "ABCD", &[]),
    ("one left to add", "ABCD", "ABC", &[]),
    ("one down", "ABX", "XBA", &[]),
    ("one more client", "ABC", "ABC|DE key_prefix=b: ttl=60", &[]),
    (
        "ttls below max_ttl",
        "ABC max_ttl=60",
        "ABC max_ttl=60 ttl=30",
        &[],
    ),
    (
        "drift without failover",
        "ABC",
        "ABC drift_factor=0.001",
        &[],
    ),
    ("other sentinels", "S", "s", &[]),
    ("other nodes", "3K", "3k", &[]),
];

struct Servers {
    /// A to E, and then X, which is killed.
    fleet: Fleet,
    /// S and T, which have the same name.
    groups: [Group; 2],
    /// K.
    shards: Shards,
}

impl Servers {
    /// Replaces the first word by a setting. A small letter lists fewer sentinels or nodes.
    fn expand(&self, settings: &str) -> String {
        let (word, rest) = settings.split_at(settings.find(' ').unwrap_or(settings.len()));
        let masters = match word {
            "S" => format!("sentinel={}", self.groups[0].sentinel_urls().join(",")),
            "s" => format!("sentinel={}", self.groups[0].sentinel_urls()[1..].join(",")),
            "T" => format!("sentinel={}", self.groups[1].sentinel_urls().join(",")),
            "3K" | "1K" => format!("cluster={},{}", &word[..1], self.shards.urls().join(",")),
            "3k" => format!("cluster=3,{}", self.shards.urls()[2]),
            _ => {
                let (letters, database) = word.split_once('/').unwrap_or((word, "0"));
                let servers = letters
                    .chars()
                    .map(|letter| &self.fleet["ABCDEX".find(letter).unwrap()]);
                let urls = servers.map(|server| format!("{}/{database}", server.url()));
                format!("masters={}", urls.collect::<Vec<_>>().join(","))
            }
        };
        masters + &rest.replace("redis://X", &self.fleet[5].url())
    }

    async fn start_instance(&self, clients: &str) -> (Program, Port) {
        let (port, log) = (Port::reserve(), Log::new());
        let mut command = host("configured");
        command.args(clients.split('|').map(|settings| self.expand(settings)));
        let program = Program::start(command.env("METRICS_ADDRESS", address(&port)), &log);
        log.line_with("connected").await;
        (program, port)
    }
}

#[test]
fn each_setting_in_the_manuals_list_has_a_case() {
    let manual = include_str!("../../../../docs/settings.md");
    let (_, section) = manual.split_once("## Settings that must agree").unwrap();
    let (section, _) = section.split_once("\n## ").unwrap();
    let cells = section
        .lines()
        .filter_map(|row| row.strip_prefix("| ")?.split('|').next());
    let listed: Vec<_> = cells
        .flat_map(|cell| cell.split('`').skip(1).step_by(2))
        .collect();
    assert_eq!(listed.len(), 9, "{listed:?}");
    for setting in listed {
        assert!(
            CASES
                .iter()
                .any(|(job, _, _, alerts)| *job == setting && !alerts.is_empty()),
            "{setting}"
        );
    }
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn an_alert_names_the_instance_that_differs_and_its_setting() {
    let mut servers = Servers {
        fleet: Fleet::start(6).await,
        groups: tokio::join!(Group::start_with(&[]), Group::start_with(&[])).into(),
        shards: Shards::start(3, 0).await,
    };
    servers.fleet[5].kill();
    let (mut instances, mut targets, mut expected) = (Vec::new(), Vec::new(), BTreeSet::new());
    for (job, usual, third, settings) in CASES {
        let started =
            join_all([usual, usual, third].map(|clients| servers.start_instance(clients))).await;
        targets.extend(started.iter().map(|(_, port)| (job, address(port))));
        let third = address(&started[2].1);
        expected.extend(
            settings
                .iter()
                .map(|setting| format!("{job}: {third} has {setting}")),
        );
        instances.push(started);
    }

    // `settings.yml` checks the real delay.
    let rules = RULES.replacen("for: 5m", "for: 10s", 1);
    let prometheus = Prometheus::start(Port::reserve(), &rules, &targets).await;
    let alerts = |state: &str| -> BTreeSet<String> {
        let query =
            format!(r#"ALERTS{{alertname="RedquorumClientsDisagree", alertstate=~"{state}"}}"#);
        let describe = |series: &serde_json::Value| {
            let [job, instance, setting] =
                ["job", "instance", "setting"].map(|label| text(&series["metric"][label]));
            format!("{job}: {instance} has {setting}")
        };
        prometheus.query(&query).iter().map(describe).collect()
    };
    wait_for("all are compared", async || {
        prometheus
            .query(r#"count by (instance) (redquorum:setting:in_use{setting="masters"})"#)
            .len()
            == targets.len()
    })
    .await;
    wait_for("they fire", async || {
        alerts("firing").is_superset(&expected)
    })
    .await;
    assert_eq!(alerts(".*"), expected);

    let rollouts =
        prometheus.query(r#"ALERTS{alertname="RedquorumRolloutUnfinished", alertstate="pending"}"#);
    let rollouts: BTreeSet<_> = rollouts
        .iter()
        .map(|series| text(&series["metric"]["job"]))
        .collect();
    assert_eq!(
        rollouts,
        ["one added", "one added to the first", "one left to add"].into()
    );
    let texts = prometheus.get("alerts", &[]).to_string();
    for summary in [
        r#"has key_prefix \"locks:\", but other instances of key_prefix have \"lock:\"."#,
        r#"has key_prefix \"c:\", but other instances of second prefix have \"b:\"."#,
        r#"has quarantine \"10s\", but other instances of max_ttl have \"60s\"."#,
    ] {
        assert!(texts.contains(summary), "{summary}: {texts}");
    }
}
