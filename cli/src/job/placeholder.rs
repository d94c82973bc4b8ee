//! An idle process that leads the job's process group. The program can't lead it, because the
//! program may be `setsid`. As a group leader, `setsid` forks and exits at once, which would release
//! the lock.
//!
//! The placeholder also witnesses Ctrl-C. A terminal signals only its foreground process group, so
//! the supervisor gets nothing while the job has the terminal. The placeholder inherits the
//! supervisor's blocked signals, so such a signal stays pending there.

use std::io;
use std::process::{Child, Stdio};

use nix::sys::signal::Signal::{SIGHUP, SIGINT, SIGQUIT};
use nix::unistd::Pid;

use super::launch::hidden_subcommand;
use crate::signals::{is_ignored, is_pending_in};

/// Dropping it ends the process. Until then, the process counts as one of the job's.
pub struct Placeholder(Child);

impl Placeholder {
    pub fn spawn() -> io::Result<Self> {
        // A watchdog does nothing until it gets input.
        let mut command = hidden_subcommand("watchdog");
        command.stdin(Stdio::piped()).spawn().map(Self)
    }

    /// The id of its process group, which is also its pid.
    pub fn group(&self) -> Pid {
        Pid::from_raw(self.0.id() as i32)
    }

    /// Whether the group has got one of the signals with which a terminal ends a job. False without
    /// `/proc`.
    pub fn saw_cancellation(&self) -> bool {
        [SIGHUP, SIGINT, SIGQUIT]
            .into_iter()
            .any(|signal| is_pending_in(self.group(), signal) && !is_ignored(signal))
    }
}

impl Drop for Placeholder {
    fn drop(&mut self) {
        // An error from `try_wait` means that it was already reaped with the job's orphans, so its
        // pid may now belong to another process.
        if matches!(self.0.try_wait(), Ok(None)) && self.0.kill().is_ok() {
            let _ = self.0.wait();
        }
    }
}
