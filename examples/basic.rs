//! Takes a lock, works under it, and releases it.
//!
//!     REDQUORUM_MASTERS=redis://127.0.0.1:6379 cargo run --example basic

use std::time::Duration;

use redquorum::{LockError, Redlock};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let masters = std::env::var("REDQUORUM_MASTERS")?;
    let redlock = Redlock::builder()
        .masters(masters.split(','))
        .key_prefix("lock:") // keeps locks apart from the application's keys
        .restart_quarantine(false) // only to try it on a new server: remove it in production
        .build()?;

    let lock = redlock
        .lock("orders:42")
        .ttl(Duration::from_secs(10))
        .await?;
    println!("locked for {:?}", lock.remaining());

    // Nobody else gets it now.
    match redlock.lock("orders:42").try_once().await {
        Err(LockError::Taken { .. }) => println!("others are refused"),
        other => panic!("{other:?}"),
    }

    lock.ensure(Duration::from_secs(5))?; // an error if less than 5 s are left
    println!("… the critical section …");
    let released = lock.release().await?;
    println!("released on {} masters", released.removed);
    Ok(())
}
