//! A second process that kills the job if `run` can't: because it was killed, or is stopped until
//! the lease ends.
//!
//! It reads lines from a pipe: the program's pid and process group, then again and again the
//! milliseconds for which the job may go on.

use std::io::{self, Write};
use std::process::{Child, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::unistd::{Pid, getpid};

use super::launch::own_command;
use super::tree::ProcessTree;

/// The supervisor's handle. Dropping it without `dismiss` kills the job.
pub struct Watchdog(Child);

impl Watchdog {
    pub fn spawn() -> io::Result<Self> {
        let mut command = own_command("watchdog");
        let child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        rustix::io::ioctl_fionbio(child.stdin.as_ref().expect("it is piped"), true)?;
        Ok(Self(child))
    }

    pub fn pid(&self) -> Pid {
        Pid::from_raw(self.0.id() as i32)
    }

    pub fn watch(&mut self, program: Pid, group: Pid) {
        self.send(format_args!("{program}\n{group}"));
    }

    /// Tells the watchdog to kill the job after this time, unless it gets a new deadline first.
    pub fn kill_after(&mut self, time: Duration) {
        self.send(time.as_millis());
    }

    /// Ends the watchdog and leaves the job's processes alone.
    pub fn dismiss(mut self) {
        // An error means that it was reaped with the job's orphans, and its pid may belong to
        // another process.
        if matches!(self.0.try_wait(), Ok(None)) && self.0.kill().is_ok() {
            let _ = self.0.wait();
        }
    }

    fn send(&mut self, line: impl std::fmt::Display) {
        let pipe = self.0.stdin.as_mut().expect("it is piped");
        if let Err(error) = pipe.write_all(format!("{line}\n").as_bytes()) {
            tracing::debug!(%error, "the watchdog is not listening");
        }
    }
}

/// The watchdog process. It inherits the blocked signals of `run`, so a SIGTERM to a whole service
/// leaves it running.
pub fn watch(supervisor: i32) {
    let supervisor = Pid::from_raw(supervisor);
    let (sender, lines) = mpsc::channel::<u64>();
    std::thread::spawn(move || {
        let mut numbers = io::stdin()
            .lines()
            .map_while(|line| line.ok()?.parse().ok());
        numbers.try_for_each(|number| sender.send(number))
    });
    let [Ok(Ok(program @ 2..)), Ok(Ok(group @ 2..))] =
        [(); 2].map(|()| lines.recv().map(i32::try_from))
    else {
        return;
    };
    let mut tree = ProcessTree::new(
        supervisor,
        getpid(),
        Pid::from_raw(program),
        Pid::from_raw(group),
    );
    let mut allowed = Duration::MAX;
    while let Ok(millis) = lines.recv_timeout(allowed) {
        let received = std::time::Instant::now();
        tree.refresh();
        allowed = Duration::from_millis(millis).saturating_sub(received.elapsed());
    }
    // Stopped processes can't fork, so the second pass finds children that the first one missed.
    tree.signal(Signal::SIGSTOP);
    tree.signal(Signal::SIGKILL);
}
