//! `--once`, and what it has in common with `--once-per`.

mod chaos;
mod done_exit_code;
mod half_written_markers;
pub mod markers;
mod periods;
mod persistence;
mod quiet;
mod time_limit;
mod until_success;

use futures::future::join_all;
use rustix::process::Signal;

use crate::shell::{Host, Ran};

/// Each kind of schedule, with and without `--until-success`.
const MODES: [&str; 4] = [
    "--once a:%3A",
    "--once-per 366d",
    "--once a:%3A --until-success",
    "--once-per 366d --skew 1h --until-success",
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

/// A function stands in for `date`. It answers only the question for the local month.
#[tokio::test]
async fn the_monthly_job_of_the_manual_goes_by_local_time() {
    let (host, _fleet) = Host::with_masters(1).await;
    let mut lines = include_str!("../../../../docs/jobs.md").lines();
    let recipe = lines
        .find(|line| line.starts_with("redquorum run"))
        .unwrap();
    for (month, program_status, status) in [(2, 0, 0), (3, 3, 3), (3, 0, 0), (3, 0, 75), (4, 0, 0)]
    {
        host.write("send-invoices", format!("#!/bin/sh\nexit {program_status}"));
        let date = format!(r#"date() {{ [ "$*" = +%Y-%m ] && echo 2027-0{month}; }}"#);
        let script = format!("{date}; chmod +x send-invoices; {recipe}");
        host.run(&script).await.gave(status, "");
    }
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

/// While a master hangs, a run has its lock for a second before it starts.
#[tokio::test]
async fn a_run_does_not_take_its_own_lock_for_an_obstacle() {
    let (host, mut fleet) = Host::with_disks(3).await;
    fleet[2].stop();
    in_each_mode(async |job, _| {
        let ran = run(&host, &format!("{job} -- true")).await.gave(0, "");
        ran.without("held by").without("half-written");
    })
    .await;
}
