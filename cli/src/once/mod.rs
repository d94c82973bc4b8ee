//! `run --once` and `run --once-per`. A *marker* is a key on the masters that records a run, so
//! that no host repeats the run. A marker is *half-written* until its writer has *committed* it.
//! [`started`] runs the job, and [`blocked`] finds out why a job could not start.

pub mod blocked;
mod done;
pub mod label;
mod persistence;
mod started;

use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use redquorum::{Fenced, Kind, Once, Request, marker};

pub use self::started::StartedRun;
use crate::exit::Exit;
use crate::name::Name;
use crate::settings::{Settings, duration};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Each flag below repeats these conflicts, because clap ignores `requires` if the required flag
/// conflicts with a flag that was given.
const CONFLICTING_FLAGS: [&str; 3] = ["shared", "permits", "min_hold"];

#[derive(Args)]
pub struct OnceFlags {
    /// Run at most once for this name across all hosts, as in --once "$(date +%Y-%m)". The others
    /// exit with 75.
    ///
    /// A failed run also uses up its name, unless --until-success is set. Runs under one lock don't
    /// overlap, even with different names.
    #[arg(long, value_name = "RUN", group = "schedule", conflicts_with_all = CONFLICTING_FLAGS)]
    once: Option<String>,
    /// How long the masters remember a run of --once: from its start, or with --until-success from
    /// its end.
    #[arg(long, value_name = "DURATION", default_value = "366d", value_parser = duration, requires = "once")]
    #[arg(conflicts_with = "once_per", conflicts_with_all = CONFLICTING_FLAGS)]
    remember: Duration,
    /// Run at most once per period across all hosts. The others exit with 75.
    ///
    /// Periods count from the Unix epoch, so 1d is a UTC day and weeks begin on Thursday. For
    /// months, years and local days, use --once: a period such as 30d is refused. A failed run also
    /// uses up its period, unless --until-success is set.
    #[arg(long, value_name = "PERIOD", value_parser = duration, group = "schedule", conflicts_with_all = CONFLICTING_FLAGS)]
    once_per: Option<Duration>,
    /// Begin each period this much earlier, for hosts that start early. Default: 30s, or half the
    /// period if that is less.
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "once_per")]
    #[arg(conflicts_with = "once")]
    skew: Option<Duration>,
    /// With --once or --once-per, count a run only if the program exits with 0.
    ///
    /// If it fails or is killed, a host that is waiting or starts later runs it again. So it must
    /// be safe to repeat. A job that was cancelled, as by SIGTERM or Ctrl-C, does not count either.
    /// If its program exits with 0, the command exits with 128 + the signal's number.
    #[arg(long, requires = "schedule", conflicts_with_all = CONFLICTING_FLAGS)]
    pub until_success: bool,
    /// With --until-success, exit with N instead of 75 if the job has already succeeded, such as 0
    /// in an init container.
    ///
    /// Every host must use --until-success. A run without it is recorded before it starts, and may
    /// still be running or have failed, so its record gives 75 and an error. So does a record that
    /// the library has written.
    #[arg(long, value_name = "N", requires = "until_success", conflicts_with_all = CONFLICTING_FLAGS)]
    pub done_exit_code: Option<u8>,
}

#[derive(Clone, Copy)]
enum Schedule<'a> {
    Named(&'a str),
    Periodic(Duration),
}

/// One request for a job that must not repeat.
pub struct OnceJob<'a> {
    lock: &'a str,
    schedule: Schedule<'a>,
    flags: &'a OnceFlags,
    settings: &'a Settings,
    /// When the request was made, as time since the Unix epoch.
    requested: Duration,
}

impl<'a> OnceJob<'a> {
    /// Returns `None` if neither `--once` nor `--once-per` was given.
    pub fn new(lock: &'a str, flags: &'a OnceFlags, settings: &'a Settings) -> Option<Self> {
        let named = flags.once.as_deref().map(Schedule::Named);
        Some(Self {
            lock,
            schedule: named.or(flags.once_per.map(Schedule::Periodic))?,
            flags,
            settings,
            requested: wall_time(),
        })
    }

    /// The owner's label for this request, which with `--until-success` has a [tag](label).
    pub fn owner(&self, owner: Option<String>) -> Option<String> {
        if self.flags.until_success {
            Some(label::tagged(owner, &self.marker(), self.requested))
        } else {
            owner
        }
    }

    pub fn fenced(&self, request: Request<Fenced>) -> Once<Fenced> {
        self.with_flags(match self.schedule {
            Schedule::Named(name) => request.once(name, self.flags.remember),
            Schedule::Periodic(period) => request.once_every(period),
        })
    }

    pub fn plain(&self, request: Request) -> Once {
        self.with_flags(match self.schedule {
            Schedule::Named(name) => request.once(name, self.flags.remember),
            Schedule::Periodic(period) => request.once_every(period),
        })
    }

    fn with_flags<K: Kind>(&self, mut once: Once<K>) -> Once<K> {
        if let Some(skew) = self.flags.skew {
            once = once.skew(skew);
        }
        if self.flags.until_success {
            once.until_success()
        } else {
            once
        }
    }

    /// The name of the marker that this request would write now.
    fn marker(&self) -> Vec<u8> {
        match self.schedule {
            Schedule::Named(name) => marker::named(self.lock.as_bytes(), name.as_bytes()),
            Schedule::Periodic(length) => {
                let skew = self.flags.skew.unwrap_or(marker::default_skew(length));
                let start = marker::period_start(length, skew, self.requested, wall_time());
                marker::periodic(self.lock.as_bytes(), length, start)
            }
        }
    }

    /// The lock's name for messages, in the form that `who` accepts.
    fn name(&self) -> Name {
        Name::new(self.lock.as_bytes())
    }

    fn describe_run(&self) -> String {
        match self.schedule {
            Schedule::Named(name) => format!("for {name:?}"),
            Schedule::Periodic(_) => "in this period".to_owned(),
        }
    }

    fn already_ran(&self) -> Exit {
        let (lock, run) = (self.name(), self.describe_run());
        if self.flags.done_exit_code.is_some() {
            Exit::Done(lock, run)
        } else {
            Exit::AlreadyRan(lock, run)
        }
    }
}

fn wall_time() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}
