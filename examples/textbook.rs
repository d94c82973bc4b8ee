//! Redlock as its description has it: five masters, a quorum, drift, a TTL, retries with a jittered
//! backoff, and a guard with its validity and its release.
//!
//! Start the five masters and set `REDQUORUM_MASTERS` as in the README. Then:
//!
//!     cargo run --example textbook
//!
//! On servers that have just started, the lock is granted after 11 s. Any two of them may be down.

use std::time::Duration;

use anyhow::Context;
use redquorum::{Builder, Retry};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt::init(); // logs why a request waits for the masters

    // Each pause is random, up to a bound that doubles: 50 ms, 100 ms, and then 200 ms.
    let retry = Retry::default()
        .attempts(10)
        .base(Duration::from_millis(50))
        .cap(Duration::from_millis(200));
    let redlock = Builder::from_env()?
        .key_prefix("lock:")
        .quorum(3)
        // The clocks may drift apart by 1 % of the TTL, plus 2 ms.
        .drift_factor(0.01)
        .drift_floor(Duration::from_millis(2))
        .retry(retry)
        .connect()
        .await?;

    // With a TTL on the request, the lock expires. Without one, it is extended until it is dropped.
    let request = redlock.lock("stock:42").ttl(Duration::from_secs(10));
    // Keep the guard in a variable: `let _ =` or `.is_ok()` would release the lock at once.
    let guard = match request.await {
        Ok(guard) => guard,
        Err(error) if error.is_busy() => {
            println!("skipped: {error}");
            return Ok(());
        }
        Err(error) => return Err(error.into()),
    };

    // The validity is the TTL, less the time that the attempt took, less the drift.
    println!("granted by {} masters", guard.granted());
    println!("valid for {} ms", guard.remaining().as_millis());

    // Nothing extends this lock, so the work must end within the validity.
    let updated = tokio::time::timeout(guard.remaining(), update_stock()).await;

    // Dropping the guard releases it too, but in the background, and without a result.
    let released = guard.release().await;
    updated.context("the lock ran out before the work was done")?;
    match released {
        Ok(_) => println!("released"),
        Err(error) => eprintln!("the work is done, but: {error}"),
    }
    Ok(())
}

async fn update_stock() {
    tokio::time::sleep(Duration::from_millis(500)).await;
    println!("the stock is updated");
}
