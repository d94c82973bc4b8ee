//! A service that is tested without Redis: its masters are in the memory of the test.
//!
//!     cargo run --example tested --features testing

use std::time::Duration;

use redquorum::{LockError, MemoryMaster, Redlock};

/// The service: a counter that only one task writes at a time.
async fn count(redlock: &Redlock, counter: &mut u32) -> Result<u32, LockError> {
    let lock = redlock.lock("counter").wait(Duration::from_secs(1)).await?;
    *counter += 1;
    drop(lock);
    Ok(*counter)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let masters: Vec<_> = (1..=3)
        .map(|n| MemoryMaster::new(format!("m{n}")))
        .collect();
    let redlock = Redlock::builder()
        .key_prefix("lock:")
        .memory_masters(&masters)
        .connect()
        .await?;
    let mut counter = 0;

    assert_eq!(count(&redlock, &mut counter).await?, 1);

    masters[0].kill(); // one of three may be down
    assert_eq!(count(&redlock, &mut counter).await?, 2);

    masters[1].stall(); // two may not
    let refused = count(&redlock, &mut counter).await.unwrap_err();
    assert!(matches!(refused.cause(), LockError::NoQuorum { .. }));
    println!("the service works with one master less, and says so with two less: {refused}");
    Ok(())
}
