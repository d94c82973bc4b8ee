//! A program that returns from `main` on an error. It logs as the manual advises.

use std::io;

use anyhow::{Result, bail};
use redquorum::Redlock;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::prelude::*;

use crate::client;
use crate::exporters::Slow;
use crate::handler::unlock;

#[tokio::main]
pub async fn run(loses_lock: bool) -> Result<()> {
    let (writer, _flushes_when_dropped) = tracing_appender::non_blocking(io::stdout());
    let log = tracing_subscriber::fmt::layer().with_writer(writer);
    let subscriber = tracing_subscriber::registry().with(Slow).with(log);
    subscriber.with(LevelFilter::INFO).init();

    if loses_lock {
        work_and_settle(&client("URL")?).await
    } else {
        // A request that fails needs no help.
        work(&client("DOWN")?).await
    }
}

/// Call this before you drop the writer's guard, or shut an exporter down.
async fn work_and_settle(redlock: &Redlock) -> Result<()> {
    let result = work(redlock).await;
    redlock.settled().await;
    result
}

async fn work(redlock: &Redlock) -> Result<()> {
    let guard = redlock.lock("last words").try_once().await?;
    tokio::spawn(unlock(client("URL")?, "last words".into()));
    bail!(guard.lost().await)
}
