//! The command's errors and their exit statuses.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::unistd::Pid;
use redquorum::environment::Variable;
use redquorum::{AdminError, ConfigError, LockError};
use rustix::io::Errno;
use thiserror::Error;

use crate::name::Name;
use crate::resources::Shortage;

/// The section of `--help` on exit statuses.
pub const HELP: &str = "\
Exit status:
  `run` exits with the program's status, or 128 + N if signal N ended it.
  1    the output can't be written, `unlock` was not confirmed, or --succeeded-within is not met
  2    invalid command line
  65   invalid configuration or request, or the key holds data that is not a lock
  69   no quorum of masters is available
  71   a limit on open files, processes or threads is too low; `run` has not started the program
  74   the lock was lost while the program ran, or `max-hold` stopped its extension
  75   the lock is held by someone else, or the job already ran for this name or period
  78   `status --strict` found a warning that was not accepted
  124  the job was ended at its --time-limit
  126  the program can't be executed
  127  the program was not found";

pub const UNAVAILABLE: u8 = 69;
pub const TAKEN: u8 = 75;
pub const UNACCEPTED: u8 = 78;

/// The `reason` in JSON if an earlier run or a half-written marker keeps a job from starting.
pub const BLOCKED: &str = "blocked";

#[derive(Debug, Error)]
pub enum Exit {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("{0}")]
    Usage(String),
    #[error("{}", describe(.0))]
    Lock(#[from] LockError),
    /// The library refuses so many masters that the others make no quorum.
    #[error("{0}")]
    Unsafe(String),
    #[error(
        "{0:?} is held by the `redquorum run` that started this one, so waiting would deadlock; locks are not reentrant"
    )]
    Nested(Name),
    /// The lock's name, and a description of the run.
    #[error("{0:?} has already run {1}, or is running; `redquorum who` shows its marker")]
    AlreadyRan(Name, String),
    /// Like `AlreadyRan`, but with `--done-exit-code`, which requires that the run has succeeded.
    #[error("{0:?} has already run {1}; `redquorum who` shows its marker")]
    Done(Name, String),
    /// The lock's name, a description of the run, and the label of the host that is running it.
    #[error("{0:?} is running {1} on {2}, and has not succeeded yet")]
    Running(Name, String, String),
    #[error("{0}")]
    Blocked(String),
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// What `unlock` has removed before the error.
    #[error("{1}; only {0} were removed for certain, so run the command again")]
    Incomplete(String, AdminError),
    #[error("can't read the locks: {0}")]
    Unreadable(String),
    #[error("nothing was removed: not confirmed (--yes skips the question)")]
    Unconfirmed,
    /// `who --succeeded-within` has found no such run.
    #[error("{0}")]
    NoSuccess(String),
    #[error("the lock was lost, and {}: {reason}", describe_survivors(survivors))]
    Lost { reason: String, survivors: Vec<Pid> },
    #[error("the job reached its --time-limit of {}, and was ended", humantime::format_duration(*.0))]
    TimeLimit(Duration),
    #[error("{}: {error}{}", program.display(), program_remedy(program, error))]
    Program { program: OsString, error: io::Error },
    #[error(transparent)]
    Shortage(#[from] Shortage),
    #[error("received {0} while waiting for the lock")]
    Signal(Signal),
    #[error("can't write the output: {0}")]
    Output(io::Error),
}

impl Exit {
    /// The error for a program that could not be started. A limit of the host becomes a `Shortage`.
    pub fn program(program: &OsStr, error: io::Error) -> Self {
        if Shortage::is_cause_of(&error) {
            return Shortage(error).into();
        }
        let program = program.to_owned();
        Exit::Program { program, error }
    }

    /// The `reason` field in JSON. It distinguishes the causes of exit status 75, and the time
    /// limit from a program that itself exits with 124.
    pub fn reason(&self) -> Option<&'static str> {
        match self {
            Exit::AlreadyRan(..) | Exit::Done(..) => Some("already_ran"),
            Exit::Running(..) => Some("running"),
            Exit::Blocked(_) => Some(BLOCKED),
            Exit::TimeLimit(_) => Some("time_limit"),
            _ => None,
        }
    }

    pub fn status(&self) -> u8 {
        match self {
            Exit::Output(_) | Exit::Unconfirmed | Exit::NoSuccess(_) => 1,
            Exit::Config(ConfigError::Variable { name, .. }) if is_syntax_error(name) => 2,
            Exit::Config(_) | Exit::Usage(_) => 65,
            Exit::Lock(error) => match error.cause() {
                LockError::Taken { .. } | LockError::HalfWritten { .. } => TAKEN,
                LockError::Invalid(_) | LockError::NotALock { .. } => 65,
                _ => UNAVAILABLE,
            },
            Exit::Admin(error) if error.invalid.is_some() => 65,
            Exit::Admin(_) | Exit::Incomplete(..) | Exit::Unreadable(_) | Exit::Unsafe(_) => {
                UNAVAILABLE
            }
            Exit::Nested(_)
            | Exit::AlreadyRan(..)
            | Exit::Done(..)
            | Exit::Running(..)
            | Exit::Blocked(_) => TAKEN,
            Exit::Shortage(_) => 71,
            Exit::Lost { .. } => 74,
            Exit::TimeLimit(_) => 124,
            Exit::Program { error, .. } if error.kind() == io::ErrorKind::NotFound => 127,
            Exit::Program { .. } => 126,
            Exit::Signal(signal) => 128 + *signal as u8,
        }
    }
}

/// Whether an error in this variable gets the status that clap gives the same error in its flag.
fn is_syntax_error(variable: &str) -> bool {
    use Variable::*;
    let parsed_by_clap = [AcceptRisk, MaxPause, MaxTtl, Ttl, Wait];
    parsed_by_clap.map(Variable::name).contains(&variable)
}

/// The part of the library's advice for a long TTL that the command has its own words for.
const LONG_WORK_ADVICE: &str = "because a held lock is extended";

/// Whether the library's message blames a long TTL, a hidden `INFO` or a lost ledger for a quarantine.
pub fn names_cause_of_quarantine(message: &str) -> bool {
    let causes = [LONG_WORK_ADVICE, "can't be identified", "ledger of locks"];
    causes.iter().any(|cause| message.contains(cause))
}

/// The library's message. Its advice against a long TTL gets a note on how to limit a job instead.
pub fn describe(error: &LockError) -> String {
    let mut message = error.to_string();
    if let Some(advice) = message.find(LONG_WORK_ADVICE) {
        let note = " (--time-limit limits the job)";
        message.insert_str(advice + LONG_WORK_ADVICE.len(), note);
    }
    message
}

/// Advice to append to the error message if only a shell could start `program`. Otherwise empty.
fn program_remedy(program: &OsStr, error: &io::Error) -> String {
    let has_shell_syntax = program
        .as_bytes()
        .iter()
        .any(|byte| b" \t\n;&|<>$".contains(byte));
    if Errno::from_io_error(error) == Some(Errno::NOEXEC) {
        // glibc passes such a file to the shell, but musl does not.
        "; if it is a script, make #!/bin/sh its first line".to_owned()
    } else if has_shell_syntax && !Path::new(program).exists() {
        "; a command line needs a shell: put `sh -c` before it, after the two dashes".to_owned()
    } else {
        String::new()
    }
}

fn describe_survivors(survivors: &[Pid]) -> String {
    if survivors.is_empty() {
        return "the program was ended".to_owned();
    }
    let pids: Vec<_> = survivors.iter().map(Pid::to_string).collect();
    format!(
        "the job is still running because it can't be killed (pid {})",
        pids.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only musl returns this error, so the tests of the command can't cause it.
    #[test]
    fn a_script_without_an_interpreter_is_told_its_first_line() {
        let exit = Exit::program("./backup".as_ref(), Errno::NOEXEC.into());
        assert_eq!(exit.status(), 126);
        assert!(
            exit.to_string().ends_with("make #!/bin/sh its first line"),
            "{exit}"
        );
    }
}
