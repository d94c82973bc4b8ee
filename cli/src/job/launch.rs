//! Starts the program through a hidden subcommand, which does in safe code what is usually done between fork and exec.

use std::convert::Infallible;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use clap::Args;
use nix::unistd::{Pid, getpgrp, getpid, getppid};

use super::terminal::Terminal;
use crate::exit::Exit;
use crate::signals;

/// This executable with a subcommand and this process's pid as arguments, in a new process group.
pub fn own_command(subcommand: &str) -> Command {
    // The link works even if an upgrade has replaced the file.
    let path = Some(PathBuf::from("/proc/self/exe"))
        .filter(|link| link.exists())
        .or_else(|| std::env::current_exe().ok())
        .or_else(|| std::env::args_os().next().map(PathBuf::from));
    let mut command = Command::new(path.unwrap_or_default());
    command
        .arg0("redquorum")
        .args([subcommand, &getpid().to_string()])
        .process_group(0);
    command
}

/// Returns the pid and the process group. A placeholder founds the group, because `setsid` as a group's leader forks and
/// exits at once: the lock would be released under the running job.
pub fn spawn_in_new_group(mut command: Command) -> io::Result<(Pid, Pid)> {
    // A watchdog that is told nothing does nothing.
    let mut founder = own_command("watchdog").stdin(Stdio::piped()).spawn()?;
    let group = founder.id() as i32;
    let program = command.process_group(group).spawn();
    founder.kill()?;
    founder.wait()?;
    Ok((Pid::from_raw(program?.id() as i32), Pid::from_raw(group)))
}

#[derive(Args)]
pub struct Under {
    parent: i32,
    /// Become the terminal's foreground process group.
    #[arg(long)]
    foreground: bool,
    #[arg(last = true, required = true)]
    program: Vec<OsString>,
}

impl Under {
    /// Becomes the program. Returns only if that fails.
    pub fn exec(&self) -> Exit {
        let Err(error) = self.try_exec();
        Exit::program(&self.program[0], error)
    }

    fn try_exec(&self) -> io::Result<Infallible> {
        #[cfg(any(target_os = "linux", target_os = "android"))]
        rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
        if getppid().as_raw() != self.parent {
            return Err(io::Error::other("the lock's holder has exited"));
        }
        if self.foreground {
            Terminal::open().give_to(getpgrp());
        }
        signals::handled().thread_unblock()?;
        Err(Command::new(&self.program[0])
            .args(&self.program[1..])
            .exec())
    }
}
