//! Starts the program through the hidden subcommand `under` ([`Under`]), which prepares its process
//! and then executes the program. The usual way, a hook between fork and exec, needs unsafe code.

use std::convert::Infallible;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, PipeReader, PipeWriter, Write};
use std::os::fd::RawFd;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use clap::Args;
use nix::sys::signal::Signal::{SIGTTIN, SIGTTOU};
use nix::unistd::{close, getpgid, getpgrp, getpid, getppid};
use rustix::io::{FdFlags, fcntl_setfd, ioctl_fionbio};

use super::terminal::Terminal;
use crate::exit::Exit;
use crate::{restart, signals};

/// A command that runs this executable in a new process group, as `redquorum SUBCOMMAND OUR_PID`.
pub fn hidden_subcommand(subcommand: &str) -> Command {
    // The link works even if an upgrade has replaced the file.
    let link = Some(PathBuf::from("/proc/self/exe")).filter(|link| link.exists());
    let mut command = Command::new(link.unwrap_or_else(restart::executable));
    restart::remove_variables(&mut command);
    command
        .arg0("redquorum")
        .args([subcommand, &getpid().to_string()])
        .process_group(0);
    command
}

/// A pipe whose reader never blocks, and whose writer all children inherit until it is dropped.
pub fn inherited_pipe() -> io::Result<(PipeReader, PipeWriter)> {
    let (reader, writer) = io::pipe()?;
    ioctl_fionbio(&reader, true)?;
    fcntl_setfd(&writer, FdFlags::empty())?;
    Ok((reader, writer))
}

#[derive(Args)]
pub struct Under {
    parent: i32,
    /// The descriptor of a pipe that gets a byte if the program can't be executed. An exit status
    /// would be ambiguous, because the program might exit with the same one.
    failures: RawFd,
    /// Become the terminal's foreground process group.
    #[arg(long)]
    foreground: bool,
    #[arg(last = true, required = true)]
    program: Vec<OsString>,
}

impl Under {
    /// Replaces this process with the program. Returns only if that fails.
    pub fn exec(&self) -> Exit {
        // Reopen the pipe to get a close-on-exec descriptor, which the program won't inherit.
        let pipe = File::options()
            .write(true)
            .open(format!("/dev/fd/{}", self.failures));
        let Err(error) = self.try_exec();
        if let Err(error) = pipe.and_then(|mut pipe| pipe.write_all(b"!")) {
            tracing::debug!(%error, "the supervisor takes the program for started");
        }
        Exit::program(&self.program[0], error)
    }

    fn try_exec(&self) -> io::Result<Infallible> {
        close(self.failures)?;
        #[cfg(any(target_os = "linux", target_os = "android"))]
        rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
        if getppid().as_raw() != self.parent {
            return Err(io::Error::other("the lock's holder has exited"));
        }
        let terminal = Terminal::open();
        if self.foreground {
            terminal.give_to(getpgrp());
        } else if can_pass_on(&terminal) {
            // A job asks for the terminal by stopping on these signals, but an interactive shell
            // ignores them in `$(…)`. SIGTSTP stays ignored: that shell can't handle a stop.
            signals::reset_on_exec(&[SIGTTIN, SIGTTOU])?;
        }
        signals::handled().thread_unblock()?;
        Err(Command::new(&self.program[0])
            .args(&self.program[1..])
            .exec())
    }
}

/// Whether the supervisor has the terminal, and no other program is reading keys from it. A program
/// that ignores SIGTTIN, such as a shell at its prompt, could not ask for the terminal back.
fn can_pass_on(terminal: &Terminal) -> bool {
    getpgid(Some(getppid())).is_ok_and(|supervisor| terminal.belongs_to(supervisor))
        && terminal.is_in_canonical_mode()
}
