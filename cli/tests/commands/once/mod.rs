//! `--once` and `--once-per`.

mod calendar;
mod chaos;
mod half_written_markers;
mod last_runs;
pub mod markers;
mod persistence;
mod quiet;
mod time_limit;
mod until_success;

use std::time::Duration;

use futures::future::join_all;
use rustix::process::Signal;

use crate::shell::{Host, Ran};
use crate::support::proxy::Flow;

/// Each kind of schedule, with and without `--until-success`.
const MODES: [&str; 4] = [
    "--once a:%3A",
    "--once-per 350d",
    "--once a:%3A --until-success",
    "--once-per 350d --skew 1h --until-success",
];

pub async fn run(host: &Host, arguments: &str) -> Ran {
    host.run(&format!("redquorum run {arguments}")).await
}

/// Runs the case for each mode at the same time, on a job of its own: its arguments are the job's
/// name and flags, and its name.
async fn in_each_mode(case: impl AsyncFn(&str, &str)) {
    join_all(MODES.iter().enumerate().map(async |(number, mode)| {
        let name = format!("job{number}");
        case(&format!("{name} {mode}"), &name).await;
    }))
    .await;
}

#[tokio::test]
async fn a_job_runs_once_for_each_name() {
    let (host, _fleet) = Host::with_masters(3).await;
    let mut tokens = Vec::new();
    for name in ["2027-03", "2027-04", "'a b:%'"] {
        let job = format!("job --once {name}");
        let ran = run(&host, &format!("{job} -- printenv REDQUORUM_FENCING_TOKEN")).await;
        tokens.push(ran.gave(0, "").out.trim().parse::<u64>().unwrap());
        let again = run(&host, &format!("{job} -- echo runs")).await;
        assert_eq!(again.gave(75, "has already run for").out, "");
        let again = run(&host, &format!("{job} -q -- echo runs")).await;
        assert_eq!(again.gave(75, "").err, "");
        let again = run(&host, &format!("{job} -w 1h --json -- true")).await;
        assert_eq!(again.json()["reason"], "already_ran");
    }
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

#[tokio::test]
async fn bad_once_flags_are_refused() {
    let (host, _fleet) = Host::with_masters(1).await;
    for (flags, status, text) in [
        ("--once ''", 65, "name of the run is empty"),
        ("--once '' --until-success -q", 65, "is empty"),
        ("--once a --remember 0s", 65, "can't be remembered"),
        ("--once-per 0s --until-success", 65, "100 ms to 366 days"),
        ("--once a --once-per 1d", 2, "--once-per"),
        ("--once a --skew 1s", 2, "--skew"),
        ("--once a --shared", 2, "--shared"),
        ("--once a --permits 2", 2, "--permits"),
        ("--once a --min-hold 1s", 2, "--min-hold"),
        ("--remember 1d", 2, "--once"),
        ("--remember 1d --once-per 1d", 2, "--remember"),
        ("--remember 1d --shared", 2, "--remember"),
        ("--until-success", 2, "--once"),
        ("--until-success --shared", 2, "--until-success"),
    ] {
        let ran = run(&host, &format!("job {flags} -- echo runs")).await;
        assert_eq!(ran.gave(status, text).out, "", "{flags}");
    }
    let unlock = host.run("redquorum unlock job --once '' -y").await;
    unlock.gave(65, "is empty");
}

#[tokio::test]
async fn a_signal_while_waiting_does_not_use_up_the_run() {
    let (host, fleet) = Host::with_masters(3).await;
    in_each_mode(async |job, name| {
        let holder = host.start(&format!("redquorum run {name} -- sh idle {name}"));
        host.pid(name).await;
        let waiter = host.start(&format!("redquorum run {job} -- true 2>/dev/null"));
        fleet.wait_until_queued(name, 1).await;
        for process in [waiter, holder] {
            process.signal(Signal::TERM);
            assert_eq!(process.status().await, Some(143));
        }
        run(&host, &format!("{job} -- true")).await.gave(0, "");
    })
    .await;
}

#[tokio::test]
async fn ten_hosts_run_once_per_period_and_a_failed_run_can_be_repeated() {
    let (host, _fleet) = Host::with_masters(3).await;
    // The skew puts the period's boundary half a day from now.
    let skew =
        (86_400 + 43_200 - std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() % 86_400) % 86_400;
    let job = format!(
        "redquorum run job --once-per 1d --skew {skew}s -q -- sh -c 'echo $REDQUORUM_FENCING_TOKEN >> runs; exit 3'"
    );
    let mut all = join_all((0..10).map(|_| host.run(&job))).await;
    all.sort_by_key(|ran| ran.status);
    assert!(
        all[1..]
            .iter()
            .all(|ran| ran.status == Some(75) && ran.err.is_empty()),
        "{all:?}"
    );
    host.run(&job).await.gave(75, "");
    let advice = all[0].err.split_once("period: ").unwrap().1.trim();
    host.run(&format!("{advice} --yes"))
        .await
        .gave(0, "removed 1");
    host.run(&job).await.gave(3, "");
    let tokens: Vec<u64> = host
        .read("runs")
        .lines()
        .map(|line| line.parse().unwrap())
        .collect();
    assert!(
        matches!(tokens[..], [first, second] if first < second),
        "{tokens:?}"
    );
}

#[tokio::test]
async fn p2_one_of_six_hosts_runs_the_job_beside_a_hung_master() {
    let (host, mut fleet) = Host::with_masters(3).await;
    let proxies = fleet.proxies().await;
    for proxy in &proxies {
        proxy.requests(Flow::Delay(Duration::from_millis(10)));
    }
    fleet[2].stop();
    for job in 0..5 {
        let line = format!("run job{job} --once-per 350d --wait 0s -- echo runs");
        let hosts = join_all((0..6).map(async |number| {
            // Hosts are close to different masters, so votes are often split.
            let mut urls = fleet.urls();
            urls[number % 2] = proxies[number % 2].url();
            host.run(&format!("redquorum -m {} {line}", urls.join(",")))
                .await
        }))
        .await;
        let mut results: Vec<_> = hosts
            .iter()
            .map(|ran| (ran.status, ran.out == "runs\n"))
            .collect();
        results.retain(|result| *result != (Some(75), false));
        assert_eq!(results, [(Some(0), true)], "{hosts:#?}");
    }
}
