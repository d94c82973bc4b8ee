//! The program of the README: runs a section under a lock.
//!
//!     redis-server --port 7001 --dir "$(mktemp -d)" &
//!     REDQUORUM_MASTERS=redis://127.0.0.1:7001 cargo run --example basic
//!
//! On a server that has just started, the lock is granted after 11 s.

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt::init(); // logs why a request waits for the masters
    let masters = std::env::var("REDQUORUM_MASTERS").expect("set REDQUORUM_MASTERS");
    let redlock = redquorum::Redlock::builder()
        .masters(masters.split(','))
        .key_prefix("lock:")
        .owner("web-1") // this host or pod, which others see as the holder
        .build()?;

    // Waits for the lock, keeps it while the closure runs, and releases it.
    let updating = redlock.lock("stock:42").run(async |_lease| {
        println!("the stock is updated");
        anyhow::Ok(())
    });
    updating.await
}
