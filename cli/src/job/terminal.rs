//! The controlling terminal. Only its foreground process group can read from it, and receives
//! Ctrl-C and Ctrl-Z.

use std::fs::File;

use nix::unistd::{Pid, tcgetpgrp, tcsetpgrp};
use rustix::termios::{LocalModes, tcgetattr};

pub struct Terminal(Option<File>);

impl Terminal {
    pub fn open() -> Self {
        Self(File::open("/dev/tty").ok())
    }

    pub fn exists(&self) -> bool {
        self.0.is_some()
    }

    pub fn belongs_to(&self, group: Pid) -> bool {
        self.0
            .as_ref()
            .is_some_and(|tty| tcgetpgrp(tty) == Ok(group))
    }

    /// Whether input is read by lines. Line editors and full-screen programs turn that off.
    pub fn is_in_canonical_mode(&self) -> bool {
        let settings = self.0.as_ref().and_then(|tty| tcgetattr(tty).ok());
        settings.is_some_and(|settings| settings.local_modes.contains(LocalModes::ICANON))
    }

    /// Makes `group` the foreground process group. The caller must have blocked SIGTTOU.
    pub fn give_to(&self, group: Pid) {
        if let Some(Err(error)) = self.0.as_ref().map(|tty| tcsetpgrp(tty, group)) {
            tracing::debug!(%error, "can't change the terminal's foreground process group");
        }
    }

    /// Gives the terminal to `to` if `from` has it. Returns whether `from` had the terminal.
    pub fn transfer(&self, from: Pid, to: Pid) -> bool {
        let has_it = self.belongs_to(from);
        if has_it {
            self.give_to(to);
        }
        has_it
    }
}
