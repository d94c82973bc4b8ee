//! The program of the README: runs a section under a lock.
//!
//!     REDQUORUM_MASTERS=redis://127.0.0.1:6379 cargo run --example basic

use std::time::Duration;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    // In production, list three or five masters. Build this once, and share clones.
    let masters = std::env::var("REDQUORUM_MASTERS").unwrap_or("redis://127.0.0.1:6379".into());
    let redlock = redquorum::Redlock::builder()
        .masters(masters.split(','))
        .key_prefix("lock:") // keeps locks apart from your other keys
        .build()?;

    // Waits for the lock, extends it while the section runs, and stops the section if the lock is lost.
    let updating = redlock.lock("stock:42").run(async |lease| {
        lease.ensure(Duration::from_secs(1))?; // enough of the lease is left for the write
        anyhow::Ok("the stock is updated")
    });
    println!("{}", updating.await?);

    redlock.drain(Duration::from_secs(5)).await?;
    Ok(())
}
