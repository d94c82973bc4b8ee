//! A service with a job at 03:00 Berlin time. Of any number of replicas, one runs it each night. A
//! failed run is tried again, and a service that was down at 03:00 catches up when it starts.
//!
//!     redis-server --port 7001 --dir "$(mktemp -d)" --appendonly yes &
//!     REDQUORUM_MASTERS=redis://127.0.0.1:7001 cargo run --example scheduled
//!
//! On a server that has just started, last night's run begins after 11 s. End the service with
//! Ctrl-C and start it again, and it waits for the next night. `redis-cli -p 7001 shutdown` stops
//! the server. A copy of this program needs these dependencies too:
//!
//!     croner = { version = "5", default-features = false, features = ["jiff", "std"] }
//!     jiff = { version = "1", features = ["tzdb-bundle-always"] }

mod schedule;

use std::time::Duration;

use croner::Cron;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use redquorum::Builder;
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let redlock = Builder::from_env()?.key_prefix("lock:").connect().await?;
    let mut terminate = signal(SignalKind::terminate())?;
    let stopping = async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
        anyhow::Ok(redlock.drain(Duration::from_secs(20)).await?)
    };
    // All replicas must name their runs alike, so the zone is not the host's.
    let zone = TimeZone::get("Europe/Berlin")?;
    let now = || Timestamp::now().to_zoned_datetime(zone.clone());
    let nightly: Cron = "0 3 * * *".parse()?;
    let scheduled = schedule::keep_schedule(&redlock, &nightly, now, write_report);
    tokio::try_join!(scheduled, stopping)?;
    Ok(())
}

/// A run can fail halfway and be repeated, so this must be safe to repeat.
async fn write_report(due: &ZonedDateTime) -> anyhow::Result<()> {
    println!("writing the report of {}", due.date()); // your work
    Ok(())
}
