//! When `run` warns of a master that can evict keys, and when it refuses one.

use crate::shell::Host;
use crate::support::fleet::Fleet;

const EVICTS: &str = "maxmemory-policy allkeys-lru can evict markers";

async fn cache(policy: &str, maxmemory: &str) -> (Host, Fleet) {
    let options = [
        "--maxmemory-policy",
        policy,
        "--maxmemory",
        maxmemory,
        "--appendonly",
        "yes",
    ];
    let fleet = Fleet::start_with(1, &options).await;
    (Host::new(&fleet.urls()), fleet)
}

#[tokio::test]
async fn run_warns_once_of_a_master_that_can_evict() {
    let (host, fleet) = cache("allkeys-lru", "100mb").await;
    for (arguments, warnings) in [
        ("a", 1),
        ("b --shared", 1),
        ("c --verbose", 1),
        ("f --quiet", 0),
        ("g --json", 0),
    ] {
        let script = format!("redquorum run {arguments} -- sh -c 'exit 7'");
        let ran = host.run(&script).await.gave(7, "");
        let lines: Vec<_> = ran
            .err
            .lines()
            .filter(|line| line.contains(EVICTS))
            .collect();
        assert_eq!(lines.len(), warnings, "{arguments}: {ran:?}");
        let master = fleet[0].addr().to_string();
        assert!(lines.iter().all(|line| line.contains(&master)), "{ran:?}");
        assert_eq!(ran.out, "");
    }

    // The warning does not wait for the end of the job.
    let _run = host.start("redquorum run h -- sh idle 2>err");
    host.wait_for("err", EVICTS).await;
}

#[tokio::test]
async fn a_job_or_a_minimum_hold_is_refused_where_its_key_can_be_evicted() {
    let (host, _fleet) = cache("allkeys-lru", "100mb").await;
    for flag in ["--once-per 1d", "--min-hold 1h"] {
        let run = format!("redquorum run a {flag} -q");
        let refused = host.run(&format!("{run} -- echo ran")).await;
        let refused = refused.gave(69, "volatile-lru").gave(69, "eviction");
        assert_eq!(refused.out, "");
        let accepted = format!("{run} --accept-risk eviction -- true");
        host.run(&accepted).await.gave(0, "").assert_no_warning();
    }
}

#[tokio::test]
async fn a_master_that_loses_nothing_gets_no_warning() {
    for (policy, maxmemory, shown) in [
        ("allkeys-lru", "0", "evicts nothing"),
        ("volatile-lru", "100mb", "put back from the ledger"),
    ] {
        let (host, _fleet) = cache(policy, maxmemory).await;
        let ran = host.run("redquorum run a --once-per 1d -- true").await;
        ran.gave(0, "").assert_no_warning();
        let status = host.run("redquorum status").await;
        status.gave(0, shown).without("can evict");
    }
}
