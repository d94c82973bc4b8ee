//! An idle process that leads the job's process group. The program can't lead it, because the
//! program may be `setsid`. As a group leader, `setsid` forks and exits at once, which would release
//! the lock.
//!
//! The placeholder also witnesses Ctrl-C. A terminal signals only its foreground process group, so
//! the supervisor gets nothing while the job has the terminal. The placeholder inherits the
//! supervisor's blocked signals, so such a signal stays pending there.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Stdio};

use nix::sys::signal::Signal::{self, SIGHUP, SIGINT, SIGQUIT};
use nix::unistd::Pid;

use super::launch::hidden_subcommand;
use crate::signals::pending_in;

/// Dropping it ends the process. Until then, the process counts as one of the job's.
pub struct Placeholder {
    process: Child,
    group: Pid,
}

impl Placeholder {
    pub fn spawn() -> io::Result<Self> {
        Self::spawn_in(None)
    }

    fn spawn_in(group: Option<Pid>) -> io::Result<Self> {
        // A watchdog does nothing until it gets input.
        let process = hidden_subcommand("watchdog")
            .process_group(group.map_or(0, Pid::as_raw))
            .stdin(Stdio::piped())
            .spawn()?;
        let group = group.unwrap_or(Pid::from_raw(process.id() as i32));
        Ok(Self { process, group })
    }

    pub fn group(&self) -> Pid {
        self.group
    }

    /// Which of the signals with which a terminal ends a job the group has got. None without `/proc`.
    pub fn witnessed(&self) -> Vec<Signal> {
        let pending = pending_in(Pid::from_raw(self.process.id() as i32));
        let signals = [SIGHUP, SIGINT, SIGQUIT].into_iter();
        signals.filter(|signal| pending.contains(*signal)).collect()
    }

    /// Replaces the process, because a pending signal would hide the next one of its kind.
    pub fn forget_signals(&mut self) {
        match Self::spawn_in(Some(self.group)) {
            Ok(successor) => *self = successor,
            Err(error) => tracing::debug!(%error, "an ignored signal may count later"),
        }
    }
}

impl Drop for Placeholder {
    fn drop(&mut self) {
        // An error from `try_wait` means that it was already reaped with the job's orphans, so its
        // pid may now belong to another process.
        if matches!(self.process.try_wait(), Ok(None)) && self.process.kill().is_ok() {
            let _ = self.process.wait();
        }
    }
}
