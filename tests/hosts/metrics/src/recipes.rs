//! A monitored service that follows the manual's recipes for a lease and for locks by name. With
//! `OVERRUN`, it releases a lock only after the lock has expired.

#[allow(dead_code, reason = "the service uses only some of the recipes")]
#[path = "../../../../docs/samples/ports/mod.rs"]
mod ports;

use std::env;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use metrics_exporter_prometheus::PrometheusBuilder;
use redquorum::NamedLocks;
use tokio::time::sleep;

use ports::{guard, lease};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::main]
async fn main() -> Result<()> {
    let address: SocketAddr = env::var("METRICS_ADDRESS")?.parse()?;
    PrometheusBuilder::new()
        .with_http_listener(address)
        .install()?;
    let builder = guard::builder().masters([env::var("REDQUORUM_MASTERS")?]);
    let redlock = builder.connect().await?;
    let locks = NamedLocks::new(&redlock);

    let _lease = lease::acquire_lease(&redlock, "lease", 900 * SECOND).await?;
    locks.acquire("renewed", 30 * SECOND).await?;
    locks.acquire("left for long", 900 * SECOND).await?;
    locks.acquire("overrun", 5 * SECOND).await?;
    println!("updating the stock");
    for number in 0.. {
        sleep(3 * SECOND).await;
        locks.extend("renewed", 30 * SECOND).await?;
        // The library monitors only the longer of these.
        for ttl in [2, 12] {
            locks
                .acquire(&format!("left {number} {ttl}"), ttl * SECOND)
                .await?;
        }
        if number == 1 && env::var_os("OVERRUN").is_some() {
            locks.release("overrun").await?;
        }
        if number == 25 {
            println!("well over a minute has passed");
        }
    }
    Ok(())
}
