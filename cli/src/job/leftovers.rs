//! Decides whether the processes that a program leaves may go on without the lock.

use nix::sys::signal::Signal::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};

use super::SignalTarget;

pub const WORKERS_WARNING: &str = "warning: the program has exited with 0 and left processes, \
    which go on without the lock; make it stay in the foreground until its workers have ended";

/// The most urgent thing that has happened to a job while its program was running.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Disturbance {
    None,
    /// The program got a signal such as SIGUSR1, which may mean "reload" as well as "end".
    Signalled,
    /// The job was asked to end, by a signal or by its time limit.
    Cancelled,
}

/// Only a program that ends of its own accord may leave processes, as it does to start a daemon.
/// `code` is its exit code, or `None` if it has not exited by itself.
pub fn may_stay(code: Option<i32>, disturbance: Disturbance, target: SignalTarget) -> bool {
    let Some(code) = code.filter(|code| !reports_signal(*code)) else {
        return false;
    };
    match (target, disturbance) {
        (_, Disturbance::Cancelled) => false,
        (SignalTarget::Group, Disturbance::None) => true,
        (SignalTarget::Group, Disturbance::Signalled) => code == 0,
        // The program is itself the daemon, and what it leaves after any trouble are its workers.
        (SignalTarget::Program, Disturbance::None) => code == 0,
        (SignalTarget::Program, Disturbance::Signalled) => false,
    }
}

/// Whether a program says with this code that it was asked to end. That is the only trace of a
/// signal that was sent to the program alone, and that the program has trapped.
fn reports_signal(code: i32) -> bool {
    [SIGHUP, SIGINT, SIGQUIT, SIGTERM]
        .into_iter()
        .any(|signal| code == 128 + signal as i32)
}
