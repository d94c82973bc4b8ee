//! The program of the README: works under a lock, unless somebody else holds it.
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
    let redlock = builder.connect().await?;

    // Without `auto_extend`, the lock would expire after 10 s.
    let request = redlock.lock("stock:42").auto_extend();
    // Without `fail_if_busy`, the request would wait for the holder.
    let guard = match request.fail_if_busy().await {
        Ok(guard) => guard,
        Err(error) if error.is_busy() => {
            println!("skipping the work: {error}");
            return Ok(());
        }
        Err(error) => return Err(error.into()),
    };

    println!("the stock is updated"); // your work, for up to an hour

    if let Err(error) = guard.release().await {
        eprintln!("{error}"); // the lock was lost, or the server did not answer
    }
    Ok(())
}
