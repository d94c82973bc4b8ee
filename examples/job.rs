//! A daily job that cron starts on any number of hosts. One of them runs it; if that one fails or
//! dies, another takes over. Each host exits with 0 only once some host has written that day's
//! report. It is not async.
//!
//!     redis-server --port 7001 --dir "$(mktemp -d)" --appendonly yes &
//!     REDQUORUM_MASTERS=redis://127.0.0.1:7001 cargo run --example job -- /tmp/report.txt
//!
//! Start it twice. On a server that has just started, the job begins after 11 s. To try again on
//! the same day, start a new server. `redis-cli -p 7001 shutdown` stops this one. In production,
//! list three or five masters, and keep their append-only file on: it is where they remember the
//! run.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use redquorum::blocking::block_on;
use redquorum::{Builder, Outcome, Redlock, RunHandle};

fn main() -> anyhow::Result<()> {
    let path = PathBuf::from(std::env::args_os().nth(1).context("usage: job FILE")?);
    // Cron won't start it again today, so it outwaits an outage too.
    let builder = Builder::from_env()?.wait(Duration::from_secs(3600));
    let redlock = block_on(builder.key_prefix("lock:").connect())?;
    let result = daily(&redlock, &path);
    // A release that is not confirmed changes nothing about the job's result.
    if let Err(error) = block_on(redlock.drain(Duration::from_secs(5))) {
        eprintln!("{error}");
    }
    result
}

fn daily(redlock: &Redlock, path: &Path) -> anyhow::Result<()> {
    let hour = Duration::from_secs(3600);
    // The wait outlasts another host's run, so that this host can take over.
    let request = redlock.lock("report").wait(hour);
    let job = request.once_every(24 * hour).until_success();
    match block_on(job.run(async |run| write_report(&run, path)))? {
        Outcome::Ran(()) => println!("the report is written"),
        Outcome::AlreadyRan => println!("today's report was written before"),
    }
    Ok(())
}

/// The lock is extended while this blocks. A run may stop anywhere and be repeated, so it publishes
/// its result in one last step.
fn write_report(run: &RunHandle, path: &Path) -> anyhow::Result<()> {
    let mut report = String::new();
    for page in 1..=3 {
        println!("computing page {page}");
        std::thread::sleep(Duration::from_secs(1)); // your work
        report += &format!("page {page}\n");
    }
    // Nothing stops blocking code when its lock is lost, so ask before you write.
    block_on(run.reserve(Duration::from_secs(5)))?;
    let draft = path.with_extension("draft");
    std::fs::write(&draft, report).with_context(|| format!("can't write {draft:?}"))?;
    Ok(std::fs::rename(draft, path)?)
}
