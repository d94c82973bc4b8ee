//! When `run` warns of a master that can evict locks.

use crate::shell::Host;
use crate::support::fleet::Fleet;

const EVICTS: &str = "maxmemory-policy volatile-lru can evict locks";

async fn cache(maxmemory: &str) -> (Host, Fleet) {
    let options = [
        "--maxmemory-policy",
        "volatile-lru",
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
    let (host, fleet) = cache("100mb").await;
    for (arguments, warnings) in [
        ("a", 1),
        ("b --shared", 1),
        ("c --verbose", 1),
        ("d --once-per 350d --quiet", 1),
        ("e --min-hold 1h --quiet", 1),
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
    let skipped = host.run("redquorum run e --min-hold 1h -w 0s -q -- true");
    assert_eq!(skipped.await.gave(75, "").err, "");

    // The warning does not wait for the end of the job.
    let _run = host.start("redquorum run h -- sh idle 2>err");
    host.wait_for("err", EVICTS).await;
}

#[tokio::test]
async fn without_a_memory_limit_only_status_mentions_the_policy() {
    let (host, _fleet) = cache("0").await;
    let ran = host.run("redquorum run a --once-per 1d -- true").await;
    ran.gave(0, "").assert_no_warning();
    host.run("redquorum status").await.gave(0, EVICTS);
}
