//! From `docs/tutorial.md`: skips its work while `sell.rs` holds the lock.

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let builder = redquorum::Builder::from_env()?;
    let redlock = builder.key_prefix("lock:").connect().await?;
    let request = redlock.lock("stock:42").fail_if_busy();
    match request.hold(async |_lease| println!("restocked")).await {
        Err(error) if error.is_busy() => println!("skipped"),
        result => result?,
    }
    Ok(())
}
