//! `--accept-risk` lifts a refusal of `run`, or hides a warning. `strict` has its effect on `status --strict`.

use crate::shell::{Host, Ran};
use crate::support::fleet::Fleet;
use crate::support::imitation::Imitation;

const CACHE: [&str; 4] = ["--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"];

/// Masters that get a warning, but no refusal: they have no ledger, and have evicted nothing so far.
async fn unprotected_caches(count: usize) -> Fleet {
    let fleet = Fleet::start_with(count, &CACHE).await;
    for server in fleet.iter() {
        server.run("SET {ledger-0}:since other-data").await;
    }
    fleet
}

/// Each risk, with words of its warning.
const RISKS: [(&str, &str); 3] = [
    ("eviction", "can evict locks"),
    ("identity", "lacks replication ids"),
    ("persistence", "may forget this run"),
];

/// The risks that a successful run has warned of.
#[track_caller]
fn warnings(ran: &Ran) -> Vec<&'static str> {
    assert_eq!(ran.status, Some(0), "{ran:?}");
    let shown = RISKS.iter().filter(|(_, words)| ran.err.contains(words));
    shown.map(|(name, _)| *name).collect()
}

#[tokio::test]
async fn each_warning_names_the_flag_that_hides_it_and_no_other() {
    let fleet = unprotected_caches(1).await;
    let dragonfly = Imitation::DRAGONFLY.in_front_of(fleet[0].addr()).await;
    let host = Host::new(&[format!("redis://{dragonfly}")]);
    let run = async |job: &str, flags: &str| {
        let script = format!("redquorum run {job} --once-per 1d {flags} -- true");
        host.run(&script).await
    };
    let all = RISKS.map(|(name, _)| name);
    let first = run("first", "").await;
    assert_eq!(warnings(&first), all);
    for (name, words) in RISKS {
        let flag = format!("--accept-risk {name}");
        let warning = first.err.lines().find(|line| line.contains(words)).unwrap();
        assert_contains!(warning, &flag);
        let others = Vec::from_iter(all.into_iter().filter(|other| *other != name));
        assert_eq!(warnings(&run(name, &flag).await), others);
    }
    let last = run("last", &format!("--accept-risk {}", all.join(","))).await;
    last.gave(0, "").assert_no_warning();
}

#[tokio::test]
async fn the_flag_overrides_the_variable_and_that_the_file() {
    let fleet = unprotected_caches(1).await;
    let host = Host::new(&fleet.urls());
    host.write(
        "config.toml",
        host.read("config.toml") + "accept_risk = 'eviction'",
    );
    for (job, variable, flags, expected) in [
        ("a", "", "", &["persistence"][..]),
        ("b", "persistence", "", &["eviction"]),
        ("c", "persistence, eviction", "", &[]),
        (
            "d",
            "persistence",
            "--accept-risk eviction",
            &["persistence"],
        ),
        (
            "e",
            "",
            "--accept-risk eviction --accept-risk persistence",
            &[],
        ),
    ] {
        let run = format!("redquorum {flags} run {job} --once-per 1d --quiet -- true");
        let script = format!("REDQUORUM_ACCEPT_RISK='{variable}' {run}");
        assert_eq!(warnings(&host.run(&script).await), expected, "{script}");
    }
    // Following the advice must not bring the other warning back.
    let ran = host.run("redquorum run f --once x -- true").await;
    ran.gave(0, "--accept-risk eviction,persistence");
}

#[tokio::test]
async fn the_sample_of_the_manual_silences_cron_but_not_status_and_suits_the_library() {
    let fleet = Fleet::start_with(5, &CACHE).await;
    let host = Host::new(&fleet.urls());
    let mut manual = include_str!("../../../../docs/cli.md").lines();
    let sample = manual.find(|line| line.starts_with("accept-risk")).unwrap();
    host.write("config.toml", host.read("config.toml") + sample);

    let ran = host.run("redquorum run a --once-per 1d -q -- true").await;
    ran.gave(0, "").assert_no_warning();
    let status = host.run("redquorum status").await;
    status.gave(0, "appendonly yes");
    let config: redquorum::Config = toml::from_str(&host.read("config.toml")).unwrap();
    let redlock = config.builder().build().unwrap();
    assert_eq!(redlock.markers("a").await.unwrap().len(), 1);
}

#[tokio::test]
async fn an_unknown_risk_is_refused_with_the_known_ones() {
    let (host, _fleet) = Host::with_masters(1).await;
    host.write(
        "bad.toml",
        host.read("config.toml") + "accept-risk = ['hunter2']",
    );
    let known = "atomicity, calendar, eviction, expiry, failover, identity, insecure, key-prefix, \
                 max-pause, no-quarantine, odd-prefix, permissions, persistence, \
                 relative-name, sentinels";
    for (command, status, place) in [
        ("redquorum --accept-risk eviction,all", 2, "--accept-risk"),
        (
            "REDQUORUM_ACCEPT_RISK=all redquorum",
            2,
            "REDQUORUM_ACCEPT_RISK: ",
        ),
        ("redquorum -c bad.toml", 65, "bad.toml: `accept-risk`"),
    ] {
        let ran = host.run(&format!("{command} run a -- true")).await;
        ran.gave(status, place)
            .gave(status, known)
            .without("hunter2");
    }
    let config: redquorum::Config = toml::from_str(&host.read("bad.toml")).unwrap();
    let error = config.builder().build().unwrap_err().to_string();
    assert!(
        error.contains(known) && !error.contains("hunter2"),
        "{error}"
    );
}

#[tokio::test]
async fn one_config_file_lifts_a_refusal_in_the_command_and_in_the_library() {
    let fleet = Fleet::start(1).await;
    for imitation in [
        Imitation::GARNET,
        Imitation::KVROCKS,
        Imitation::KEYDB_ACTIVE_REPLICA,
    ] {
        let address = imitation.in_front_of(fleet[0].addr()).await;
        let host = Host::new(&[format!("redis://{address}")]);
        let connect = async || {
            let config: redquorum::Config = toml::from_str(&host.read("config.toml")).unwrap();
            config.builder().connect().await
        };
        for flags in ["", "-n -q", "--once a", "--permits 2"] {
            let run = format!("redquorum run job {flags} -- echo hello");
            let ran = host.run(&run).await.without("hello");
            let ran = ran.gave(69, "--accept-risk atomicity)");
            assert_eq!(ran.err.matches("atomicity").count(), 1, "{ran:?}");
        }
        assert!(connect().await.unwrap_err().is_permanent());

        let accepted = host.read("config.toml") + "accept-risk = ['atomicity']";
        host.write("config.toml", accepted);
        let ran = host.run("redquorum run job -- echo hello").await;
        ran.gave(0, "hello")
            .without("risk: --accept-risk atomicity)");
        connect().await.unwrap();
    }
}

#[tokio::test]
async fn the_printed_unlock_command_keeps_the_accepted_risks() {
    let (host, _fleet) = Host::with_disks(1).await;
    let flags = "--key-prefix 'my lock:' --accept-risk odd-prefix";
    let run = format!("redquorum run job {flags} --once a -- false");
    let failed = host.run(&run).await.gave(1, "redquorum unlock");
    let advice = &failed.err[failed.err.rfind("redquorum unlock").unwrap()..];
    host.run(&format!("{} --yes", advice.trim()))
        .await
        .gave(0, "");
    host.run(&run).await.gave(1, "");
}
