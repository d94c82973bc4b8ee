//! The program of the README: waits for a lock, and works under it.
//!
//! Start the masters with `make masters`, and run the `export` line that it prints. Then:
//!
//!     cargo run --example basic

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt::init();
    let builder = redquorum::Builder::from_env()?;
    let redlock = builder.key_prefix("lock:").connect().await?;

    let updating = redlock.lock("stock:42").run(async |_lease| {
        println!("the stock is updated"); // your work, however long it takes
        anyhow::Ok(())
    });
    updating.await
}
