//! Supervises a program and its descendants while a lock is held.
//!
//! The job has its own process group, so it can be signalled as a whole, and a signal to the supervisor's group
//! reaches it only once. In return the supervisor does a shell's job control. An interactive job gets the terminal
//! at once. Any other gets it when it first needs it, so that in `redquorum run … | less` the pager keeps it.

mod check;
pub mod launch;
mod terminal;
mod tree;
pub mod watchdog;

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::time::Duration;

use humantime::format_duration;
use nix::sys::signal::Signal::{self, *};
use nix::sys::signal::{kill, killpg};
use nix::unistd::{Pid, getpgid, getpgrp, getpid};
use redquorum::{LeaseHandle, LossReason};
use rustix::process::{WaitOptions, WaitStatus, wait};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, sleep};

pub use self::check::can_start;
use self::launch::Launch;
use self::terminal::Terminal;
use self::tree::Tree;
use self::watchdog::Watchdog;
use crate::exit::Exit;
use crate::output::Output;
use crate::signals::{Signals, deliver_pending, make_pending, take_default_action};

/// From SIGTERM to SIGKILL if the lock is already lost. Another host may hold it during that time.
const GRACE: Duration = Duration::from_secs(1);

/// From SIGTERM to SIGKILL at the time limit, and for the descendants of a program that a signal has ended. The lock is held meanwhile.
const CLEANUP: Duration = Duration::from_secs(10);

/// The job is killed this long before the lease ends, or an eighth of the TTL if that is less.
const MARGIN: Duration = Duration::from_millis(200);

/// How often to check on processes whose exit sends no SIGCHLD to this one.
const POLL: Duration = Duration::from_millis(20);

/// Variables that only some kinds of lock set. The program must not inherit those of an enclosing `run`.
pub const FENCING_TOKEN: &str = "REDQUORUM_FENCING_TOKEN";
pub const PERMIT: &str = "REDQUORUM_PERMIT";

pub struct Job {
    program: Pid,
    /// The program's process group.
    group: Pid,
    launch: Launch,
    tree: Tree,
    watchdog: Watchdog,
    terminal: Terminal,
    output: Output,
    child_changed: unix::Signal,
    /// How the program ended.
    status: Option<WaitStatus>,
    /// The signal that has stopped the program, while it is stopped.
    stopped_by: Option<Signal>,
    /// This process was asked to stop, and will when the program has.
    stop_requested: bool,
    /// This process has stopped its group, and its own stop is pending.
    stop_pending: bool,
    /// SIGTERM if that was forwarded, or else SIGINT if that was.
    cancelled_by: Option<Signal>,
    /// The program was still running at the time limit.
    is_overdue: bool,
}

/// For how long a job may run; [`Duration::MAX`] is no limit.
#[derive(Clone, Copy)]
pub struct Limits {
    /// The job is terminated then.
    pub time: Duration,
    /// The library stops extending the lock then.
    pub max_hold: Duration,
}

/// What became of the program.
#[derive(Clone, Copy, PartialEq)]
pub enum Ending {
    NotStarted,
    Exited(u8),
    /// By this process.
    Terminated,
}

impl Ending {
    pub fn of(result: &Result<Finished, Exit>) -> Self {
        match result {
            Ok(finished) if finished.has_started => Self::Exited(finished.status),
            Ok(_) | Err(Exit::Program { .. }) => Self::NotStarted,
            Err(_) => Self::Terminated,
        }
    }
}

/// How a job ended that kept its lock.
pub struct Finished {
    status: u8,
    /// Otherwise the status says why the program could not be executed.
    has_started: bool,
    /// Ctrl-C ended it.
    interrupted: bool,
    /// The job had the terminal to itself, so the calling script has not seen the Ctrl-C.
    caller_unaware: bool,
}

impl Finished {
    /// The exit status. After Ctrl-C this process dies of SIGINT instead, because only that ends a shell's loop.
    pub fn exit(self) -> u8 {
        if self.interrupted {
            if self.caller_unaware {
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
        output: Output,
    ) -> io::Result<Self> {
        #[cfg(any(target_os = "linux", target_os = "android"))]
        if let Err(error) = rustix::process::set_child_subreaper(Some(rustix::process::getpid())) {
            tracing::warn!(%error, "orphans that leave the job's process group can't be tracked");
        }
        let child_changed = unix::signal(SignalKind::child())?;
        let terminal = Terminal::open();
        let mut watchdog = Watchdog::spawn()?;
        let foreground = is_interactive() && terminal.belongs_to(getpgrp());
        let mut command = launch::own_command("under");
        let launch = Launch::prepare(&mut command)?;
        command.args(foreground.then_some("--foreground"));
        command.args(output.json.then_some("--json"));
        command
            .arg("--")
            .args(program)
            .env_remove(FENCING_TOKEN)
            .env_remove(PERMIT)
            .envs(variables.iter().cloned());
        let (program, group) = launch::spawn_in_new_group(command)?;
        watchdog.watch(program, group);
        Ok(Self {
            program,
            group,
            launch,
            tree: Tree::new(getpid(), watchdog.pid(), program, group),
            watchdog,
            terminal,
            output,
            child_changed,
            status: None,
            stopped_by: None,
            stop_requested: false,
            stop_pending: false,
            cancelled_by: None,
            is_overdue: false,
        })
    }

    /// Waits for the job, and terminates it at its time limit, or if the lock is lost or only a quarter of the TTL is left.
    pub async fn supervise(
        mut self,
        lease: &LeaseHandle,
        ttl: Duration,
        limits: Limits,
        signals: &mut Signals,
    ) -> Result<Finished, Exit> {
        let ended = match self.wait(lease, ttl, limits, signals).await {
            Ok(_) if self.is_overdue => Err(Exit::TimeLimit(limits.time)),
            Ok(status) => Ok(status),
            Err(reason) => {
                let patience = if lease.is_valid() {
                    time_allowed(lease, ttl)
                } else {
                    GRACE
                };
                let survivors = self.terminate(patience).await;
                Err(Exit::Lost { reason, survivors })
            }
        };
        let had_terminal = self.terminal.pass(self.group, getpgrp());
        self.watchdog.dismiss();
        let status = ended?;
        let signal = status.terminating_signal();
        Ok(Finished {
            status: status
                .exit_status()
                .or(signal.map(|number| 128 + number))
                .unwrap_or(1) as u8,
            has_started: !self.launch.has_failed(),
            interrupted: signal == Some(SIGINT as i32) && self.terminal.belongs_to(getpgrp()),
            caller_unaware: had_terminal && self.cancelled_by.is_none(),
        })
    }

    /// Returns the program's status, or why it must not go on.
    async fn wait(
        &mut self,
        lease: &LeaseHandle,
        ttl: Duration,
        limits: Limits,
        signals: &mut Signals,
    ) -> Result<WaitStatus, String> {
        let (mut cleanup_ends, mut is_cleaned_up) = (None, false);
        let (began, margin) = (Instant::now(), ttl / 4);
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
            self.watchdog.allow(time_allowed(lease, ttl));
            let until_limit = limits.time.saturating_sub(began.elapsed());
            self.is_overdue |= self.status.is_none() && until_limit.is_zero();
            let mut pause = (ttl / 10).min(Duration::from_secs(1));
            if self.status.is_none() && !self.is_overdue {
                self.follow_stop(lease, ttl).await;
                pause = pause.min(until_limit);
            } else if !is_cleaned_up {
                is_cleaned_up = self.clean_up(&mut cleanup_ends).await;
                pause = POLL;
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

    /// Ends an overdue job, or what a cancelled or crashed program left running, and returns whether that is done.
    /// A program that exits by itself may leave a daemon behind on purpose.
    async fn clean_up(&mut self, deadline: &mut Option<Instant>) -> bool {
        let was_terminated = self.cancelled_by == Some(SIGTERM);
        let code = self.status.and_then(WaitStatus::exit_status);
        // A script that traps Ctrl-C exits with 130, and its background commands ignore the signal.
        let was_cancelled =
            self.is_overdue || self.cancelled_by.is_some() || code == Some(128 + SIGINT as i32);
        if (code.is_some() && !was_cancelled) || self.tree.survivors().is_empty() {
            return true;
        }
        let deadline = deadline.get_or_insert_with(|| {
            match was_terminated {
                true => self.tree.signal_outside_group(SIGTERM),
                false => self.tree.signal(SIGTERM),
            }
            self.tree.signal(SIGCONT);
            Instant::now() + CLEANUP
        });
        if Instant::now() < *deadline {
            return false;
        }
        for pid in self.wait_until_gone(GRACE, Some(SIGKILL)).await {
            self.output.notice(format!(
                "process {pid} of the job can't be killed and is still running"
            ));
        }
        true
    }

    /// Notices if the program has started a process group of its own, as `timeout` and `setsid` do.
    fn follow_group(&mut self) {
        if self.status.is_none() && getpgid(Some(self.program)) == Ok(self.program) {
            self.group = self.program;
        }
    }

    /// Collects all children, adopted orphans included.
    fn reap(&mut self) {
        self.follow_group();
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
        self.follow_group();
        let sent = match signal {
            // Another command of our pipeline needs the terminal back.
            SIGTTIN | SIGTTOU if self.terminal.pass(self.group, getpgrp()) => {
                return signal_own_group(SIGCONT);
            }
            SIGTSTP | SIGTTIN | SIGTTOU => {
                self.stop_requested = true;
                killpg(self.group, SIGTSTP)
            }
            SIGCONT if self.stopped_by.is_some() && lease.is_valid() => return self.resume(),
            SIGCONT => return,
            SIGTERM | SIGINT => {
                if self.cancelled_by != Some(SIGTERM) {
                    self.cancelled_by = Some(signal);
                }
                killpg(self.group, signal)
            }
            SIGHUP | SIGQUIT | SIGWINCH if self.terminal.exists() => killpg(self.group, signal),
            // "Reload" or "reopen the log" is meant for the program. It would kill its children.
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

    /// If the program is stopped, gives it the terminal that it waits for, or stops too so that the shell notices.
    async fn follow_stop(&mut self, lease: &LeaseHandle, ttl: Duration) {
        let Some(signal) = self.stopped_by else {
            return;
        };
        let needs_terminal = matches!(signal, SIGTTIN | SIGTTOU);
        if std::mem::take(&mut self.stop_requested) {
            self.terminal.pass(self.group, getpgrp());
            if !needs_terminal {
                let left = time_allowed(lease, ttl);
                self.output.notice(format!("suspended: continue the job within {left:.1?}, or it loses the lock and is killed"));
            }
            match std::mem::take(&mut self.stop_pending) {
                true => deliver_pending(SIGTSTP),
                false => take_default_action(SIGTSTP),
            }
            // Without a shell above it this process does not stop, and the job may stop again at once: don't spin.
            sleep(POLL).await;
            if lease.is_valid() {
                self.resume();
            }
        } else if needs_terminal && self.terminal.pass(getpgrp(), self.group) {
            self.resume();
        } else if !self.stop_pending && (needs_terminal || self.terminal.belongs_to(self.group)) {
            // The shell may continue the group before this process has stopped. That cancels a stop that is already pending.
            make_pending(SIGTSTP);
            self.stop_pending = true;
            // A calling script must stop as well. Our own copy of the signal sets `stop_requested`.
            signal_own_group(SIGTSTP);
        }
    }

    fn resume(&mut self) {
        if is_interactive() {
            self.terminal.pass(getpgrp(), self.group);
        }
        self.stopped_by = None;
        self.stop_pending = false;
        // It fails only if the job has exited.
        let _ = killpg(self.group, SIGCONT);
    }

    /// Sends SIGTERM, and SIGKILL after `patience`. Returns the processes that survive both.
    async fn terminate(&mut self, patience: Duration) -> Vec<Pid> {
        self.watchdog.allow(patience);
        self.tree.signal(SIGTERM);
        self.tree.signal(SIGCONT);
        self.wait_until_gone(patience, None).await;
        self.wait_until_gone(GRACE, Some(SIGKILL)).await
    }

    /// Returns the processes that are left after `limit`. The signal is repeated, because the job may fork.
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
            sleep(left.min(POLL)).await;
        }
    }
}

/// How long the job may run if the lease is not extended again.
fn time_allowed(lease: &LeaseHandle, ttl: Duration) -> Duration {
    lease.remaining().saturating_sub(MARGIN.min(ttl / 8))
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
