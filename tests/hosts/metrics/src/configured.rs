//! Connects with the settings in its arguments, and serves its metrics at `METRICS_ADDRESS`.
//!
//! Each argument is one `Redlock`, as in `masters=URL,URL key_prefix=lock: max_ttl=60`.

use std::env;
use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use metrics_exporter_prometheus::PrometheusBuilder;
use redquorum::{Builder, Redlock};

fn set(builder: Builder, setting: &str) -> Result<Builder, Box<dyn Error>> {
    let (name, value) = setting.split_once('=').ok_or("a setting needs a value")?;
    let seconds = || value.parse().map(Duration::from_secs);
    Ok(match name {
        "masters" => builder.masters([value]),
        "sentinel" => builder.sentinel("redis://mymaster", value.split(',')),
        "cluster" => {
            let (voters, nodes) = value.split_once(',').ok_or("a cluster needs nodes")?;
            builder.cluster(nodes.split(','), voters.parse()?)
        }
        "key_prefix" => builder.key_prefix(value),
        "ttl" => builder.ttl(seconds()?),
        "max_ttl" => builder.max_ttl(seconds()?),
        "max_pause" => builder.max_pause(seconds()?),
        "restart_quarantine" => builder.restart_quarantine(value.parse()?),
        "drift_factor" => builder.drift_factor(value.parse()?),
        _ => return Err(format!("{name} is not a setting").into()),
    })
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let address: SocketAddr = env::var("METRICS_ADDRESS")?.parse()?;
    PrometheusBuilder::new()
        .with_http_listener(address)
        .install()?;
    let mut clients = Vec::new();
    for settings in env::args().skip(1) {
        let builder = Redlock::builder().key_prefix("lock:");
        let redlock = settings.split(' ').try_fold(builder, set)?.build()?;
        redlock.masters().await;
        clients.push(redlock);
    }
    println!("connected");
    std::future::pending().await
}
