//! `top` shows a live table that distinguishes stuck locks from busy locks.
//!
//! One listing does not show how often a lock changes hands, nor the age of a holder without a
//! label. So `sampler` lists the locks repeatedly, and `history` compares these samples. `view` and
//! `json` render the result, and `live` keeps the table on the `screen`.

mod history;
mod json;
mod live;
mod sample;
mod sampler;
mod screen;
mod text;
mod view;

use std::ffi::OsString;
use std::io::{self, Write};
use std::num::NonZeroU64;
use std::time::{Duration, SystemTime};

use clap::Args;
use clap::builder::{NonEmptyStringValueParser, TypedValueParser};
use redquorum::Redlock;

use self::history::StatusRules;
use self::sampler::Sampler;
use self::view::{Dashboard, Health};
use crate::events;
use crate::exit::Exit;
use crate::locks::refuse_cluster_nodes;
use crate::name::Name;
use crate::output::{Output, json_line};
use crate::resources::Shortage;
use crate::settings::{self, Settings};
use crate::signals::Signals;
use crate::stderr;

const SHORTEST_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Args)]
pub struct Top {
    /// Only show locks whose name starts with this.
    prefix: Option<Name>,
    /// Time between samples, at least 100ms. It grows if sampling would take over a fifth of the
    /// time.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = interval)]
    interval: Duration,
    /// Print this many samples as plain lines, and exit.
    #[arg(long, short = 'n', value_name = "N")]
    count: Option<NonZeroU64>,
    /// A lock with the same holder for this long is `stuck` if other processes wait, and else
    /// `long`.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = settings::duration)]
    stuck_after: Duration,
    /// Locks whose name starts with this are held for ever on purpose, and never stuck. Elections
    /// don't need this. Can be repeated.
    #[arg(long, value_name = "PREFIX", value_parser = non_empty_name())]
    leader: Vec<Name>,
}

impl Top {
    pub async fn run(&self, settings: &Settings, output: Output) -> Result<u8, Exit> {
        // Block the signals before the library starts a thread, so that all threads inherit the
        // mask.
        let signals = self.is_live(output).then(Signals::listen);
        let signals = signals.transpose().map_err(Shortage)?;

        let config = settings.config(output)?;
        let redlock = crate::observer(&config)?;
        let prefix = &self.prefix.clone().unwrap_or_default();
        redlock.check_name(prefix.as_bytes())?;
        let rules = StatusRules {
            stuck_after: self.stuck_after,
            leaders: self.leader.clone(),
        };
        let sampler = Sampler::new(&redlock, prefix.as_bytes(), self.interval, rules);
        let key_prefix = config.key_prefix.as_deref().unwrap_or_default();
        let view = Dashboard::new(key_prefix, prefix, &self.leader);
        match signals {
            Some(signals) => live::show(&redlock, sampler, view, signals).await,
            None => self.print(&redlock, sampler, view, settings, output).await,
        }
    }

    fn is_live(&self, output: Output) -> bool {
        let logs_to_terminal = output.verbose && stderr::is_terminal();
        self.count.is_none() && !output.json && !logs_to_terminal && screen::is_available()
    }

    /// Prints one sample after another, until the count is reached or the reader has gone.
    async fn print(
        &self,
        redlock: &Redlock,
        mut sampler: Sampler<'_>,
        mut view: Dashboard,
        settings: &Settings,
        output: Output,
    ) -> Result<u8, Exit> {
        let mut last_error = None;
        for _ in 0..self.count.map_or(u64::MAX, NonZeroU64::get) {
            sampler.until_due().await;
            let (outcome, masters) = tokio::join!(sampler.sample(), redlock.masters());
            refuse_cluster_nodes(&masters)?;
            events::warn_of_other_keys(&settings.accepted_risks(), output);
            last_error = outcome.as_ref().err().cloned();
            view.update(outcome)?;
            view.health = Some(Health::from(&masters));

            let time = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
            let text = if output.json {
                json_line(&json::sample(&time, &view, &masters))
            } else {
                format!("{time}\n{}\n", view.plain(tokio::time::Instant::now()))
            };
            match io::stdout().write_all(text.as_bytes()) {
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(0),
                written => written.map_err(Exit::Output)?,
            }
        }
        last_error.map_or(Ok(0), |error| Err(error.into()))
    }
}

fn non_empty_name() -> impl TypedValueParser<Value = Name> {
    NonEmptyStringValueParser::new().map(|text| OsString::from(text).into())
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = settings::duration(text)?;
    if interval < SHORTEST_INTERVAL {
        return Err(format!("it must be at least {SHORTEST_INTERVAL:?}"));
    }
    Ok(interval)
}
