//! A program with OpenTelemetry, Sentry and `tracing-appender`. The variable `URL` is a server, and
//! `DOWN` an address without one.
//!
//!     telemetry compare LEVEL RUNTIME   compares its spans around a lock with those around a mutex
//!     telemetry outage|loss             ends on that error, right after the library's warning

mod exit;
mod exporters;
mod handler;

use std::env;

use anyhow::{Result, bail, ensure};
use redquorum::Redlock;
use tokio::runtime::Builder;
use tracing::level_filters::LevelFilter;

use self::exporters::Exporters;
use self::handler::{Case, Ending, Way};

fn main() -> Result<()> {
    let arguments = Vec::from_iter(env::args().skip(1));
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["compare", level, runtime] => {
            let mut builder = match runtime {
                "current-thread" => Builder::new_current_thread(),
                _ => Builder::new_multi_thread(),
            };
            let runtime = builder.enable_all().build()?;
            runtime.block_on(compare(level.parse()?))
        }
        [error] => exit::run(error == "loss"),
        _ => bail!("unknown arguments"),
    }
}

fn client(variable: &str) -> Result<Redlock> {
    let builder = Redlock::builder().masters([env::var(variable)?]);
    Ok(builder.restart_quarantine(false).build()?)
}

/// Prints the number of cases, and fails if any differs.
async fn compare(level: LevelFilter) -> Result<()> {
    let exporters = Exporters::install(level);
    let has_details = level > LevelFilter::INFO;
    let (redlock, rival) = (client("URL")?, client("URL")?);
    let (mut cases, mut differences) = (0, 0);
    for way in Way::ALL {
        for ending in Ending::ALL.into_iter().filter(|ending| way.can(*ending)) {
            let case = Case {
                way,
                ending,
                name: format!("{way:?}-{ending:?}-{}", std::process::id()),
                redlock: match ending {
                    Ending::Outage => client("DOWN")?,
                    _ => redlock.clone(),
                },
                rival: rival.clone(),
                has_details,
            };
            let expected = exporters.observe(case.around_mutex(), has_details).await?;
            let occupied = case.occupy().await?;
            case.redlock.masters().await;
            case.redlock.settled().await;
            let found = exporters.observe(case.around_lock(), has_details).await?;
            drop(occupied);
            rival.settled().await;
            cases += 1;
            if found != expected {
                differences += 1;
                eprintln!("{way:?}, {ending:?}:\n  mutex: {expected:?}\n  lock:  {found:?}");
            }
        }
    }
    println!("{cases}");
    ensure!(differences == 0, "{differences} cases differ");
    Ok(())
}
