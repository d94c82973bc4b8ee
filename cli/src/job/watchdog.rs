//! A second process that kills the job if the supervisor can't, because the supervisor was killed
//! or stays stopped until the lease ends.
//!
//! The supervisor writes one number per line to the watchdog's stdin: the job's process group, the
//! deadline until which the job may run, and the program's pid. Each later line is a new deadline.
//! Deadlines are milliseconds on the host's monotonic clock, so they stay true if they are read late.

use std::io::{self, Write};
use std::process::{Child, Stdio};
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::time::{ClockId, clock_gettime};
use nix::unistd::{Pid, getpid};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, read, retry_on_intr};

use super::launch::hidden_subcommand;
use super::tree::ProcessTree;

/// Some systems refuse a timeout of many days.
const LONGEST_POLL: Duration = Duration::from_secs(60 * 60);

/// The least time between two scans for the job's processes. A scan reads a file for each thread of
/// the job, and competes with those threads for the CPU.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// The supervisor's handle to the watchdog. Dropping the handle without `dismiss` kills the job.
pub struct Watchdog {
    process: Child,
    /// When it kills the job. Once this time has passed, it stays.
    deadline: Duration,
}

impl Watchdog {
    pub fn spawn() -> io::Result<Self> {
        let mut command = hidden_subcommand("watchdog");
        let child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        rustix::io::ioctl_fionbio(child.stdin.as_ref().expect("it is piped"), true)?;
        Ok(Self {
            process: child,
            deadline: Duration::MAX,
        })
    }

    pub fn pid(&self) -> Pid {
        Pid::from_raw(self.process.id() as i32)
    }

    /// Must be called before the program starts, because the supervisor may die right afterwards.
    pub fn watch_group(&mut self, group: Pid, time_allowed: Duration) {
        self.deadline = deadline_after(time_allowed);
        self.send(format!("{group}\n{}", self.deadline.as_millis()));
    }

    /// Sends the program's pid, because the program may start a process group of its own.
    pub fn watch_program(&mut self, program: Pid) {
        self.send(program);
    }

    /// Tells the watchdog to kill the job after this time, unless it gets a new deadline first.
    pub fn kill_after(&mut self, time: Duration) {
        let deadline = deadline_after(time);
        self.send(deadline.as_millis());
        // The line came in time only if the old deadline is still ahead after the write.
        if !self.may_have_fired() {
            self.deadline = deadline;
        }
    }

    /// Whether a deadline has passed, so that the watchdog may have killed the job.
    pub fn may_have_fired(&self) -> bool {
        now() >= self.deadline
    }

    /// Ends the watchdog and leaves the job's processes alone.
    pub fn dismiss(mut self) {
        // An error from `try_wait` means that the watchdog was already reaped with the job's
        // orphans, so its pid may now belong to another process.
        if matches!(self.process.try_wait(), Ok(None)) && self.process.kill().is_ok() {
            let _ = self.process.wait();
        }
    }

    fn send(&mut self, line: impl std::fmt::Display) {
        let pipe = self.process.stdin.as_mut().expect("it is piped");
        if let Err(error) = pipe.write_all(format!("{line}\n").as_bytes()) {
            tracing::debug!(%error, "the watchdog is not listening");
        }
    }
}

/// The main function of the watchdog. The process inherits the blocked signals of `run`, so it
/// survives a SIGTERM to a whole service. It starts no thread, because a limit on threads could
/// make that fail when the job is already running.
pub fn watch(supervisor: i32) {
    let supervisor = Pid::from_raw(supervisor);
    let Some(group) = read_pid(Duration::MAX) else {
        return;
    };
    let deadline = read_deadline(Duration::MAX).unwrap_or_default();
    let program = read_pid(deadline);
    let mut tree = ProcessTree::new(supervisor, getpid(), program.unwrap_or(group), group);
    if program.is_some() {
        follow(&mut tree, deadline);
    }
    // Stop the groups before the first scan, which is slow while the job keeps the CPU busy.
    tree.signal_groups(Signal::SIGSTOP);
    // Stopped processes can't fork, so the second pass finds children that the first one missed.
    tree.signal(Signal::SIGSTOP);
    tree.signal(Signal::SIGKILL);
}

/// Keeps track of the job's processes until the deadline passes or the supervisor exits.
fn follow(tree: &mut ProcessTree, mut deadline: Duration) {
    let mut next_scan = now();
    // A silent supervisor causes no further scans, so that none is going on at the deadline.
    let mut has_heard = true;
    loop {
        let until = if has_heard {
            next_scan.min(deadline)
        } else {
            deadline
        };
        // Waiting lines come first, so that scans never delay the news of the supervisor's exit.
        if has_input_until(until) {
            let Some(next) = read_deadline(until) else {
                return;
            };
            deadline = next;
            has_heard = true;
        } else if now() >= deadline {
            return;
        } else {
            tree.refresh();
            next_scan = now() + SCAN_INTERVAL;
            has_heard = false;
        }
    }
}

/// The time on the monotonic clock. Unlike an `Instant`, it can be sent to another process.
fn now() -> Duration {
    let time = clock_gettime(ClockId::CLOCK_MONOTONIC);
    time.expect("every system has this clock").into()
}

/// A deadline in whole milliseconds, so that it is the same in both processes.
fn deadline_after(time: Duration) -> Duration {
    let millis = now().saturating_add(time).as_millis();
    Duration::from_millis(millis.try_into().unwrap_or(u64::MAX))
}

fn read_deadline(until: Duration) -> Option<Duration> {
    read_number(until).map(Duration::from_millis)
}

fn read_pid(until: Duration) -> Option<Pid> {
    let pid = i32::try_from(read_number(until)?).ok()?;
    // A signal to 0 or to the group 1 would reach processes outside the job.
    (pid > 1).then(|| Pid::from_raw(pid))
}

/// Reads one line from stdin. `None` if no line comes in time, or the supervisor has exited.
fn read_number(until: Duration) -> Option<u64> {
    if !has_input_until(until) {
        return None;
    }
    // Lines arrive whole, so these reads don't block. A buffer would hide lines from `poll`.
    let mut line = String::new();
    loop {
        let mut byte = [0];
        match retry_on_intr(|| read(io::stdin(), &mut byte)) {
            Ok(1) if byte == *b"\n" => return line.parse().ok(),
            Ok(1) => line.push(byte[0].into()),
            _ => return None,
        }
    }
}

fn has_input_until(until: Duration) -> bool {
    let stdin = io::stdin();
    loop {
        let left = until.saturating_sub(now());
        let timeout = Timespec::try_from(left.min(LONGEST_POLL)).expect("an hour fits");
        match poll(&mut [PollFd::new(&stdin, PollFlags::IN)], Some(&timeout)) {
            Ok(0) if left.is_zero() => return false,
            Ok(0) | Err(Errno::INTR) => {}
            Ok(_) => return true,
            Err(_) => return false,
        }
    }
}
