//! From `docs/tutorial.md`: a holder that was frozen has lost its lock, and does not write.

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let builder = redquorum::Builder::from_env()?;
    let redlock = builder.key_prefix("lock:").connect().await?;
    let selling = redlock.lock("stock:42").run(async |lease| {
        println!("press Enter");
        std::io::stdin().read_line(&mut String::new())?;
        lease.reserve(std::time::Duration::from_secs(1)).await?;
        println!("sold");
        anyhow::Ok(())
    });
    selling.await
}
