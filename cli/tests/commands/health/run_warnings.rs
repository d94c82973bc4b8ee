//! What `run` says about masters that lack a feature, or can give a lock two holders.

use crate::shell::Host;
use crate::support::fleet::Fleet;
use crate::support::imitation::Imitation;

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
        ("d --once-per 366d --quiet", 1),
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

#[tokio::test]
async fn run_warns_of_a_master_that_hides_its_identity_or_promotions() {
    let fleet = Fleet::start(1).await;
    let without_ids = Imitation::without(&["run_id", "master_replid", "master_replid2"]);
    for imitation in [Imitation::DRAGONFLY, without_ids] {
        let address = imitation.in_front_of(fleet[0].addr()).await;
        let host = Host::new(&[format!("redis://{address}")]);
        let ran = host.run("redquorum run a --shared -- true").await;
        ran.gave(0, "two holders");
        let ran = host.run("redquorum run a --shared -q -- true").await;
        assert_eq!(ran.gave(0, "").err, "");
    }
}

#[tokio::test]
async fn a_server_without_ids_runs_jobs_without_a_token_and_a_missing_command_ends_the_wait() {
    let (host, fleet) = Host::with_masters(1).await;
    let kvrocks = Imitation::KVROCKS.in_front_of(fleet[0].addr()).await;
    for flags in ["", "--once-per 1d"] {
        let run = format!("redquorum run a -m redis://{kvrocks} {flags} -- true");
        host.run(&run).await.gave(0, "has no fencing token");
    }
    fleet[0].run("ACL SETUSER default -hincrby").await;
    for flags in ["", "--quiet", "--once a"] {
        let run = format!("redquorum run a {flags} -- true");
        host.run(&run).await.gave(69, "+hincrby");
    }
}

#[tokio::test]
async fn the_log_names_each_optional_command_that_is_refused() {
    let (host, fleet) = Host::with_masters(1).await;
    let acl = "ACL SETUSER default -client|tracking -subscribe -script";
    fleet[0].run(acl).await;
    let mut ran = host.run("redquorum run job --verbose -- true").await;
    for command in ["CLIENT TRACKING", "SUBSCRIBE", "SCRIPT LOAD"] {
        let line = format!("the server refused the optional command {command} cause=");
        ran = ran.gave(0, &line);
    }
}
