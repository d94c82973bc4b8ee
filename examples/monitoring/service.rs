//! A service that Prometheus can watch. It has a leader, and a worker that locks `stock` again and
//! again. `docs/monitoring.md` explains the other files of this directory.
//!
//! Copy this file to `src/main.rs` of a new package. Enable redquorum's feature `metrics`, and add
//! these dependencies:
//!
//! ```toml
//! metrics-exporter-prometheus = { version = "0.19", default-features = false, features = ["http-listener"] }
//! tokio = { version = "1", features = ["full"] }
//! tracing-subscriber = "0.3"
//! ```
//!
//! Copy `prometheus.yml` and `rules.yml` into the package's directory, and run this there:
//!
//!     redis-server --port 7001 --save "" &
//!     prometheus --config.file prometheus.yml \
//!         --web.listen-address 127.0.0.1:9090 --storage.tsdb.path "$(mktemp -d)" &
//!     export REDQUORUM_MASTERS=redis://127.0.0.1:7001 OWNER=$(hostname)
//!     cargo run
//!
//! With `WORK_SECONDS=600` the worker hangs, and 127.0.0.1:9090/alerts shows that after a minute.
//! `WAIT_SECONDS` is how long it waits for its lock, and `METRICS_ADDRESS` where it is scraped.

use std::env;
use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder};
use redquorum::Redlock;
use tokio::runtime::Runtime;
use tokio::time::sleep;

const PAUSE: Duration = Duration::from_secs(1);

fn set_up(masters: &str, owner: &str, address: SocketAddr) -> Result<Redlock, Box<dyn Error>> {
    tracing_subscriber::fmt::init();

    // Without buckets, the exporter makes summaries, which can't be added up across instances.
    // Each further bucket adds 15 series.
    let seconds = [
        0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 100.0,
        300.0, 1000.0, 3600.0,
    ];
    PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Prefix("redquorum_".into()), &seconds)?
        .with_http_listener(address)
        .install()?;

    // With `build`, the service starts and reports even while the masters are down.
    let builder = Redlock::builder().masters([masters]);
    Ok(builder.key_prefix("lock:").owner(owner).build()?)
}

fn main() -> Result<(), Box<dyn Error>> {
    let masters = env::var("REDQUORUM_MASTERS").or(Err("set REDQUORUM_MASTERS to the URLs"))?;
    let owner = env::var("OWNER").or(Err("set OWNER to the name of this instance"))?;
    let address = env::var("METRICS_ADDRESS").unwrap_or("127.0.0.1:9000".into());
    let wait = seconds("WAIT_SECONDS", 15)?;
    let work = seconds("WORK_SECONDS", 1)?;

    // Outside a runtime, the exporter starts its own thread, which no hung section can block.
    let redlock = set_up(&masters, &owner, address.parse()?)?;
    let runtime = Runtime::new()?;
    runtime.spawn(update_stock(redlock.clone(), wait, work));
    let election = redlock.election("leader");
    runtime.block_on(election.repeat(PAUSE, async |_| println!("leading")))?;
    Ok(())
}

async fn update_stock(redlock: Redlock, wait: Duration, work: Duration) {
    loop {
        let update = redlock.lock("stock").wait(wait).hold(async |_| {
            println!("updating the stock");
            sleep(work).await;
        });
        if let Err(error) = update.await {
            eprintln!("the stock was not updated: {error}");
        }
        sleep(PAUSE).await;
    }
}

fn seconds(variable: &str, default: u64) -> Result<Duration, String> {
    env::var(variable)
        .map_or(Ok(default), |text| text.parse())
        .map(Duration::from_secs)
        .map_err(|error| format!("{variable}: {error}"))
}
