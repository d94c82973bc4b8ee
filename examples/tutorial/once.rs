//! From `docs/tutorial.md`: of all processes that start within an hour, one sends the report.

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let builder = redquorum::Builder::from_env()?;
    let redlock = builder.key_prefix("lock:").connect().await?;
    let hour = std::time::Duration::from_secs(3600);
    let job = redlock.lock("report").once("send", hour);
    let sending = job.until_success().run(async |_run| {
        println!("sending");
        anyhow::Ok(())
    });
    if let redquorum::Outcome::AlreadyRan = sending.await? {
        println!("already ran");
    }
    Ok(())
}
