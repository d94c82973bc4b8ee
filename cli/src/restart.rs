//! Executes the command once more at its start, to change what only `exec` can change:
//!
//! - Every user can read a process's arguments. So an argument that may contain a password moves to
//!   the environment, which only the process's own user can read.
//! - A library in `LD_PRELOAD` may start threads before `main`. They would receive the signals that
//!   [`signals`] waits for. After the restart they begin with those signals blocked.

use std::env;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{self, Command};

use redquorum::environment::job::RESTARTED;

use crate::exit::Exit;
use crate::signals;

/// How the schemes of the masters' URLs end.
const SCHEMES: [&str; 5] = ["redis", "rediss", "valkey", "valkeys", "unix"];

/// The command line as the user gave it.
pub fn arguments() -> Vec<OsString> {
    let restore = |(index, shown): (usize, OsString)| {
        let hidden = env::var_os(argument_variable(index));
        // The variable may only fill in what was hidden, or it could replace a command line that
        // sudo has allowed.
        let fits = |hidden: &OsString| without_secret(hidden).as_ref() == Some(&shown);
        hidden.filter(fits).unwrap_or(shown)
    };
    env::args_os().enumerate().map(restore).collect()
}

/// Replaces this process if that is needed. Must be called before the command starts a thread or
/// reads a file, which may be a pipe.
pub fn if_needed() -> Result<(), Exit> {
    let result = if env::var(RESTARTED) == Ok(process::id().to_string()) {
        signals::handled().thread_unblock().map_err(io::Error::from)
    } else if has_other_threads() || env::args_os().any(|word| without_secret(&word).is_some()) {
        Err(restart())
    } else {
        Ok(())
    };
    result.map_err(|error| {
        Exit::Usage(format!(
            "the command can't restart itself: {error}; it does so only for a password in its \
             arguments or a thread of a preloaded library, so use --password-file, or unset LD_PRELOAD"
        ))
    })
}

/// Keeps the hidden arguments out of a child's environment.
pub fn remove_variables(command: &mut Command) {
    for (name, _) in env::vars_os() {
        if name.as_bytes().starts_with(RESTARTED.as_bytes()) {
            command.env_remove(name);
        }
    }
}

/// The path of this executable, or else the name by which it was started.
pub fn executable() -> PathBuf {
    let path = env::current_exe().ok();
    path.or_else(|| env::args_os().next().map(PathBuf::from))
        .unwrap_or_default()
}

/// Returns only if it fails.
fn restart() -> io::Error {
    // With /proc/self/exe, the process would be named "exe", and `pgrep redquorum` would miss it.
    let mut command = Command::new(executable());
    command.env(RESTARTED, process::id().to_string());
    let mut arguments = arguments().into_iter().enumerate();
    if let Some((_, name)) = arguments.next() {
        command.arg0(name);
    }
    for (index, argument) in arguments {
        match without_secret(&argument) {
            Some(shown) => command.arg(shown).env(argument_variable(index), argument),
            None => command.arg(argument),
        };
    }
    match signals::handled().thread_block() {
        Ok(()) => command.exec(),
        Err(error) => error.into(),
    }
}

fn argument_variable(index: usize) -> String {
    format!("{RESTARTED}_{index}")
}

/// Cuts the argument off after its first URL's scheme, if a login or parameters may follow. This
/// covers every spelling of a flag, and the arguments of a nested `redquorum run`.
fn without_secret(argument: &OsStr) -> Option<OsString> {
    let text = argument.as_bytes().to_ascii_lowercase();
    let ends_scheme = |&index: &usize| {
        let (before, after) = text.split_at(index);
        after.starts_with(b":/") && SCHEMES.iter().any(|end| before.ends_with(end.as_bytes()))
    };
    let colon = (0..text.len()).find(ends_scheme)?;
    let may_be_secret = text[colon..].iter().any(|byte| b"@?".contains(byte));
    may_be_secret.then(|| OsString::from_vec([&argument.as_bytes()[..colon], b"://***"].concat()))
}

/// False without `/proc`.
fn has_other_threads() -> bool {
    std::fs::read_dir("/proc/self/task").is_ok_and(|threads| threads.count() > 1)
}
