//! The `redquorum` command, which runs programs under locks, and shows and frees locks.
//!
//! The subcommands are in [`run`], [`status`], [`locks`] and [`top`]. Each is configured by
//! [`settings`], prints through [`output`], and fails with an [`Exit`].

// These macros block, and panic if the write fails. Print through `output`.
#![deny(clippy::print_stdout, clippy::print_stderr, clippy::dbg_macro)]

mod events;
mod exit;
mod held;
mod help;
mod job;
mod locks;
mod name;
mod once;
mod output;
mod quote;
mod resources;
mod restart;
mod risk;
mod run;
mod settings;
mod signals;
mod status;
mod stderr;
mod table;
mod top;
mod usage;
mod waiting;

use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;
use redquorum::{Config, Redlock};

use crate::exit::Exit;
use crate::output::Output;
use crate::resources::Shortage;
use crate::run::Run;
use crate::settings::Settings;

/// The layout of `redquorum --help`, which begins with examples.
const HELP: &str = "\
{about}

Examples:
  export REDQUORUM_MASTERS=redis://127.0.0.1:6379   # separate several URLs with commas
  export REDQUORUM_KEY_PREFIX=lock:                 # the same in all clients
  redquorum run report -- echo hello                # wait for the lock, run, and release
  redquorum run report -n -- echo hello             # skip the job if the lock is held

{usage-heading} {usage}

{all-args}{after-help}";

/// Run programs under distributed locks, held on a majority of independent Redis or Valkey masters.
#[derive(Parser)]
#[command(name = "redquorum", version, help_template = HELP, after_long_help = exit::HELP)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    output: Output,
}

#[derive(Subcommand)]
enum Command {
    /// Run a program while holding a lock
    ///
    /// Examples:
    ///   export REDQUORUM_MASTERS=redis://127.0.0.1:6379
    ///   export REDQUORUM_KEY_PREFIX=lock:                  # the same in all clients
    ///   redquorum run report -- echo hello                 # wait for the lock
    ///   redquorum run report -n -- echo hello              # skip the job if the lock is held
    ///   redquorum run report --once-per 1d -- echo hello   # run on one host, once a day
    ///
    /// The lock is extended until the program and its background processes have ended. If the lock
    /// is lost or can't be extended, the program and its descendants get SIGTERM, then SIGKILL.
    ///
    /// Only the program is locked: in `redquorum run job -- a && b`, your shell runs b after the
    /// release. Write `redquorum run job -- sh -c 'a && b'`, and the same for pipes and
    /// redirections.
    ///
    /// The program gets the lock's name in REDQUORUM_LOCK, the fencing token of an exclusive lock
    /// in REDQUORUM_FENCING_TOKEN, and the number of a permit in REDQUORUM_PERMIT. On masters that
    /// forbid INFO there is no fencing token.
    #[command(verbatim_doc_comment, after_long_help = help::of_run())]
    Run(Run),
    /// Check the masters and their clients. Exits with 0 if a lock can be acquired, otherwise 69.
    ///
    /// It groups the connected clients by their settings, and warns of those that have the same
    /// key prefix but can't exclude each other. That needs the permission +client|list. A client's
    /// quarantine is its max-ttl, or else its ttl.
    ///
    /// The times that it gives are for the library's locks. `run` stops its job when a quarter of
    /// the TTL is left, so it tolerates that much less: 2.5 s by default.
    #[command(after_long_help = help::of_status())]
    Status(status::Status),
    /// Show who holds a lock or its permits and since when, and when its --once or --once-per job
    /// has last succeeded and failed.
    ///
    /// Like `unlock`, it scans the masters for markers, which can take many seconds in a large
    /// database.
    #[command(after_long_help = help::WHO)]
    Who(locks::Who),
    /// List the locks that are held.
    ///
    /// Uses SCAN. Other keys, including the locks of other libraries, are not shown. The markers of
    /// --once and --once-per runs are counted by job.
    ///
    /// A key that exists on too few masters to make a quorum is a `leftover`. If leftovers leave no
    /// quorum of masters free, they block the lock although nobody holds it. `list` and `who` then
    /// show them, and `unlock` removes them. These commands ignore other leftovers.
    #[command(after_long_help = help::LIST)]
    List(locks::List),
    /// Remove a lock's holders or its minimum hold, and wake the next waiter.
    ///
    /// Shows the holders and asks for confirmation. A holder may still be working, so stop it first
    /// if you can. The markers of a job's runs stay; --once removes one.
    ///
    /// Without a name, it scans the masters as `list` does, and frees the locks that match all of
    /// --starts-with, --host, --pid and --holder. It removes only the holders that it has shown.
    #[command(after_long_help = help::UNLOCK)]
    Unlock(locks::Unlock),
    /// Watch the locks in a live table, with the stuck ones first.
    ///
    /// Samples the locks as `list` does, and shows for how long each has had the same holder and
    /// how often that changed. The key q quits. In a pipe, it prints each sample as plain lines.
    ///
    /// A holder is shown by its label, or if it has none, by a random id such as #3fa1c09b77e2. Of
    /// several holders, the oldest is shown.
    #[command(after_long_help = help::TOP)]
    Top(top::Top),
    /// Print a shell completion script.
    Completions {
        /// The shell to complete for.
        shell: Shell,
    },
    /// Internal: execute the program of `run`.
    #[command(hide = true)]
    Under(job::launch::Under),
    /// Internal: kill the job if `run` dies.
    #[command(hide = true)]
    Watchdog { supervisor: i32 },
}

fn main() -> ExitCode {
    let arguments = Arguments::try_parse_from(restart::arguments());
    let arguments = arguments.unwrap_or_else(|error| usage::explain(error).exit());
    arguments.output.start_log();
    let status = arguments.execute().unwrap_or_else(|exit| {
        if !matches!(&arguments.command, Command::Run(run) if run.is_hidden_by_quiet(&exit)) {
            let output = arguments.output;
            output.message_with_reason("error", &exit, exit.reason());
        }
        match &arguments.command {
            Command::Run(run) => run.status_of(&exit),
            _ => exit.status(),
        }
    });
    stderr::finish();
    ExitCode::from(status)
}

impl Arguments {
    fn execute(&self) -> Result<u8, Exit> {
        let output = self.output;
        let settings = &self.settings;
        if !matches!(self.command, Command::Under(_) | Command::Watchdog { .. }) {
            restart::if_needed()?;
        }
        match &self.command {
            Command::Run(run) => {
                output.start_queue().map_err(Shortage)?;
                block_on(async { run.run(&settings.config(output)?, settings, output).await })
            }
            Command::Status(flags) => block_on(async {
                let config = settings.config(output)?;
                status::show(flags, &observer(&config)?, settings, output).await
            }),
            Command::Who(who) => {
                self.judge_locks(async { who.run(self.context(&self.observer()?)).await })
            }
            Command::List(list) => {
                self.judge_locks(async { list.run(self.context(&self.observer()?)).await })
            }
            Command::Unlock(unlock) => {
                self.judge_locks(async { unlock.run(self.context(&self.client()?)).await })
            }
            Command::Top(top) => self.judge_locks(top.run(settings, output)),
            Command::Completions { shell } => {
                let mut script = Vec::new();
                clap_complete::generate(*shell, &mut Self::command(), "redquorum", &mut script);
                output::print(&script).map(|()| 0)
            }
            Command::Under(under) => {
                let failure = under.exec();
                // Queue the error, because the lock stays held while a write to stderr blocks this
                // process. If the queue's thread can't start, the error is written directly.
                let _ = output.start_queue();
                Err(failure)
            }
            Command::Watchdog { supervisor } => {
                job::watchdog::watch(*supervisor);
                Ok(0)
            }
        }
    }

    /// Runs a subcommand that says which locks are held, and warns if it may have missed some.
    fn judge_locks(&self, command: impl Future<Output = Result<u8, Exit>>) -> Result<u8, Exit> {
        let status = block_on(command)?;
        events::warn_of_other_keys(&self.settings.accepted_risks(), self.output);
        Ok(status)
    }

    fn context<'a>(&'a self, redlock: &'a Redlock) -> locks::Context<'a> {
        locks::Context {
            redlock,
            settings: &self.settings,
            output: self.output,
        }
    }

    fn client(&self) -> Result<Redlock, Exit> {
        let config = self.settings.config(self.output)?;
        build(config.builder(), &config)
    }

    fn observer(&self) -> Result<Redlock, Exit> {
        observer(&self.settings.config(self.output)?)
    }
}

/// The client of a subcommand that only looks.
fn observer(config: &Config) -> Result<Redlock, Exit> {
    build(config.builder().only_look(), config)
}

fn build(builder: redquorum::Builder, config: &Config) -> Result<Redlock, Exit> {
    let redlock = builder.on_event(events::record).build()?;
    resources::check_for_client(&redlock, config)?;
    Ok(redlock)
}

/// Runs the command on the main thread. Linux sends a child its parent-death signal as soon as the
/// spawning thread exits, so the job must be spawned by a thread that lives as long as the process.
fn block_on(command: impl Future<Output = Result<u8, Exit>>) -> Result<u8, Exit> {
    resources::check_for_runtime()?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(Shortage)?;
    let output = runtime.block_on(command);
    // Dropping the runtime would wait for a DNS lookup or a file read that hangs.
    runtime.shutdown_background();
    output
}
