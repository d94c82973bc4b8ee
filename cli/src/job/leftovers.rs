//! Decides whether the processes that a program leaves may go on, or must be ended.

use nix::sys::signal::Signal::{self, *};
use nix::unistd::Pid;

use super::SignalTarget;
use super::process::describe;

pub const WORKERS_WARNING: &str = "warning: the program has exited with 0 and left a daemon, \
    which goes on without the lock; make it stay in the foreground";

/// How many background processes the notice names.
const NAMED_PROCESSES: usize = 5;

/// Says which processes keep the lock, if they are known, and how to avoid that.
pub fn background_notice(mut processes: Vec<Pid>) -> String {
    processes.sort();
    let named = processes.iter().copied().take(NAMED_PROCESSES);
    let mut names = Vec::from_iter(named.map(describe)).join(", ");
    let colon = if names.is_empty() { "" } else { ": " };
    if processes.len() > NAMED_PROCESSES {
        names += &format!(" and {} more", processes.len() - NAMED_PROCESSES);
    }
    format!(
        "the program has exited, and the lock is kept until its background processes end{colon}{names}; \
         to release it when the program exits, use -o"
    )
}

/// The most urgent signal that has counted for a job.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Disturbance {
    None,
    /// The program got a signal such as SIGUSR1, which may mean "reload" as well as "end".
    Signalled(Signal),
    /// The job was asked to end.
    Cancelled(Signal),
}

impl Disturbance {
    /// What a signal to the supervisor means for the job.
    pub fn of(signal: Signal, ignored_by: IgnoredBy, has_terminal: bool) -> Self {
        match signal {
            // These ask the supervisor itself to end the job, unless it ignores them too, like
            // Ctrl-C after `redquorum run … &` in a script.
            SIGTERM | SIGINT if !ignored_by.supervisor => Self::Cancelled(signal),
            _ if ignored_by.program => Self::None,
            SIGTERM | SIGINT => Self::Cancelled(signal),
            SIGHUP | SIGQUIT if has_terminal => Self::Cancelled(signal),
            SIGHUP | SIGQUIT | SIGUSR1 | SIGUSR2 | SIGALRM => Self::Signalled(signal),
            _ => Self::None,
        }
    }

    /// The signal that has asked the job to end, if any.
    pub fn cancellation(self) -> Option<Signal> {
        match self {
            Self::Cancelled(signal) => Some(signal),
            Self::None | Self::Signalled(_) => None,
        }
    }

    /// Says why processes are ended although the program has exited with 0.
    pub fn explanation(self) -> Option<String> {
        let (Self::Signalled(signal) | Self::Cancelled(signal)) = self else {
            return None;
        };
        Some(format!(
            "the job got {signal} before the program exited with 0, so the processes that it has \
             left are ended; if one is a daemon that should stay, start it again"
        ))
    }
}

#[derive(Clone, Copy)]
pub struct IgnoredBy {
    pub supervisor: bool,
    pub program: bool,
}

/// Only a program that ends of its own accord may leave background processes or a daemon.
/// `code` is its exit code, or `None` if it has not exited by itself.
pub fn may_stay(code: Option<i32>, disturbance: Disturbance, target: SignalTarget) -> bool {
    let Some(code) = code.filter(|code| !reports_signal(*code)) else {
        return false;
    };
    match (target, disturbance) {
        (_, Disturbance::Cancelled(_)) => false,
        (SignalTarget::Group, Disturbance::None) => true,
        (SignalTarget::Group, Disturbance::Signalled(_)) => code == 0,
        // The program is itself the daemon, and what it leaves after any trouble are its workers.
        (SignalTarget::Program, Disturbance::None) => code == 0,
        (SignalTarget::Program, Disturbance::Signalled(_)) => false,
    }
}

/// Whether a program says with this code that it was asked to end. That is the only trace of a
/// signal that was sent to the program alone, and that the program has trapped.
fn reports_signal(code: i32) -> bool {
    [SIGHUP, SIGINT, SIGQUIT, SIGTERM]
        .into_iter()
        .any(|signal| code == 128 + signal as i32)
}
