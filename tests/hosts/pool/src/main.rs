//! A service that imports a feed again and again, unless another process is doing that. Its data
//! and its locks are on one server. It ends on SIGTERM.
//!
//!     host-pool MODE URL FEED
//!
//! While the file that `SLOW_WHILE` names exists, an import does not end. While that of
//! `IDLE_WHILE` exists, the first import does not begin.

mod old;
#[path = "../../../../docs/samples/ports/stoppable.rs"]
mod ported;

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use anyhow::bail;
use deadpool_redis::{Config, Pool, Runtime};
use redis::AsyncCommands;
use redquorum::Redlock;
use redquorum::events::Event;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

const WORK: Duration = Duration::from_millis(20);

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args: Vec<String> = std::env::args().collect();
    let [_, mode, url, feed] = &args[..] else {
        bail!("usage: host-pool MODE URL FEED");
    };
    let mut terminate = signal(SignalKind::terminate())?;
    let pool = Config::from_url(url).create_pool(Some(Runtime::Tokio1))?;
    let redlock = redlock(mode, url).await?;
    println!("started");
    wait_while("IDLE_WHILE").await?;
    let key = format!("lock:{feed}");
    loop {
        let work = import(&pool, feed);
        let has_run = match &redlock {
            Some(redlock) => ported::run_or_skip(redlock, &key, work).await,
            None => old::run_or_skip(&pool, &key, work).await,
        };
        match has_run {
            Ok(true) => println!("imported"),
            Ok(false) => println!("skipped"),
            Err(error) => println!("failed: {error}"),
        }
        tokio::select! {
            biased;
            _ = terminate.recv() => break,
            () = sleep(random_pause()) => {}
        }
    }
    if let Some(redlock) = redlock {
        redlock.drain(Duration::from_secs(30)).await?;
    }
    Ok(())
}

/// The client of a ported service, with one of the settings that the manual offers.
async fn redlock(mode: &str, url: &str) -> anyhow::Result<Option<Redlock>> {
    let builder = Redlock::builder().masters([url]).on_event(print_retry);
    let builder = match mode {
        "old" => return Ok(None),
        "ported" => builder,
        // `connect` would fail for 15 minutes after the server's start.
        "max-ttl" => return Ok(Some(builder.max_ttl(Duration::from_secs(15 * 60)).build()?)),
        "max-pause" => builder.max_pause(Duration::from_secs(3)),
        "development" => builder.restart_quarantine(false),
        _ => bail!("there is no mode {mode}"),
    };
    Ok(Some(builder.connect().await?))
}

/// Shows the tests each outage that a request waits through.
fn print_retry(event: Event<'_>) {
    if let Event::Refused(error) = event {
        println!("retrying: {error}");
    }
}

/// Counts the import in a way that loses an update if two overlap.
async fn import(pool: &Pool, feed: &str) -> anyhow::Result<()> {
    let counter = format!("imports:{feed}");
    let count: Option<u64> = pool.get().await?.get(&counter).await?;
    println!("importing");
    sleep(WORK).await;
    wait_while("SLOW_WHILE").await?;
    let count = count.unwrap_or(0) + 1;
    Ok(pool.get().await?.set(&counter, count).await?)
}

/// Waits while the file that this variable names exists.
async fn wait_while(variable: &str) -> anyhow::Result<()> {
    if let Some(file) = std::env::var_os(variable) {
        while std::fs::exists(&file)? {
            sleep(WORK).await;
        }
    }
    Ok(())
}

/// Processes with a fixed pause could fall into step, and never meet.
fn random_pause() -> Duration {
    Duration::from_millis(50 + RandomState::new().hash_one(()) % 50)
}
