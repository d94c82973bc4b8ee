//! A job that ten hosts start at the same time, by cron say, and that one of them runs. It is not async.
//!
//!     REDQUORUM_MASTERS=redis://127.0.0.1:6379 cargo run --example job

use std::time::Duration;

use redquorum::blocking::block_on;
use redquorum::{Outcome, Redlock, RunHandle};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let masters = std::env::var("REDQUORUM_MASTERS")?;
    let redlock = Redlock::builder()
        .masters(masters.split(','))
        .key_prefix("lock:")
        .restart_quarantine(false) // only to try it on a new server: remove it in production
        .owner(std::env::var("HOSTNAME").unwrap_or_else(|_| "a host without a name".to_owned()))
        .build()?;

    let day = Duration::from_secs(24 * 60 * 60);
    let daily = redlock.lock("report").once_every(day).until_success();
    let outcome = block_on(daily.run(async |run| report(&run)));
    block_on(redlock.settled());
    match outcome? {
        Outcome::Ran(pages) => println!("the report has {pages} pages"),
        Outcome::AlreadyRan => println!("today's report is already there"),
    }
    Ok(())
}

/// The lock is extended while this runs. If it fails, the next host tries.
fn report(run: &RunHandle) -> Result<u32, Box<dyn std::error::Error>> {
    let pages = 3;
    for page in 1..=pages {
        run.ensure(Duration::from_secs(1))?; // stop if the lock was lost
        println!("page {page}");
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(pages)
}
