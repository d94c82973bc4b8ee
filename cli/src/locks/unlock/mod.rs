//! `unlock`: removes the holders of [`one`] lock or of [`many`], or a marker.

mod filter;
mod many;
mod one;

use std::io::{self, IsTerminal};

use clap::{ArgGroup, Args};
use redquorum::{HolderState, LockInfo};

use self::filter::HolderFilter;
use super::text::describe;
use super::{Context, holders};
use crate::exit::Exit;
use crate::name::Name;
use crate::output::Output;
use crate::stderr;

const SELECTING_FLAGS: [&str; 5] = ["name", "starts_with", "host", "pid", "all"];

#[derive(Args)]
#[command(group(ArgGroup::new("selection").args(SELECTING_FLAGS).required(true).multiple(true)))]
#[command(override_usage = "redquorum unlock [OPTIONS] <NAME>\n       \
    redquorum unlock [OPTIONS] <--starts-with <TEXT>|--host <HOST>|--pid <PID>|--all>")]
pub struct Unlock {
    /// Name of the lock, as `list` shows it.
    name: Option<Name>,
    /// Remove the marker of this --once run instead of the lock, so that the job can run again for
    /// that name.
    #[arg(long, value_name = "RUN", requires = "name", conflicts_with_all = ["starts_with", "all"])]
    once: Option<Name>,
    /// Free all locks whose names start with this.
    #[arg(long, value_name = "TEXT", conflicts_with = "name")]
    starts_with: Option<Name>,
    #[command(flatten)]
    filter: HolderFilter,
    /// Free all locks under the key prefix.
    #[arg(long, conflicts_with_all = ["name", "starts_with", "holder", "host", "pid"])]
    all: bool,
    /// Don't ask for confirmation.
    #[arg(long, short)]
    yes: bool,
}

impl Unlock {
    pub async fn run(&self, context: Context<'_>) -> Result<u8, Exit> {
        self.filter.check(self.name.as_ref())?;
        match &self.name {
            Some(name) => self.unlock_one(name, context).await,
            None => self.unlock_many(context).await,
        }
    }

    /// Shows the holders, and asks the question unless --yes is given.
    fn confirm(&self, locks: &[LockInfo], question: &str, output: Output) -> Result<(), Exit> {
        let asks = !self.yes && io::stdin().is_terminal();
        let output = Output {
            json: output.json && !asks,
            ..output
        };
        describe(locks).iter().for_each(|line| output.notice(line));
        if holders(locks).any(|holder| holder.state != HolderState::MinHold) {
            output.notice(
                "warning: a holder may still be working, and would overlap with the next one",
            );
        }
        let mut answer = String::new();
        if asks {
            let prompt = stderr::write(format!("{question} [y/N] "));
            prompt
                .and_then(|()| io::stdin().read_line(&mut answer))
                .map_err(|_| Exit::Unconfirmed)?;
        }
        let is_confirmed = self.yes || ["y", "yes"].contains(&&*answer.trim().to_ascii_lowercase());
        is_confirmed.then_some(()).ok_or(Exit::Unconfirmed)
    }
}
