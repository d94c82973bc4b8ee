//! What `run` prints once its stderr works again.

use std::fs::File;
use std::io::read_to_string;

use nix::sys::signal::Signal::SIGXFSZ;
use rustix::process::Pid;
use serde_json::Value;

use super::helpers::case::{Case, WARNS};
use super::helpers::fault::Fault;
use crate::support::fleet::Fleet;
use crate::support::wait::eventually;

#[tokio::test]
async fn a_reader_that_returns_gets_all_lines_in_order() {
    let fleet = Fleet::start(1).await;
    let mut case = Case::new(&fleet, Fault::FullPipe, "");
    let run = case.start(WARNS, ". ./idle; exit 3").await;
    case.host.pid("pid").await;
    let pipe = File::from(case.reader.take().unwrap());
    let reading = tokio::task::spawn_blocking(|| read_to_string(pipe).unwrap());
    case.host.write("stop", "");
    assert_eq!(run.status().await, Some(3));
    let text = reading.await.unwrap();
    let positions = ["has quotes", "may forget this run", "the run failed"]
        .map(|part| text.find(part).unwrap_or_else(|| panic!("{}", text.trim())));
    assert!(positions.is_sorted(), "{}", text.trim());
}

#[tokio::test]
async fn a_log_that_has_room_again_says_that_lines_were_lost() {
    let fleet = Fleet::start(1).await;
    let mut case = Case::new(&fleet, Fault::FileSizeLimit, "--verbose");
    let run = case.start("--json", ". ./idle").await;
    case.host.pid("pid").await;
    eventually("a write fails", async || has_hit_file_limit(run.pid())).await;
    case.host.write("err", "");
    case.delete_lock().await;
    assert_eq!(run.status().await, Some(74));
    let log = case.host.read("err");
    let mut lines = log.lines().flat_map(serde_json::from_str::<Value>);
    let is_report = |notice: &str| notice.starts_with("stderr was blocked or full, so ");
    assert!(
        lines.any(|line| line["notice"].as_str().is_some_and(is_report)),
        "{log}"
    );
}

/// The signal of such a write stays pending in the thread that has blocked it.
fn has_hit_file_limit(pid: Pid) -> bool {
    let mut threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap();
    threads.any(|thread| {
        let status = std::fs::read_to_string(thread.unwrap().path().join("status"));
        let status = status.unwrap_or_default();
        let pending = status.lines().find_map(|line| line.strip_prefix("SigPnd:"));
        let pending = u64::from_str_radix(pending.unwrap_or("0").trim(), 16).unwrap();
        pending & (1 << (SIGXFSZ as u32 - 1)) != 0
    })
}
