//! `run`: acquires a lock, runs a program, and releases the lock.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use redquorum::{
    Config, Fault, FencedGuard, Guard, LockError, LockKind, Redlock, RoundReport, Wait,
};

use crate::events;
use crate::exit::{Exit, TAKEN};
use crate::job::{Finished, Job};
use crate::output::Output;
use crate::settings::{Settings, duration, limit};
use crate::signals::Signals;
use crate::waiting::{self, Wanted};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Args)]
pub struct Run {
    /// Name of the lock.
    name: String,
    /// How long to wait for the lock, such as 0s, 30s or 5m. Default: `wait` in the config file, or forever.
    #[arg(long, short, value_name = "DURATION", value_parser = limit)]
    wait: Option<Duration>,
    /// How long the lock outlives a crash of this host. Default: `ttl` in the config file, or 10s.
    ///
    /// It does not limit the program's run time. For a longer TTL than other clients use, set `max-ttl` in all of them.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    ttl: Option<Duration>,
    /// Keep the lock through a planned failover. Default: on, unless a TTL is set.
    ///
    /// On masters that can fail over, the lock then outlives a crash of this host by another 10 to 15 s.
    #[arg(long)]
    survive_failover: bool,
    /// Keep the lock for at least this long, even if the program exits earlier.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration)]
    min_hold: Duration,
    /// Run at most once per period across all hosts. The others exit with 75.
    ///
    /// Periods count from the Unix epoch, so 1d is a UTC day. A failed run also uses up its period.
    #[arg(long, value_name = "PERIOD", value_parser = duration, conflicts_with_all = ["shared", "permits", "min_hold"])]
    once_per: Option<Duration>,
    /// Begin each period this much earlier, for hosts that start early. Default: 30s, or half the period if that is less.
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "once_per")]
    skew: Option<Duration>,
    /// Acquire a read lock: other --shared holders may run at the same time.
    #[arg(long, conflicts_with_all = ["permits", "min_hold"])]
    shared: bool,
    /// Allow up to N concurrent holders (a semaphore).
    #[arg(long, value_name = "N")]
    permits: Option<usize>,
    /// Print nothing if the lock is held or the job already ran in this period. Faults are still reported.
    ///
    /// Also hides warnings about the masters, except that they can evict the key of --once-per or --min-hold.
    #[arg(long, short)]
    quiet: bool,
    /// The program and its arguments.
    #[arg(last = true, required = true, value_name = "PROGRAM")]
    program: Vec<OsString>,
}

struct Held {
    guard: Guard,
    /// For the program's environment.
    variables: Vec<(&'static str, String)>,
    /// The lock that records this period's run.
    marker: Option<Vec<u8>>,
}

impl Held {
    fn new(guard: impl Into<Guard>, variable: Option<(&'static str, String)>) -> Self {
        Self {
            guard: guard.into(),
            variables: Vec::from_iter(variable),
            marker: None,
        }
    }

    fn fenced(guard: FencedGuard) -> Self {
        let token = guard.fencing_token().to_string();
        Self::new(guard, Some(("REDQUORUM_FENCING_TOKEN", token)))
    }
}

impl Run {
    pub async fn run(
        &self,
        config: &Config,
        settings: &Settings,
        output: Output,
    ) -> Result<u8, Exit> {
        let mut signals =
            Signals::listen().map_err(|error| Exit::program(&self.program[0], error))?;
        let redlock = self.redlock(config)?;
        let wait = match self.wait.or(config.wait) {
            None | Some(Duration::MAX) => Wait::Forever,
            Some(limit) => Wait::For(limit),
        };
        let wanted = self.wanted(&redlock);
        let held = tokio::select! {
            held = self.acquire(&redlock, wait) => held,
            () = wanted.until_deadlocked() => Err(Exit::Nested(self.name.clone())),
            never = wanted.report(wait, self.quiet, output) => match never {},
            signal = signals.next_fatal() => Err(Exit::Signal(signal)),
        };
        let is_held = held.is_ok();
        self.warn(is_held, output);
        let finished = match held {
            Ok(held) => self.run_under(held, &mut signals, settings, output).await,
            Err(exit) => Err(exit),
        };
        // A refused or cancelled attempt has keys to release too.
        redlock.settled().await;
        // A quorum may have answered before the other masters were connected.
        self.warn(is_held, output);
        finished.map(Finished::exit)
    }

    /// Prints the new warnings about masters. `--quiet` leaves those about a key that outlives the run, because nobody
    /// would notice its eviction; and only on the host that runs the job, because cron mails all output.
    fn warn(&self, is_held: bool, output: Output) {
        let leaves_key = self.once_per.is_some() || !self.min_hold.is_zero();
        // With --verbose they are in the log.
        for risk in events::take_risks().iter().filter(|_| !output.verbose) {
            if is_held && leaves_key && risk.is_eviction {
                output.notice(format!("warning: {}, or the job may run twice", risk.text));
            } else if !self.quiet {
                output.notice(format!("warning: {}", risk.text));
            }
        }
    }

    /// Whether `--quiet` hides this error.
    pub fn silences(&self, exit: &Exit) -> bool {
        let is_ordinary = match exit {
            Exit::Lock(error) => !error.report().is_some_and(RoundReport::met_foreign_value),
            exit => !matches!(exit, Exit::Nested(_)),
        };
        self.quiet && exit.status() == TAKEN && is_ordinary
    }

    fn redlock(&self, config: &Config) -> Result<Redlock, Exit> {
        let mut config = config.clone();
        if self.survive_failover {
            config.survive_failover = Some(true);
        }
        config.max_hold.get_or_insert(Duration::MAX);
        // Without `max-ttl` the builder's TTL is the quarantine, which a short --ttl must not shorten.
        if config.max_ttl.is_some() {
            config.ttl = self.ttl.or(config.ttl);
        }
        // Exclusive locks are always fenced here, and their counters must live for two TTLs.
        let longest = config
            .max_ttl
            .or(self.ttl)
            .or(config.ttl)
            .unwrap_or_default();
        config
            .counter_life
            .get_or_insert(DAY.max(longest.saturating_mul(2)));
        Ok(config.builder().build()?)
    }

    fn wanted<'a>(&'a self, redlock: &'a Redlock) -> Wanted<'a> {
        Wanted {
            redlock,
            name: &self.name,
            kind: match (self.shared, self.permits) {
                (true, _) => LockKind::Shared,
                (_, Some(_)) => LockKind::Permits,
                _ => LockKind::Exclusive,
            },
            capacity: self.permits.unwrap_or(1),
        }
    }

    /// A short wait can end before a new process has connected. That deserves one more attempt.
    async fn acquire(&self, redlock: &Redlock, wait: Wait) -> Result<Held, Exit> {
        match self.request(redlock, wait).await {
            Err(Exit::Lock(error)) if may_be_connecting(&error) => {
                redlock.masters().await;
                self.request(redlock, Wait::No).await
            }
            result => result,
        }
    }

    async fn request(&self, redlock: &Redlock, wait: Wait) -> Result<Held, Exit> {
        let mut request = redlock
            .lock(&self.name)
            .wait(wait)
            .auto_extend()
            .min_hold(self.min_hold);
        if let Some(ttl) = self.ttl {
            request = request.ttl(ttl);
        }
        if self.shared {
            return Ok(Held::new(request.shared().await?, None));
        }
        if let Some(permits) = self.permits {
            let permit = request.one_of(permits).await?;
            let number = permit.number().to_string();
            return Ok(Held::new(permit, Some(("REDQUORUM_PERMIT", number))));
        }
        let Some(period) = self.once_per else {
            return Ok(Held::fenced(request.fenced().await?));
        };
        let mut once = request.fenced().once_per(period);
        if let Some(skew) = self.skew {
            once = once.skew(skew);
        }
        let run = once
            .await?
            .ok_or_else(|| Exit::AlreadyRan(self.name.clone()))?;
        Ok(Held {
            marker: Some(run.marker),
            ..Held::fenced(run.guard)
        })
    }

    async fn run_under(
        &self,
        held: Held,
        signals: &mut Signals,
        settings: &Settings,
        output: Output,
    ) -> Result<Finished, Exit> {
        let Held {
            guard,
            mut variables,
            marker,
        } = held;
        variables.extend([
            ("REDQUORUM_LOCK", self.name.clone()),
            waiting::held_variable(guard.token()),
        ]);
        // A new lease is nearly a whole TTL, wherever that was set.
        let ttl = guard.remaining();
        let finished = match Job::spawn(&self.program, &variables, output) {
            Ok(job) => job.supervise(&guard.lease(), ttl, signals).await,
            Err(error) => Err(Exit::program(&self.program[0], error)),
        };
        // The program has done its work, so its status stands. At worst the key stays until it expires.
        match guard.release().await {
            Err(error @ redquorum::ReleaseError::NotHeld { .. }) if finished.is_ok() => {
                output.notice(error)
            }
            Err(error) => tracing::debug!(%error, "release"),
            Ok(_) => {}
        }
        if let Some(marker) = marker.filter(|_| !matches!(finished, Ok(Finished { status: 0, .. })))
        {
            let command = settings.unlock_command(&marker);
            output.notice(format!(
                "the run failed; to allow another in this period: {command}"
            ));
        }
        finished
    }
}

/// Whether the masters that had no vote could make a quorum once they are connected. An unusable counter stays unusable.
fn may_be_connecting(error: &LockError) -> bool {
    let LockError::NoQuorum { needed, report, .. } = error.cause() else {
        return false;
    };
    let usable = report
        .masters()
        .iter()
        .filter(|master| !matches!(master.fault, Some(Fault::Counter { .. })));
    usable.count() >= *needed
}
