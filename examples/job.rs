//! A job that ten hosts start at the same time, by cron say, and that one of them runs. It is not async.
//!
//!     REDQUORUM_MASTERS=redis://127.0.0.1:6379 cargo run --example job

use std::time::Duration;

use redquorum::Redlock;
use redquorum::blocking::block_on;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let masters = std::env::var("REDQUORUM_MASTERS")?;
    let redlock = Redlock::builder()
        .masters(masters.split(','))
        .key_prefix("lock:")
        .restart_quarantine(false) // only to try it on a new server: remove it in production
        .owner(std::env::var("HOSTNAME").unwrap_or_else(|_| "a host without a name".to_owned()))
        .build()?;

    let day = Duration::from_secs(24 * 60 * 60);
    let Some(run) = block_on(redlock.lock("report").once_per(day))? else {
        println!("today's report was already started");
        block_on(redlock.settled());
        return Ok(());
    };
    let lock = run.guard; // extended while the job runs
    for page in 1..=3 {
        lock.ensure(Duration::from_secs(1))?; // stop if the lock was lost
        println!("page {page}");
        std::thread::sleep(Duration::from_millis(10));
    }
    block_on(lock.release())?;
    Ok(())
}
