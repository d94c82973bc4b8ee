//! The program of the README: runs a section under a lock.
//!
//!     redis-server --bind 127.0.0.1 --save '' &
//!     cargo run --example basic
//!
//! `REDQUORUM_MASTERS` names other servers.

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt::init();
    let masters = std::env::var("REDQUORUM_MASTERS").unwrap_or("redis://127.0.0.1".into());
    let builder = redquorum::Redlock::builder().masters([masters]);
    // If you port existing locks, leave out the prefix, so that their keys stay the same.
    let redlock = builder.key_prefix("lock:").connect().await?; // 11 s on a new server

    // Waits for the lock, keeps it while the closure runs, and releases it.
    let updating = redlock.lock("stock:42").run(async |_lease| {
        println!("the stock is updated");
        anyhow::Ok(())
    });
    updating.await
}
