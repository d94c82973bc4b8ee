//! `--accept-risk` hides a warning of `run`. `strict` has its effect on `status --strict`.

use crate::shell::{Host, Ran};
use crate::support::fleet::Fleet;
use crate::support::imitation::Imitation;

const CACHE: &[&str] = &["--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"];

/// Each risk, with words of its warning.
const RISKS: [(&str, &str); 5] = [
    ("atomicity", "are not atomic"),
    ("calendar", "counts fixed periods"),
    ("eviction", "can evict locks"),
    ("identity", "can't be identified"),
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
    let fleet = Fleet::start_with(3, CACHE).await;
    let garnet = Imitation::GARNET.in_front_of(fleet[0].addr()).await;
    let kvrocks = Imitation::KVROCKS.in_front_of(fleet[1].addr()).await;
    let urls = [garnet, kvrocks, fleet[2].addr()].map(|address| format!("redis://{address}"));
    let host = Host::new(&urls);
    // A run could otherwise end before it has heard from the third master.
    host.write("config.toml", host.read("config.toml") + "quorum = 3");
    let run = async |job: &str, flags: &str| {
        let script = format!("redquorum run {job} --once-per 30d {flags} -- true");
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
    let fleet = Fleet::start_with(1, CACHE).await;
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
    let fleet = Fleet::start_with(5, CACHE).await;
    let host = Host::new(&fleet.urls());
    let mut manual = include_str!("../../../../docs/cli.md").lines();
    let sample = manual.find(|line| line.starts_with("accept-risk")).unwrap();
    host.write("config.toml", host.read("config.toml") + sample);

    let ran = host.run("redquorum run a --once-per 1d -q -- true").await;
    ran.gave(0, "").assert_no_warning();
    let status = host.run("redquorum status").await;
    status.gave(0, "appendonly yes").gave(0, "can evict locks");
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
                 max-pause, no-quarantine, odd-prefix, permissions, persistence, sentinels";
    for (command, status, place) in [
        ("redquorum --accept-risk eviction,all", 2, "--accept-risk"),
        ("REDQUORUM_ACCEPT_RISK=all redquorum", 2, "'all'"),
        ("redquorum -c bad.toml", 65, "bad.toml: `accept-risk`"),
    ] {
        let ran = host.run(&format!("{command} run a -- true")).await;
        ran.gave(status, place)
            .gave(status, known)
            .without("hunter2");
    }
}
