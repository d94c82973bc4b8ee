//! Work that may stop halfway: after Ctrl-C, the next run gets the lock at once.
//!
//!     redis-server --bind 127.0.0.1 --save '' &
//!     cargo run --example interrupted
//!
//! `REDQUORUM_MASTERS` names other servers.

use std::time::Duration;

use redquorum::Redlock;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt::init();
    let masters = std::env::var("REDQUORUM_MASTERS").unwrap_or("redis://127.0.0.1".into());
    let builder = Redlock::builder().masters([masters]);
    let redlock = builder.key_prefix("lock:").connect().await?;
    import_until_ctrl_c(&redlock).await
}

async fn import_until_ctrl_c(redlock: &Redlock) -> anyhow::Result<()> {
    let importing = redlock.lock("import").run(async |_lease| import().await);
    let result = tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => Err(anyhow::anyhow!("interrupted")),
        result = importing => result,
    };
    // The section has been dropped. This waits for the release of its lock.
    redlock.drain(Duration::from_secs(2)).await?;
    result
}

async fn import() -> anyhow::Result<()> {
    for batch in 1..=100 {
        println!("importing batch {batch}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}
