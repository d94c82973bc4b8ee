//! `examples/job.rs`: several hosts start the daily job.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use tempfile::tempdir;

use crate::masters::Masters;
use crate::program::{Log, Program};
use crate::support::wait::LIMIT;

const BEGINS: &str = "computing page 1";
const WRITTEN: &str = "the report is written";
const SKIPPED: &str = "was written before";

/// Masters as the example's header wants them. It first waits for the next day if that would begin
/// during the test.
async fn masters() -> Masters {
    let day = 86_400;
    let skew = 30;
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let left = Duration::from_secs(day - (now + skew) % day);
    if left < 3 * LIMIT {
        tokio::time::sleep(left).await;
    }
    Masters::start(&["--appendonly", "yes"]).await
}

fn hosts(count: usize, masters: &Masters, report: &Path, log: &Log) -> Vec<Program> {
    let start = |_| Program::start(masters.example("job").arg(report), log);
    (0..count).map(start).collect()
}

async fn all_succeed(hosts: Vec<Program>) {
    for mut host in hosts {
        assert!(host.exit().await.success());
    }
}

#[tokio::test]
async fn one_of_ten_hosts_runs_it_and_a_late_one_skips_it() {
    let mut masters = masters().await;
    let log = Log::new();
    let directory = tempdir().unwrap();
    let report = directory.path().join("report");
    let punctual = hosts(10, &masters, &report, &log);
    log.line_with(BEGINS).await;
    masters.with_faults(all_succeed(punctual)).await;
    let late = hosts(1, &masters, &report, &log);
    masters.with_faults(all_succeed(late)).await;
    let counts = [BEGINS, WRITTEN, SKIPPED].map(|text| log.count(text));
    assert_eq!(counts, [1, 1, 10]);
    let text = std::fs::read_to_string(report).unwrap();
    assert_eq!(text, "page 1\npage 2\npage 3\n");
}

/// The first host can't write, and the second is killed. Each further one starts during the run
/// before its own, and waits.
#[tokio::test]
async fn a_run_that_fails_or_is_killed_is_taken_over() {
    let mut masters = masters().await;
    let directory = tempdir().unwrap();
    let report = directory.path().join("report");
    let [failing_log, dying_log, log] = [(); 3].map(|()| Log::new());
    let mut failing = hosts(1, &masters, &report.join("nowhere"), &failing_log);
    failing_log.line_with(BEGINS).await;

    // A pipe that nobody reads keeps this host from finishing, however late it is killed.
    let stuck = directory.path().join("stuck.draft");
    assert!(
        Command::new("mkfifo")
            .arg(&stuck)
            .status()
            .unwrap()
            .success()
    );
    let dying = hosts(1, &masters, &stuck, &dying_log);
    masters.with_faults(dying_log.line_with(BEGINS)).await;
    let others = hosts(3, &masters, &report, &log);
    drop(dying);
    assert!(!failing[0].exit().await.success());
    assert_eq!(failing_log.count("can't write"), 1);

    masters.with_faults(all_succeed(others)).await;
    let counts = [BEGINS, WRITTEN, SKIPPED].map(|text| log.count(text));
    assert_eq!(counts, [1, 1, 2]);
    assert!(report.exists());
}
