//! A program with Prometheus exporters and `env_logger`. It installs the recorders that its
//! arguments name, uses a lock, and prints the page of each exporter.
//!
//! With `IDLE` set, it builds its client before the recorders, and uses no lock.

mod bridge;

use std::env;
use std::time::Duration;

use metrics_exporter_prometheus as exporter_025;
use redquorum::Redlock;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    env_logger::init();
    let builder = Redlock::builder()
        .masters([env::var("URL")?])
        .key_prefix("lock:");
    let idle_client = env::var_os("IDLE").map(|_| builder.clone().build());
    let mut pages: Vec<Box<dyn Fn() -> String>> = Vec::new();
    for recorder in env::args().skip(1) {
        match recorder.as_str() {
            "0.24" => {
                let exporter = exporter_024::PrometheusBuilder::new().install_recorder()?;
                pages.push(Box::new(move || exporter.render()));
            }
            "0.25" => {
                let exporter = exporter_025::PrometheusBuilder::new().install_recorder()?;
                pages.push(Box::new(move || exporter.render()));
            }
            "0.24-to-0.25" => metrics_024::set_global_recorder(bridge::up::Bridge)?,
            "0.25-to-0.24" => metrics_025::set_global_recorder(bridge::down::Bridge)?,
            _ => return Err("no such recorder".into()),
        }
    }

    if let Some(_client) = idle_client.transpose()? {
        for page in pages {
            // This series is registered last.
            while !page().contains("redquorum_start_time_seconds") {
                std::thread::sleep(Duration::from_millis(10));
            }
            println!("{}", page());
        }
        return Ok(());
    }

    let redlock = builder.build()?;
    redlock.lock("job").await?.release().await?;
    let guard = redlock.lock("job").await?;
    guard.extend(Duration::from_secs(10)).await?;
    let rival = redlock.lock("job").wait(Duration::from_millis(200)).await;
    assert!(rival.is_err());
    redlock.settled().await;

    for page in pages {
        println!("{}", page());
    }
    guard.release().await?;
    Ok(())
}
