//! `run` acquires a lock, runs a program as a [`job`], and releases the lock. Meanwhile [`waiting`]
//! tells the user what blocks the request, and [`crate::once`] handles jobs that must not repeat.

use std::ffi::OsString;
use std::time::{Duration, Instant};

use clap::Args;
use redquorum::environment::job::{FENCING_TOKEN, HELD, LOCK, PERMIT};
use redquorum::{
    Config, Fault, LeaseHandle, LockError, LockKind, Redlock, Request, Risk, RoundReport, Wait,
};

use crate::events::{self, Warning};
use crate::exit::{Exit, TAKEN};
use crate::held::Held;
use crate::job::{self, FinishedJob, Job, Limits, ProgramEnd, Release, SignalTarget};
use crate::name::Name;
use crate::once::blocked::is_refusal;
use crate::once::{OnceFlags, OnceJob};
use crate::output::Output;
use crate::resources::{self, Shortage};
use crate::risk::AcceptedRisks;
use crate::settings::{DEFAULT_TTL, Settings, duration, time_limit, wait_limit};
use crate::signals::Signals;
use crate::stderr;
use crate::waiting::{self, WantedLock};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// How long the exit waits for a quorum to confirm the releases.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Args)]
pub struct Run {
    /// Name of the lock. One that looks like a path is only a name: no file is used.
    ///
    /// Names are compared as text, so ./job and /opt/job are different locks. A name that begins
    /// with ./ or ../ is therefore refused, unless you accept the risk relative-name.
    name: String,
    /// How long to wait for the lock, such as 30s or 5m; a plain number is seconds. Default:
    /// REDQUORUM_WAIT, `wait` in the config file, or forever; but see --nonblock. If the wait ends while
    /// the command is still connecting, it makes one more attempt. On masters that hang, that can add
    /// about 3s. Unless the wait is 0s, a quarantine of up to 10s is waited out in addition.
    #[arg(long, short, alias = "timeout", value_name = "DURATION", value_parser = wait_limit)]
    wait: Option<Duration>,
    /// Exit with 75 at once if the lock is held, but wait for masters that are away.
    ///
    /// That wait lasts for --wait, by default 15s, or longer for a failover or for the quarantine
    /// after a restart. Then the command exits with 69. In contrast, --wait 0s gives up at once in
    /// an outage too.
    ///
    /// This option overrides REDQUORUM_WAIT=0s, and wait = "0s" or retry-attempts = 1 in the config file.
    #[arg(long, short, aliases = ["nb", "nonblocking"])]
    nonblock: bool,
    /// Exit with N wherever the command itself would exit with 75.
    ///
    /// That includes a job which is still running on another host. To tell that from a job which is
    /// done, use --done-exit-code.
    #[arg(long, short = 'E', value_name = "N")]
    conflict_exit_code: Option<u8>,
    /// How long the lock outlives a crash of this host. Default: REDQUORUM_TTL, the config file's, or 10s.
    ///
    /// A long job needs no long TTL: the lock is extended while it runs, and --time-limit limits
    /// that. A master that restarts grants no lock for one TTL. For a longer TTL than other clients
    /// use, set `max-ttl` in all of them.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    ttl: Option<Duration>,
    /// Keep the lock through a planned failover. This is on, unless the config file turns it off.
    ///
    /// On masters that can fail over, the lock then outlives a crash of this host by another 10 to
    /// 15 s.
    #[arg(long)]
    survive_failover: bool,
    /// Keep the lock for at least this long, even if the program exits earlier.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration)]
    min_hold: Duration,
    /// End the job if it runs for this long, and exit with 124. The wait for the lock does not
    /// count.
    ///
    /// The program and its descendants get SIGTERM, and SIGKILL 10s later. The lock is held until
    /// they have ended.
    #[arg(long, value_name = "DURATION", default_value = "forever", value_parser = time_limit)]
    time_limit: Duration,
    /// Forward signals such as SIGTERM to the program alone, so that it can stop its own workers.
    ///
    /// Use it for a daemon such as Celery, whose workers lose their tasks if they get the signal
    /// too. The lock is extended for as long as the program takes to stop. If it fails, or exits
    /// after a signal, the processes that it leaves get a second to end, then SIGTERM, and SIGKILL
    /// 10s later. A lost lock and --time-limit still end the whole job.
    ///
    /// A wrapper script must start the daemon with `exec`, or the script gets the signals instead.
    /// If the job has the terminal, Ctrl-C still reaches its whole process group. Under systemd,
    /// also set KillMode=mixed.
    #[arg(long)]
    single_child: bool,
    #[command(flatten)]
    once: OnceFlags,
    /// Acquire a read lock: other --shared holders may run at the same time.
    #[arg(long, short, conflicts_with_all = ["permits", "min_hold"])]
    shared: bool,
    /// As for flock(1), this is the default.
    #[arg(long = "exclusive", short = 'x', short_alias = 'e', hide = true)]
    #[arg(conflicts_with_all = ["shared", "permits"])]
    _exclusive: bool,
    /// Release the lock when the program exits, and let its background processes go on without it.
    ///
    /// By default they keep the lock, as under flock(1). Only a daemon that both closes its inherited
    /// descriptors and starts a session of its own does not.
    #[arg(long, short = 'o')]
    close: bool,
    /// Allow up to N concurrent holders (a semaphore).
    #[arg(long, value_name = "N")]
    permits: Option<usize>,
    /// Print nothing if the lock is held or the job already ran. Faults are still reported, and so
    /// is a job with --once or --once-per that an earlier run blocks.
    ///
    /// Also hides warnings of risks, except for these, which the host that runs the job still
    /// prints. Key-prefix: other clients may use other keys. Eviction: a master can evict the key of
    /// --once, --once-per or --min-hold. Persistence: the masters are known to forget runs in a restart
    /// or a crash; this one is hidden for periods under a day. --accept-risk hides these too.
    #[arg(long, short)]
    quiet: bool,
    /// The program and its arguments. For a command line, write: -- sh -c 'a && b'
    ///
    /// With --once, --once-per or --min-hold, the program must exist and be executable before the
    /// lock is taken. That check can't foresee other failures, such as a missing shared library, so
    /// those count as failed runs.
    ///
    /// In a pipeline or in $(…), the job gets the terminal when its program first reads from it, and
    /// keeps it until the job ends. So no other command of that pipeline may prompt meanwhile. A
    /// prompt behind `timeout --foreground` hangs there, and in $(…) a prompt fails unless the
    /// terminal is in line mode.
    #[arg(last = true, required = true, value_name = "PROGRAM")]
    program: Vec<OsString>,
}

impl Run {
    pub async fn run(
        &self,
        config: &Config,
        settings: &Settings,
        output: Output,
    ) -> Result<u8, Exit> {
        let accepted = settings.accepted_risks();
        self.check_name(&accepted)?;
        let config = &self.without_zero_wait(config);
        let mut signals = Signals::listen().map_err(Shortage)?;
        if !self.quiet {
            settings.warn_of_odd_owner(output);
        }
        let once = OnceJob::new(&self.name, &self.once, settings);
        let once = once.as_ref();
        let redlock = self.build_client(config, once)?;
        resources::check_for_job(&redlock, config)?;
        let leaves_key = once.is_some() || !self.min_hold.is_zero();
        if leaves_key {
            // Check the program before locking: the marker or minimum hold would make other hosts
            // skip the job, even though it can't start here.
            job::can_start(&self.program[0])
                .map_err(|error| Exit::program(&self.program[0], error))?;
        }
        let wait = match self.wait.or(config.wait) {
            None if self.nonblock => None,
            None | Some(Duration::MAX) => Some(Wait::Forever),
            Some(limit) => Some(Wait::For(limit)),
        };
        let is_endless = wait == Some(Wait::Forever);
        let wanted = self.wanted_lock(&redlock, once);
        let blocked = async {
            match once.filter(|_| is_endless) {
                Some(once) => once.report_blocked(&redlock, output).await,
                None => std::future::pending().await,
            }
        };
        let held = tokio::select! {
            held = self.acquire(&redlock, once, wait) => held,
            never = blocked => match never {},
            () = wanted.until_deadlocked() => Err(Exit::Nested(Name::new(self.name.as_bytes()))),
            never = wanted.report_wait(is_endless, self.quiet, output) => match never {},
            signal = signals.next_fatal() => Err(Exit::Signal(signal)),
        };
        let held = match (held, once) {
            (Err(Exit::Lock(error)), Some(once)) if is_refusal(&error) => Err(tokio::select! {
                exit = once.explain_refusal(&redlock, error) => exit,
                () = wanted.until_deadlocked() => Exit::Nested(Name::new(self.name.as_bytes())),
                signal = signals.next_fatal() => Exit::Signal(signal),
            }),
            (held, _) => held,
        };
        let held = match (held, once) {
            (Err(done @ Exit::Done(..)), Some(once)) => {
                once.confirm_done(&redlock).await.and(Err(done))
            }
            (held, _) => held,
        };
        let held = held.map_err(|exit| accepted.explain(exit));
        let is_held = held.is_ok();
        // A refusal already says what the warnings would.
        let is_refused = matches!(held, Err(Exit::Unsafe(_)));
        let print_warnings = || {
            if !is_refused {
                self.print_warnings(is_held, leaves_key, &accepted, output);
            }
        };
        print_warnings();
        let finished = match held {
            Ok(held) => {
                let job = async {
                    let finished = self
                        .run_job(&held.lease(), config, &mut signals, output)
                        .await;
                    let min_hold = (!self.min_hold.is_zero()).then_some(self.name.as_str());
                    let advice = held.release(
                        ProgramEnd::of(&finished),
                        min_hold,
                        &redlock,
                        settings,
                        output,
                    );
                    (finished, advice.await)
                };
                let check = async {
                    if let Some(once) = once {
                        once.check_persistence(&redlock, self.quiet, output).await;
                    }
                };
                let ((finished, advice), ()) = tokio::join!(job, check);
                // Print the advice after the persistence warning, because it ends in a command for
                // the user to copy.
                if let Some(advice) = advice {
                    output.notice(advice);
                }
                finished
            }
            Err(exit) => Err(exit),
        };
        // Shut down even without a lock. A refused or cancelled attempt has keys to release too,
        // perhaps over a connection that is just being replaced.
        if let Err(error) = redlock.shutdown(RELEASE_TIMEOUT).await {
            tracing::debug!(%error, "release");
        }
        // Masters that connected only after the quorum had answered may have added warnings.
        print_warnings();
        finished.map(|job| job.exit(self.once.until_success))
    }

    /// A script that locks `$0` takes a different lock for each path by which it is started.
    fn check_name(&self, accepted: &AcceptedRisks) -> Result<(), Exit> {
        let name = &self.name;
        let is_relative = name.starts_with("./") || name.starts_with("../");
        if !is_relative || accepted.contains(Risk::RelativeName) {
            return Ok(());
        }
        let cause = format!(
            "the lock's name {name:?} is a relative path, so a run that spells the path differently takes another lock, and the job may run twice; use one fixed name everywhere"
        );
        Err(Exit::Usage(accepted.with_advice(Risk::RelativeName, cause)))
    }

    /// Prints the new warnings about masters. Because cron mails all output, `--quiet` leaves only
    /// those of faults that nobody would notice, and only on the host that runs the job: other
    /// clients use other keys, or a marker or minimum hold (`leaves_key`) can be evicted.
    fn print_warnings(
        &self,
        is_held: bool,
        leaves_key: bool,
        accepted: &AcceptedRisks,
        output: Output,
    ) {
        if output.verbose {
            // With --verbose, the library's log has already shown these warnings.
            return;
        }
        for Warning { risk, text } in events::take_warnings() {
            match risk {
                Risk::Eviction if is_held && leaves_key => {
                    accepted.warn(risk, format!("{text}, or the job may run twice"), output);
                }
                Risk::KeyPrefix if is_held => accepted.warn(risk, text, output.with_all_notices()),
                _ if !self.quiet => accepted.warn(risk, text, output),
                _ => {}
            }
        }
    }

    /// The exit status for this error, unless a flag has chosen another.
    pub fn status_of(&self, exit: &Exit) -> u8 {
        let chosen = match exit {
            Exit::Done(..) => self.once.done_exit_code.or(self.conflict_exit_code),
            _ if exit.status() == TAKEN => self.conflict_exit_code,
            _ => None,
        };
        chosen.unwrap_or(exit.status())
    }

    /// Whether `--quiet` hides this error.
    pub fn is_hidden_by_quiet(&self, exit: &Exit) -> bool {
        let is_ordinary = match exit {
            Exit::Lock(error) => !error.report().is_some_and(RoundReport::met_foreign_value),
            exit => !matches!(exit, Exit::Nested(_) | Exit::Blocked(_)),
        };
        self.quiet && exit.status() == TAKEN && is_ordinary
    }

    /// With `--nonblock`, drops the settings that allow no wait, because they would disable it.
    fn without_zero_wait(&self, config: &Config) -> Config {
        let mut config = config.clone();
        if self.nonblock {
            config.wait.take_if(|wait| wait.is_zero());
            config.retry_attempts.take_if(|attempts| *attempts == 1);
        }
        config
    }

    fn build_client(&self, config: &Config, once: Option<&OnceJob>) -> Result<Redlock, Exit> {
        let mut config = config.clone();
        if let Some(once) = once {
            config.owner = once.owner(config.owner);
        }
        // --ttl is also the request's TTL, which would otherwise turn this off.
        config.survive_failover =
            Some(self.survive_failover || config.survive_failover != Some(false));
        // Without `max-ttl`, the builder's TTL is also the quarantine of a restarted master, so a
        // short --ttl must not lower it. A long --ttl raises it, and so appears in the connection's
        // name, where `status` can find it.
        if config.max_ttl.is_some() || self.ttl > config.ttl.or(Some(DEFAULT_TTL)) {
            config.ttl = self.ttl.or(config.ttl);
        }
        // `run` uses fencing tokens, whose counters must live for at least two TTLs.
        let longest = config
            .max_ttl
            .or(self.ttl)
            .or(config.ttl)
            .unwrap_or_default();
        config
            .counter_life
            .get_or_insert(DAY.max(longest.saturating_mul(2)));
        Ok(config.builder().on_event(events::record).build()?)
    }

    fn wanted_lock<'a>(
        &'a self,
        redlock: &'a Redlock,
        once: Option<&'a OnceJob<'a>>,
    ) -> WantedLock<'a> {
        WantedLock {
            redlock,
            name: &self.name,
            kind: match (self.shared, self.permits) {
                (true, _) => LockKind::Shared,
                (_, Some(_)) => LockKind::Permits,
                _ => LockKind::Exclusive,
            },
            capacity: self.permits.unwrap_or(1),
            once,
        }
    }

    /// Acquires the lock. A short wait can end before a new process has connected. So if there was
    /// no quorum, this function waits for the connections and makes one more attempt.
    ///
    /// A quarantine of the default length does not count towards the wait. On a cache that evicts
    /// its ledger, every run begins with one, and a job with a shorter wait would never run.
    async fn acquire<'a>(
        &self,
        redlock: &Redlock,
        once: Option<&'a OnceJob<'a>>,
        wait: Option<Wait>,
    ) -> Result<Held<'a>, Exit> {
        let began = Instant::now();
        let mut held = self.request(redlock, once, wait).await;
        if let (Err(Exit::Lock(error)), Some(Wait::For(wait))) = (&held, wait)
            && let Some(pause) = default_quarantine_left(error).filter(|_| !wait.is_zero())
        {
            let left = wait.saturating_sub(began.elapsed());
            tokio::time::sleep(pause).await;
            held = self.request(redlock, once, Some(Wait::For(left))).await;
        }
        match held {
            Err(Exit::Lock(error)) if may_be_connecting(&error) => {
                redlock.masters().await;
                self.request(redlock, once, Some(Wait::No)).await
            }
            result => result,
        }
    }

    /// Makes one request for the lock. If `wait` is `None`, the library's default applies.
    async fn request<'a>(
        &self,
        redlock: &Redlock,
        once: Option<&'a OnceJob<'a>>,
        wait: Option<Wait>,
    ) -> Result<Held<'a>, Exit> {
        let mut request = redlock
            .lock(&self.name)
            .auto_extend()
            .min_hold(self.min_hold);
        if let Some(wait) = wait {
            request = request.wait(wait);
        }
        if self.nonblock {
            request = request.fail_if_busy();
        }
        if let Some(ttl) = self.ttl {
            request = request.ttl(ttl);
        }
        Ok(match (once, self.permits) {
            (_, Some(permits)) => Held::Lock(request.one_of(permits).await?.into()),
            _ if self.shared => Held::Lock(request.shared().await?),
            _ => match lock_exclusive(request.clone(), once, Fencing::Wanted).await {
                Err(Exit::Lock(error)) if lacks_fencing_support(&error) => {
                    lock_exclusive(request, once, Fencing::Without).await?
                }
                held => held?,
            },
        })
    }

    async fn run_job(
        &self,
        lease: &LeaseHandle,
        config: &Config,
        signals: &mut Signals,
        output: Output,
    ) -> Result<FinishedJob, Exit> {
        let held = waiting::held_tokens(lease.token());
        let mut variables = vec![(LOCK, self.name.clone()), (HELD, held)];
        let token = lease.fencing_token();
        let permit = lease.permit();
        variables.extend(token.map(|token| (FENCING_TOKEN, token.to_string())));
        variables.extend(permit.map(|number| (PERMIT, number.to_string())));
        // Take the TTL from the new lease, because the TTL can be set in several places.
        let ttl = lease.remaining();
        let limits = Limits {
            time: self.time_limit,
            max_hold: config.max_hold.unwrap_or(Duration::MAX),
        };
        let target = if self.single_child {
            SignalTarget::Program
        } else {
            SignalTarget::Group
        };
        let release = if self.close {
            Release::WithProgram
        } else {
            Release::AfterBackground
        };
        // Warnings come before the job's own output.
        stderr::catch_up();
        let job = Job::spawn(
            &self.program,
            &variables,
            lease,
            ttl,
            target,
            release,
            output,
        );
        let job = job.map_err(|error| Exit::program(&self.program[0], error))?;
        job.supervise(lease, ttl, limits, signals).await
    }
}

#[derive(Clone, Copy)]
enum Fencing {
    Wanted,
    Without,
}

async fn lock_exclusive<'a>(
    request: Request,
    once: Option<&'a OnceJob<'a>>,
    token: Fencing,
) -> Result<Held<'a>, Exit> {
    // The supervisor ends the program when the lock is lost.
    let request = request.finish_on_loss();
    Ok(match (once, token) {
        (Some(job), Fencing::Wanted) => Held::Once(job.start(job.fenced(request.fenced())).await?),
        (Some(job), Fencing::Without) => Held::Once(job.start(job.plain(request)).await?),
        (None, Fencing::Wanted) => Held::Lock(request.fenced().await?.into()),
        (None, Fencing::Without) => Held::Lock(request.await?),
    })
}

/// Whether a master can't give fencing tokens, so that a request without a token may succeed.
fn lacks_fencing_support(error: &LockError) -> bool {
    let masters = error.report().map(RoundReport::masters).unwrap_or_default();
    error.is_permanent()
        && masters
            .iter()
            .any(|master| master.fault == Some(Fault::NoGeneration))
}

/// The time until there is a quorum, if only a quarantine of the default length prevents one.
fn default_quarantine_left(error: &LockError) -> Option<Duration> {
    let LockError::NoQuorum { report, needed, .. } = error.cause() else {
        return None;
    };
    let pauses = report
        .masters()
        .iter()
        .filter_map(|master| match master.fault {
            None => Some(Duration::ZERO),
            Some(Fault::Quarantined { remaining }) => Some(remaining),
            Some(_) => None,
        });
    let mut pauses = Vec::from_iter(pauses);
    pauses.sort();
    let pause = *pauses.get(needed - 1)?;
    (!pause.is_zero() && pause <= DEFAULT_TTL).then_some(pause)
}

/// Whether the masters that had no vote could make a quorum once they are connected.
fn may_be_connecting(error: &LockError) -> bool {
    let LockError::NoQuorum { report, .. } = error.cause() else {
        return false;
    };
    // If this request has left a key behind, a new request would mistake that key for a holder.
    let mut faults = report.masters().iter().map(|master| &master.fault);
    !error.is_permanent() && !faults.any(|fault| *fault == Some(Fault::Leftover))
}
