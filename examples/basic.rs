//! The program of the README: waits for a lock, and works under it.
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
    let redlock = builder.key_prefix("lock:").connect().await?;

    let updating = redlock.lock("stock:42").run(async |_lease| {
        println!("the stock is updated"); // your work, however long it takes
        anyhow::Ok(())
    });
    updating.await
}
