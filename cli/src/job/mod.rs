//! Supervises a *job*, which is a program and its descendants, while a lock is held. [`launch`]
//! starts the program, [`tree`] finds the job's processes, and the [`watchdog`] kills them if this
//! process, the *supervisor*, can't. [`leftovers`] decides which of them may outlive the program.
//!
//! The job has its own process group, so it can be signalled as a whole, and a signal to the
//! supervisor's group reaches the job only once. The supervisor must therefore do job control, as a
//! shell does. An interactive job gets the [`terminal`] at once. Any other job gets the terminal on
//! first use, so that in `redquorum run … | less` the pager keeps the terminal.

mod check;
pub mod launch;
mod leftovers;
mod placeholder;
mod terminal;
mod tree;
pub mod watchdog;
mod witness;

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::os::unix::process::CommandExt;
use std::time::Duration;

use humantime::format_duration;
use nix::sys::signal::Signal::{self, *};
use nix::sys::signal::{SigSet, kill, killpg};
use nix::unistd::{Pid, getpgid, getpgrp, getpid};
use redquorum::{LeaseHandle, LossReason};
use rustix::process::{WaitOptions, WaitStatus, wait};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, sleep};

pub use self::check::can_start;
use self::launch::ExecFailurePipe;
use self::placeholder::Placeholder;
use self::terminal::Terminal;
use self::tree::ProcessTree;
use self::watchdog::Watchdog;
use self::witness::Witness;
use crate::exit::Exit;
use crate::output::Output;
use crate::signals::{
    Signals, deliver_pending, is_ignored, is_pending, make_pending, take_default_action,
};
use crate::stderr;

/// The time between SIGTERM and SIGKILL once the lock is lost, and another host may hold it.
const KILL_DELAY_AFTER_LOSS: Duration = Duration::from_secs(1);

/// The time between SIGTERM and SIGKILL while the lock is still held. It applies if the job exceeds
/// its time limit, or if a cancelled or crashed program leaves descendants behind.
const KILL_DELAY_WHILE_HELD: Duration = Duration::from_secs(10);

/// The job is killed this long before the lease ends, or an eighth of the TTL if that is less.
const KILL_BEFORE_EXPIRY: Duration = Duration::from_millis(200);

/// How often to check on processes whose exit sends no SIGCHLD to the supervisor.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Environment variables that only some kinds of lock set. The program must not inherit their
/// values from an enclosing `run`.
pub const FENCING_TOKEN: &str = "REDQUORUM_FENCING_TOKEN";
pub const PERMIT: &str = "REDQUORUM_PERMIT";

pub struct Job {
    program: Pid,
    group: Pid,
    signal_target: SignalTarget,
    exec_failure: ExecFailurePipe,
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
    /// The program was still running at the time limit.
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

/// Limits on how long a job may run. [`Duration::MAX`] means no limit.
#[derive(Clone, Copy)]
pub struct Limits {
    /// The `--time-limit`, after which the job is terminated.
    pub time: Duration,
    /// The time after which the library stops extending the lock.
    pub max_hold: Duration,
}

#[derive(Clone, Copy, PartialEq)]
pub enum ProgramEnd {
    NotStarted,
    Exited(u8),
    /// The supervisor ended the program, at the time limit or because the lock could not be kept.
    Terminated,
}

impl ProgramEnd {
    pub fn of(result: &Result<FinishedJob, Exit>) -> Self {
        match result {
            Ok(finished) if finished.has_started => Self::Exited(finished.status),
            Ok(_) | Err(Exit::Program { .. } | Exit::Shortage(_)) => Self::NotStarted,
            Err(_) => Self::Terminated,
        }
    }
}

/// The result of a job that kept its lock until the end.
pub struct FinishedJob {
    status: u8,
    /// False if the program could not be executed; `status` then says why.
    has_started: bool,
    /// Whether Ctrl-C ended the program.
    interrupted: bool,
    /// The job had the terminal to itself, so the calling script has not seen the Ctrl-C.
    caller_missed_interrupt: bool,
}

impl FinishedJob {
    /// Returns the exit status. After Ctrl-C, the supervisor kills itself with SIGINT instead,
    /// because a shell leaves a loop only if the command has died of that signal.
    pub fn exit(self) -> u8 {
        if self.interrupted {
            stderr::finish();
            if self.caller_missed_interrupt {
                signal_own_group(SIGINT);
            }
            take_default_action(SIGINT);
        }
        self.status
    }
}

impl Job {
    pub fn spawn(
        program: &[OsString],
        variables: &[(&str, String)],
        lease: &LeaseHandle,
        ttl: Duration,
        signal_target: SignalTarget,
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
        let exec_failure = ExecFailurePipe::prepare(&mut command)?;
        command.args(foreground.then_some("--foreground"));
        command.args(output.json.then_some("--json"));
        command
            .arg("--")
            .args(program)
            .env_remove(FENCING_TOKEN)
            .env_remove(PERMIT)
            .envs(variables.iter().cloned());
        let placeholder = Placeholder::spawn()?;
        let group = placeholder.group();
        watchdog.watch_group(group, time_allowed(lease, ttl));
        let program = Pid::from_raw(command.process_group(group.as_raw()).spawn()?.id() as i32);
        watchdog.watch_program(program);
        Ok(Self {
            program,
            group,
            signal_target,
            exec_failure,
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
        let had_terminal = self.terminal.transfer(self.group, getpgrp());
        self.watchdog.dismiss();
        let status = ended?;
        let signal = status.terminating_signal();
        Ok(FinishedJob {
            status: status
                .exit_status()
                .or(signal.map(|number| 128 + number))
                .unwrap_or(1) as u8,
            has_started: !self.exec_failure.has_failed(),
            interrupted: signal == Some(SIGINT as i32) && self.terminal.belongs_to(getpgrp()),
            caller_missed_interrupt: had_terminal && self.cancelled_by.is_none(),
        })
    }

    /// Waits for the program's status. Fails if the lock is lost or about to expire.
    async fn wait(
        &mut self,
        lease: &LeaseHandle,
        ttl: Duration,
        limits: Limits,
        signals: &mut Signals,
    ) -> Result<WaitStatus, String> {
        let mut cleanup_ends = None;
        let mut is_cleaned_up = false;
        let began = Instant::now();
        let margin = ttl / 4;
        loop {
            self.reap();
            let left = lease.remaining();
            // Checked after `reap`: a job that the watchdog has killed must not count as finished.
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
            self.watchdog.kill_after(time_allowed(lease, ttl));
            let until_limit = limits.time.saturating_sub(began.elapsed());
            self.is_overdue |= self.status.is_none() && until_limit.is_zero();
            let mut pause = (ttl / 10).min(Duration::from_secs(1));
            if self.status.is_none() && !self.is_overdue {
                self.handle_stopped_program(lease, ttl).await;
                pause = pause.min(until_limit).min(self.witness.interval());
            } else if !is_cleaned_up {
                is_cleaned_up = self.clean_up(&mut cleanup_ends, signals).await;
                pause = POLL_INTERVAL;
            }
            // A program that can't be killed keeps the lock until it exits.
            if let Some(status) = self.status.filter(|_| is_cleaned_up) {
                return Ok(status);
            }
            tokio::select! {
                _ = self.child_changed.recv() => {}
                signal = signals.next() => self.forward(signal, lease),
                () = lease.expiring(margin) => {}
                () = sleep(pause) => {}
            }
        }
    }

    /// Ends an overdue job, or the program's [`leftovers`] unless they may stay. Call it until it
    /// returns `true`.
    async fn clean_up(&mut self, deadline: &mut Option<Instant>, signals: &mut Signals) -> bool {
        if deadline.is_none() && !self.is_overdue {
            // If a whole service is signalled, the program can exit before our signal is read.
            for signal in signals.take_unread().await {
                self.witness.record(signal);
            }
        }
        let disturbance = self.witness.finish();
        if self.tree.survivors().is_empty() {
            return true;
        }
        let code = self.status.and_then(WaitStatus::exit_status);
        if !self.is_overdue && leftovers::may_stay(code, disturbance, self.signal_target) {
            if self.signal_target == SignalTarget::Program {
                self.output.notice(leftovers::WORKERS_WARNING);
            }
            return true;
        }
        let group_got_sigterm =
            self.cancelled_by == Some(SIGTERM) && self.signal_target == SignalTarget::Group;
        let deadline = deadline.get_or_insert_with(|| {
            if let Some(text) = disturbance.explanation().filter(|_| code == Some(0)) {
                self.output.with_all_notices().notice(text);
            }
            if group_got_sigterm {
                self.tree.signal_outside_group(SIGTERM);
            } else {
                self.tree.signal(SIGTERM);
            }
            self.tree.signal(SIGCONT);
            Instant::now() + KILL_DELAY_WHILE_HELD
        });
        if Instant::now() < *deadline {
            return false;
        }
        for pid in self
            .wait_until_gone(KILL_DELAY_AFTER_LOSS, Some(SIGKILL))
            .await
        {
            self.output.notice(format!(
                "process {pid} of the job can't be killed and is still running"
            ));
        }
        true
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
            if pid.as_raw_nonzero().get() == self.program.as_raw() {
                self.stopped_by = status
                    .stopping_signal()
                    .and_then(|number| number.try_into().ok());
                if status.exited() || status.signaled() {
                    self.status = Some(status);
                }
            }
        }
    }

    fn forward(&mut self, signal: Signal, lease: &LeaseHandle) {
        self.look_at_program();
        let counts = self.witness.record(signal);
        let sent = match signal {
            // Another command in the supervisor's pipeline needs the terminal back.
            SIGTTIN | SIGTTOU if self.terminal.transfer(self.group, getpgrp()) => {
                return signal_own_group(SIGCONT);
            }
            SIGTSTP | SIGTTIN | SIGTTOU if is_ignored(signal) => return,
            SIGTSTP | SIGTTIN | SIGTTOU => {
                self.stop_requested = true;
                killpg(self.group, SIGTSTP)
            }
            // This SIGCONT is older than the supervisor's own stop signal, or it would have
            // discarded that signal.
            SIGCONT if self.pending_stop.is_some_and(is_pending) => return,
            SIGCONT if self.stopped_by.is_some() && lease.is_valid() => return self.resume(),
            SIGCONT => return,
            SIGTERM | SIGINT => {
                if counts && self.cancelled_by != Some(SIGTERM) {
                    self.cancelled_by = Some(signal);
                }
                self.signal_the_target(signal)
            }
            SIGHUP | SIGQUIT if self.terminal.exists() => self.signal_the_target(signal),
            SIGWINCH if self.terminal.exists() => killpg(self.group, signal),
            // Signals such as SIGHUP and SIGUSR1 ask the program to reload or to reopen its log.
            // Send them to the program alone, because they would kill its children.
            _ if self.status.is_none() => kill(self.program, signal),
            _ => return,
        };
        if sent == Err(nix::Error::EPERM) {
            self.output.notice(format!(
                "no permission to send {signal} to the job (pid {})",
                self.program
            ));
        }
    }

    fn signal_the_target(&self, signal: Signal) -> nix::Result<()> {
        match self.signal_target {
            SignalTarget::Program if self.status.is_none() => kill(self.program, signal),
            // Once the program has exited, only the processes that it has left can get the signal.
            SignalTarget::Program | SignalTarget::Group => killpg(self.group, signal),
        }
    }

    /// Does job control for a stopped program. If the program is waiting for the terminal, passes
    /// the terminal on. Otherwise stops the supervisor too, so that the shell notices the stop.
    async fn handle_stopped_program(&mut self, lease: &LeaseHandle, ttl: Duration) {
        let Some(signal) = self.stopped_by else {
            return;
        };
        let needs_terminal = matches!(signal, SIGTTIN | SIGTTOU);
        if self.stop_requested {
            self.stop_requested = false;
            self.terminal.transfer(self.group, getpgrp());
            if !needs_terminal {
                let left = time_allowed(lease, ttl);
                self.output.notice(format!("suspended: continue the job within {left:.1?}, or it loses the lock and is killed"));
            }
            // Raise SIGTSTP before waiting for the notice, so that a SIGCONT meanwhile cancels it.
            let stop = self.pending_stop.take().unwrap_or_else(|| {
                make_pending(SIGTSTP);
                SIGTSTP
            });
            stderr::catch_up();
            deliver_pending(stop);
            // Without a parent shell, the signal does not stop the supervisor, and the job may stop
            // again at once. Sleep to avoid a busy loop.
            sleep(POLL_INTERVAL).await;
            if lease.is_valid() {
                self.resume();
            }
        } else if needs_terminal && self.terminal.transfer(getpgrp(), self.group) {
            self.resume();
        } else if self.pending_stop.is_none() {
            if needs_terminal {
                // With the same signal, an enclosing `run` knows that it must pass the terminal on.
                // If the supervisor can't stop, the job waits until the terminal comes back.
                if let Some(stop) = [signal, SIGTSTP]
                    .into_iter()
                    .find(|stop| !is_ignored(*stop))
                {
                    self.stop_own_group(stop);
                }
            } else if self.terminal.belongs_to(self.group) {
                if !is_ignored(SIGTSTP) {
                    self.stop_own_group(SIGTSTP);
                } else if lease.is_valid() {
                    // No shell would notice the stop, so the terminal would hang.
                    self.resume();
                }
            }
        }
    }

    fn stop_own_group(&mut self, signal: Signal) {
        // Make our own signal pending first. If the shell continues the group before the supervisor
        // has stopped, the shell's SIGCONT then cancels the stop.
        make_pending(signal);
        self.pending_stop = Some(signal);
        // Signal the whole process group, so that a calling script stops too. The supervisor also
        // receives this signal, and then sets `stop_requested`.
        signal_own_group(signal);
    }

    fn resume(&mut self) {
        if is_interactive() {
            self.terminal.transfer(getpgrp(), self.group);
        }
        self.stopped_by = None;
        self.pending_stop = None;
        // `killpg` fails only if the job has exited.
        let _ = killpg(self.group, SIGCONT);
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

fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal()
}

fn signal_own_group(signal: Signal) {
    kill(Pid::from_raw(0), signal).expect("a process may signal itself");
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
