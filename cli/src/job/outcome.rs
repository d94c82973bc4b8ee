//! How a job has ended, and what that means for its marker and for the command's exit status.

use nix::sys::signal::Signal::{self, SIGINT};

use super::control::signal_own_group;
use crate::exit::Exit;
use crate::signals::take_default_action;
use crate::stderr;

#[derive(Clone, Copy, PartialEq)]
pub enum ProgramEnd {
    NotStarted,
    Exited(u8),
    /// The program has exited with 0, but this signal had asked the job to end. So its work may be
    /// unfinished.
    Cancelled(Signal),
    /// The supervisor ended the program, at the time limit or because the lock could not be kept.
    Terminated,
}

impl ProgramEnd {
    pub fn of(result: &Result<FinishedJob, Exit>) -> Self {
        match result {
            Ok(finished) => finished.end(),
            Err(Exit::Program { .. } | Exit::Shortage(_)) => Self::NotStarted,
            Err(_) => Self::Terminated,
        }
    }

    /// Whether the program has run, and the supervisor has not ended it.
    pub fn has_exited(self) -> bool {
        matches!(self, Self::Exited(_) | Self::Cancelled(_))
    }
}

/// The result of a job that kept its lock until the end.
pub struct FinishedJob {
    pub(super) status: u8,
    /// False if the program could not be executed; `status` then says why.
    pub(super) has_started: bool,
    /// The signal that has asked the job to end.
    pub(super) cancelled_by: Option<Signal>,
    /// Whether Ctrl-C ended the job.
    pub(super) interrupted: bool,
    /// The job had the terminal to itself, so the calling script has not seen the Ctrl-C.
    pub(super) caller_missed_interrupt: bool,
}

impl FinishedJob {
    fn end(&self) -> ProgramEnd {
        match self.cancelled_by {
            _ if !self.has_started => ProgramEnd::NotStarted,
            Some(signal) if self.status == 0 => ProgramEnd::Cancelled(signal),
            _ => ProgramEnd::Exited(self.status),
        }
    }

    /// Returns the exit status. With `until_success`, 0 tells the caller that the work is done, so
    /// a cancelled job reports its signal.
    ///
    /// After Ctrl-C, the supervisor kills itself with SIGINT instead, because a shell leaves a loop
    /// only if the command has died of that signal.
    pub fn exit(self, until_success: bool) -> u8 {
        if self.interrupted {
            stderr::finish();
            if self.caller_missed_interrupt {
                signal_own_group(SIGINT);
            }
            take_default_action(SIGINT);
        }
        match self.end() {
            ProgramEnd::Cancelled(signal) if until_success => 128 + signal as u8,
            _ => self.status,
        }
    }
}
