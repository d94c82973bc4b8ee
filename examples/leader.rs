//! A worker of which only the leader works. Start it in several terminals. Then kill the leader,
//! stop the server for a while, or press Ctrl-C, which lets the leader finish its batch.
//!
//!     redis-server --port 7001 --dir "$(mktemp -d)" --appendonly yes &
//!     REDQUORUM_MASTERS=redis://127.0.0.1:7001 cargo run --example leader -- worker-1
//!
//! On a server that has just started, the first leader is elected after 11 s.
//! `redis-cli -p 7001 shutdown` stops the server. In production, list three or five masters.

use std::time::Duration;

use anyhow::Context;
use redquorum::{Builder, LeaseHandle, Redlock};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let name = std::env::args().nth(1).context("usage: leader NAME")?;
    let redlock = Builder::from_env()?
        .key_prefix("lock:")
        .owner(&name) // `redquorum who worker --key-prefix lock:` shows it
        .connect()
        .await?;
    println!("{name} is a candidate");
    // `select!` would drop the worker in the middle of its batch.
    tokio::try_join!(work(&redlock, &name), drain_on_signal(&redlock))?;
    Ok(())
}

/// Works whenever this process leads, until a drain.
async fn work(redlock: &Redlock, name: &str) -> anyhow::Result<()> {
    let election = redlock.election("worker").heartbeat(Duration::from_secs(5));
    let working = election.repeat(Duration::from_secs(1), async |lease| {
        if let Err(error) = process_batch(&lease, name).await {
            eprintln!("the batch failed, and is tried again: {error}");
        }
    });
    Ok(working.await?)
}

/// This takes longer than the TTL. If the leadership is lost, it is dropped at an `.await`.
async fn process_batch(lease: &LeaseHandle, name: &str) -> anyhow::Result<()> {
    let term = lease.fencing_token().context("a leader has a term")?;
    println!("{name} in term {term}: a batch begins");
    for item in 1..=12 {
        lease.reserve(Duration::from_secs(2)).await?; // the longest that an item takes
        tokio::time::sleep(Duration::from_secs(1)).await; // your work; send the term with its writes
        println!("{name} in term {term}: item {item} of 12 is done");
        lease.beat(); // a leader that hangs is replaced
    }
    Ok(())
}

async fn drain_on_signal(redlock: &Redlock) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = terminate.recv() => {}
        interrupted = tokio::signal::ctrl_c() => interrupted?,
    }
    // Longer than a batch, and shorter than your supervisor waits before it kills the process.
    Ok(redlock.drain(Duration::from_secs(25)).await?)
}
