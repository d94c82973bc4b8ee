//! Supervises a *job*, which is a program and its descendants, while a lock is held. [`launch`]
//! starts the program, [`tree`] finds the job's processes, and the [`watchdog`] kills them if this
//! process, the *supervisor*, can't. [`control`] forwards signals and passes the [`terminal`] on.
//! [`phase`] decides when the job is over, and [`leftovers`] whether its processes may outlive the
//! program.

mod check;
mod control;
pub mod launch;
mod leftovers;
mod outcome;
mod phase;
mod placeholder;
mod process;
mod terminal;
mod tree;
pub mod watchdog;
mod witness;

use std::ffi::OsString;
use std::io::{self, PipeReader, Read};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::time::Duration;

use humantime::format_duration;
use nix::sys::signal::SigSet;
use nix::sys::signal::Signal::{self, *};
use nix::unistd::{Pid, getpgid, getpgrp, getpid};
use redquorum::environment::job::{FENCING_TOKEN, PERMIT};
use redquorum::{LeaseHandle, LossReason};
use rustix::process::{WaitOptions, WaitStatus, wait};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, sleep};

pub use self::check::can_start;
use self::control::is_interactive;
pub use self::outcome::{FinishedJob, ProgramEnd};
use self::phase::Phase;
use self::placeholder::Placeholder;
use self::terminal::Terminal;
use self::tree::ProcessTree;
use self::watchdog::Watchdog;
use self::witness::Witness;
use crate::exit::Exit;
use crate::output::Output;
use crate::signals::Signals;

/// The time between SIGTERM and SIGKILL once the lock is lost, and another host may hold it.
const KILL_DELAY_AFTER_LOSS: Duration = Duration::from_secs(1);

/// The job is killed this long before the lease ends, or an eighth of the TTL if that is less.
const KILL_BEFORE_EXPIRY: Duration = Duration::from_millis(200);

/// How often to check on processes whose exit sends no SIGCHLD to the supervisor.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub struct Job {
    program: Pid,
    /// The process group in which the program was started.
    first_group: Pid,
    /// The program's process group, as last seen.
    group: Pid,
    signal_target: SignalTarget,
    release: Release,
    /// Has a byte if the program could not be executed.
    exec_failure: PipeReader,
    /// The job inherits this pipe's other end, as it would inherit the lock's file from flock(1).
    lifeline: PipeReader,
    tree: ProcessTree,
    watchdog: Watchdog,
    terminal: Terminal,
    witness: Witness,
    output: Output,
    child_changed: unix::Signal,
    /// How the program ended, or `None` while it is running.
    status: Option<WaitStatus>,
    /// The signal that has stopped the program, while it is stopped.
    stopped_by: Option<Signal>,
    /// The supervisor got a stop signal, and will suspend itself once the program has stopped.
    stop_requested: bool,
    /// The stop signal that the supervisor has sent to its own process group, until it has stopped.
    pending_stop: Option<Signal>,
    /// The terminating signal that was forwarded to the job. SIGTERM takes precedence over SIGINT.
    cancelled_by: Option<Signal>,
    /// The job's process group has got a forwarded SIGTERM, and needs no second one.
    group_got_sigterm: bool,
    /// The signal that has asked the job to end when only background processes were left.
    background_cancelled_by: Option<Signal>,
    /// The job had the terminal when the supervisor took it back.
    had_terminal: bool,
    /// The job was still working at the time limit.
    is_overdue: bool,
}

/// Who gets a forwarded signal that asks the job to end.
#[derive(Clone, Copy, PartialEq)]
pub enum SignalTarget {
    /// The job's process group, because a shell does not pass signals on to its commands.
    Group,
    /// The program alone, which stops its own workers.
    Program,
}

/// When the lock is released after a normal exit of the program.
#[derive(Clone, Copy, PartialEq)]
pub enum Release {
    /// When the job's background processes have ended too.
    AfterBackground,
    /// At once.
    WithProgram,
}

/// Limits on how long a job may run. [`Duration::MAX`] means no limit.
#[derive(Clone, Copy)]
pub struct Limits {
    /// The `--time-limit`, after which the job is terminated.
    pub time: Duration,
    /// The time after which the library stops extending the lock.
    pub max_hold: Duration,
}

impl Job {
    pub fn spawn(
        program: &[OsString],
        variables: &[(&str, String)],
        lease: &LeaseHandle,
        ttl: Duration,
        signal_target: SignalTarget,
        release: Release,
        output: Output,
    ) -> io::Result<Self> {
        #[cfg(any(target_os = "linux", target_os = "android"))]
        if let Err(error) = rustix::process::set_child_subreaper(Some(rustix::process::getpid())) {
            tracing::warn!(%error, "orphans that leave the job's process group can't be tracked");
        }
        // The caller may have ignored SIGCHLD, which the handler undoes, or blocked it.
        let child_changed = unix::signal(SignalKind::child())?;
        SigSet::from(SIGCHLD).thread_unblock()?;
        let terminal = Terminal::open();
        let mut watchdog = Watchdog::spawn()?;
        let foreground = is_interactive() && terminal.belongs_to(getpgrp());
        let mut command = launch::hidden_subcommand("under");
        // The placeholder starts first, because it must not inherit the pipes.
        let placeholder = Placeholder::spawn()?;
        let (exec_failure, failure_writer) = launch::inherited_pipe()?;
        let (lifeline, _inherited) = launch::inherited_pipe()?;
        command.arg(failure_writer.as_raw_fd().to_string());
        command.args(foreground.then_some("--foreground"));
        command.args(output.json.then_some("--json"));
        // Only some kinds of lock set the two variables, so an enclosing `run` must not supply them.
        command
            .arg("--")
            .args(program)
            .env_remove(FENCING_TOKEN)
            .env_remove(PERMIT)
            .envs(variables.iter().cloned());
        let group = placeholder.group();
        watchdog.watch_group(group, time_allowed(lease, ttl));
        let program = Pid::from_raw(command.process_group(group.as_raw()).spawn()?.id() as i32);
        watchdog.watch_program(program);
        Ok(Self {
            program,
            first_group: group,
            group,
            signal_target,
            release,
            exec_failure,
            lifeline,
            tree: ProcessTree::new(getpid(), watchdog.pid(), program, group),
            watchdog,
            witness: Witness::new(placeholder, terminal.exists()),
            terminal,
            output,
            child_changed,
            status: None,
            stopped_by: None,
            stop_requested: false,
            pending_stop: None,
            cancelled_by: None,
            group_got_sigterm: false,
            background_cancelled_by: None,
            had_terminal: false,
            is_overdue: false,
        })
    }

    /// Waits for the job, and terminates it at its time limit, or if the lock is lost or only a
    /// quarter of the TTL is left.
    pub async fn supervise(
        mut self,
        lease: &LeaseHandle,
        ttl: Duration,
        limits: Limits,
        signals: &mut Signals,
    ) -> Result<FinishedJob, Exit> {
        let ended = match self.wait(lease, ttl, limits, signals).await {
            Ok(_) if self.is_overdue => Err(Exit::TimeLimit(limits.time)),
            Ok(status) => Ok(status),
            Err(reason) => {
                let kill_delay = if lease.is_valid() {
                    time_allowed(lease, ttl)
                } else {
                    KILL_DELAY_AFTER_LOSS
                };
                let survivors = self.terminate(kill_delay).await;
                Err(Exit::Lost { reason, survivors })
            }
        };
        self.take_terminal();
        self.watchdog.dismiss();
        let status = ended?;
        // A signal that ends the background processes has ended the job, whatever the program said.
        let signal = self.background_cancelled_by.map(|signal| signal as i32);
        let signal = signal.or(status.terminating_signal());
        let status = signal.map(|number| 128 + number).or(status.exit_status());
        let has_seen_signal = self.cancelled_by.or(self.background_cancelled_by).is_some();
        Ok(FinishedJob {
            status: status.unwrap_or(1) as u8,
            has_started: !matches!(self.exec_failure.read(&mut [0]), Ok(1)),
            cancelled_by: self.witness.finish().cancellation(),
            interrupted: signal == Some(SIGINT as i32) && self.terminal.belongs_to(getpgrp()),
            caller_missed_interrupt: self.had_terminal && !has_seen_signal,
        })
    }

    /// Waits until the job is over, and returns the program's status. Fails if the lock is lost or
    /// about to expire.
    async fn wait(
        &mut self,
        lease: &LeaseHandle,
        ttl: Duration,
        limits: Limits,
        signals: &mut Signals,
    ) -> Result<WaitStatus, String> {
        let mut phase = Phase::Program;
        let began = Instant::now();
        let margin = ttl / 4;
        loop {
            self.reap();
            let left = lease.remaining();
            match lease.loss() {
                None if left > margin => {}
                None | Some(LossReason::MaxHold) if began.elapsed() >= limits.max_hold => {
                    return Err(format!(
                        "the config file's `max-hold` of {} stopped its extension; raise that, or use --time-limit to end a job on time",
                        format_duration(limits.max_hold)
                    ));
                }
                None | Some(LossReason::Expired) => return Err(why_not_extended(lease)),
                Some(reason) => return Err(reason.to_string()),
            }
            // After a pause of this process, the library may extend the lease at the last moment. A
            // job that the watchdog has killed by then must not count as finished.
            if self.watchdog.may_have_fired() {
                return Err("this process was paused until the end of its lease".to_owned());
            }
            // A program that can't be killed keeps the lock until it exits.
            if let (Phase::Over, Some(status)) = (phase, self.status) {
                return Ok(status);
            }
            self.watchdog.kill_after(time_allowed(lease, ttl));
            let until_limit = limits.time.saturating_sub(began.elapsed());
            let next = self.advance(phase, until_limit.is_zero(), signals).await;
            if next != phase {
                phase = next;
                continue;
            }
            let mut pause = (ttl / 10).min(Duration::from_secs(1));
            pause = pause.min(phase.poll_interval());
            match phase {
                Phase::Program => {
                    self.handle_stopped_program(lease, ttl).await;
                    pause = pause.min(until_limit).min(self.witness.interval());
                }
                Phase::Background { .. } if self.stop_requested => self.suspend(lease, ttl).await,
                _ => {}
            }
            tokio::select! {
                _ = self.child_changed.recv() => {}
                signal = signals.next() => self.forward(signal, lease),
                () = lease.expiring(margin) => {}
                () = sleep(pause) => {}
            }
        }
    }

    /// Notices which signals the program ignores, and if it has started a process group of its own,
    /// as `timeout` and `setsid` do.
    fn look_at_program(&mut self) {
        if self.status.is_none() {
            self.witness.look(self.program);
            if getpgid(Some(self.program)) == Ok(self.program) {
                self.group = self.program;
            }
        }
    }

    /// Reaps all exited children, including adopted orphans, and records the program's state.
    fn reap(&mut self) {
        self.look_at_program();
        let options = WaitOptions::NOHANG | WaitOptions::UNTRACED | WaitOptions::CONTINUED;
        while let Ok(Some((pid, status))) = wait(options) {
            // After the program's exit, an orphan may get the same pid.
            if self.status.is_none() && pid.as_raw_nonzero().get() == self.program.as_raw() {
                self.stopped_by = status
                    .stopping_signal()
                    .and_then(|number| number.try_into().ok());
                if status.exited() || status.signaled() {
                    self.status = Some(status);
                }
            }
        }
    }

    /// Sends SIGTERM, and SIGKILL after `kill_delay`. Returns the processes that survive both.
    async fn terminate(&mut self, kill_delay: Duration) -> Vec<Pid> {
        self.watchdog.kill_after(kill_delay);
        self.witness.finish();
        self.tree.signal(SIGTERM);
        self.tree.signal(SIGCONT);
        self.wait_until_gone(kill_delay, None).await;
        self.wait_until_gone(KILL_DELAY_AFTER_LOSS, Some(SIGKILL))
            .await
    }

    /// Waits up to `limit` for the job to end, and returns the surviving processes. `signal` is
    /// sent repeatedly, because the job may fork.
    async fn wait_until_gone(&mut self, limit: Duration, signal: Option<Signal>) -> Vec<Pid> {
        let began = Instant::now();
        loop {
            let left = limit.saturating_sub(began.elapsed());
            self.reap();
            let survivors = self.tree.survivors();
            if survivors.is_empty() || left.is_zero() {
                return survivors;
            }
            if let Some(signal) = signal {
                self.tree.signal(signal);
            }
            sleep(left.min(POLL_INTERVAL)).await;
        }
    }
}

/// How long the job may run if the lease is not extended again.
fn time_allowed(lease: &LeaseHandle, ttl: Duration) -> Duration {
    lease
        .remaining()
        .saturating_sub(KILL_BEFORE_EXPIRY.min(ttl / 8))
}

fn why_not_extended(lease: &LeaseHandle) -> String {
    let cause = match lease.extension_faults() {
        Some(faults) => faults.to_string(),
        None => "no master has failed, so check whether this process was paused".to_owned(),
    };
    match lease.remaining() {
        Duration::ZERO => format!("its lease ran out: {cause}"),
        left => format!("it could not be extended, and expires in {left:.1?}: {cause}"),
    }
}
