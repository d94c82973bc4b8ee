//! From `docs/tutorial.md`: two processes take turns, also while two of five masters are down.

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let builder = redquorum::Builder::from_env()?;
    let redlock = builder.key_prefix("lock:").connect().await?;
    let counting = redlock.lock("count").run(async |_lease| {
        let count: u32 = std::fs::read_to_string("count")?.trim().parse()?;
        println!("read {count}");
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        std::fs::write("count", (count + 1).to_string())?;
        println!("wrote {}", count + 1);
        anyhow::Ok(())
    });
    counting.await
}
