//! Forwards signals to the job, and does job control, as a shell does.
//!
//! The job has its own process group, so it can be signalled as a whole, and a signal to the
//! supervisor's group reaches the job only once. An interactive job gets the terminal at once. Any
//! other job gets the terminal on first use, so that in `redquorum run … | less` the pager keeps
//! the terminal.

use std::io::{self, IsTerminal};
use std::time::Duration;

use nix::sys::signal::Signal::{self, *};
use nix::sys::signal::{kill, killpg};
use nix::unistd::{Pid, getpgrp};
use redquorum::LeaseHandle;
use tokio::time::sleep;

use super::{Job, POLL_INTERVAL, SignalTarget, time_allowed};
use crate::signals::{deliver_pending, is_ignored, is_pending, make_pending};
use crate::stderr;

impl Job {
    pub(super) fn forward(&mut self, signal: Signal, lease: &LeaseHandle) {
        self.look_at_program();
        let counts = self.witness.record(signal);
        let sent = match signal {
            // Another command in the supervisor's pipeline needs the terminal back.
            SIGTTIN | SIGTTOU if self.terminal.transfer(self.group, getpgrp()) => {
                return signal_own_group(SIGCONT);
            }
            SIGTSTP | SIGTTIN | SIGTTOU if is_ignored(signal) => return,
            SIGTSTP | SIGTTIN | SIGTTOU => {
                self.stop_requested = true;
                self.signal_group(SIGTSTP)
            }
            // This SIGCONT is older than the supervisor's own stop signal, or it would have
            // discarded that signal.
            SIGCONT if self.pending_stop.is_some_and(is_pending) => return,
            SIGCONT if self.stopped_by.is_some() && lease.is_valid() => return self.resume(),
            SIGCONT => return,
            SIGTERM | SIGINT => {
                if counts && self.cancelled_by != Some(SIGTERM) {
                    self.cancelled_by = Some(signal);
                }
                self.group_got_sigterm |= counts && signal == SIGTERM && self.targets_group();
                self.signal_the_target(signal)
            }
            SIGHUP | SIGQUIT if self.terminal.exists() => self.signal_the_target(signal),
            SIGWINCH if self.terminal.exists() => self.signal_group(signal),
            // Signals such as SIGHUP and SIGUSR1 ask the program to reload or to reopen its log.
            // Send them to the program alone, because they would kill its children.
            _ if self.status.is_none() => kill(self.program, signal),
            _ => return,
        };
        if sent == Err(nix::Error::EPERM) {
            self.output.notice(format!(
                "no permission to send {signal} to the job (pid {})",
                self.program
            ));
        }
    }

    fn signal_the_target(&self, signal: Signal) -> nix::Result<()> {
        if self.targets_group() {
            self.signal_group(signal)
        } else {
            kill(self.program, signal)
        }
    }

    /// Once the program has exited, only the processes that it has left can get a signal.
    fn targets_group(&self) -> bool {
        self.signal_target == SignalTarget::Group || self.status.is_some()
    }

    /// Signals the program's process group. After the program's exit, it signals both of the job's
    /// groups, because the program may have changed its group unnoticed.
    fn signal_group(&self, signal: Signal) -> nix::Result<()> {
        if self.status.is_none() {
            return killpg(self.group, signal);
        }
        self.tree.signal_groups(signal);
        Ok(())
    }

    /// Does job control for a stopped program. If the program is waiting for the terminal, passes
    /// the terminal on. Otherwise stops the supervisor too, so that the shell notices the stop.
    pub(super) async fn handle_stopped_program(&mut self, lease: &LeaseHandle, ttl: Duration) {
        let Some(signal) = self.stopped_by else {
            return;
        };
        let needs_terminal = matches!(signal, SIGTTIN | SIGTTOU);
        if self.stop_requested {
            self.suspend(lease, ttl).await;
        } else if needs_terminal && self.terminal.transfer(getpgrp(), self.group) {
            self.resume();
        } else if self.pending_stop.is_none() {
            if needs_terminal {
                // With the same signal, an enclosing `run` knows that it must pass the terminal on.
                // If the supervisor can't stop, the job waits until the terminal comes back.
                if let Some(stop) = [signal, SIGTSTP]
                    .into_iter()
                    .find(|stop| !is_ignored(*stop))
                {
                    self.stop_own_group(stop);
                }
            } else if self.terminal.belongs_to(self.group) {
                if !is_ignored(SIGTSTP) {
                    self.stop_own_group(SIGTSTP);
                } else if lease.is_valid() {
                    // No shell would notice the stop, so the terminal would hang.
                    self.resume();
                }
            }
        }
    }

    /// Stops the supervisor beside its stopped job, and resumes the job when the supervisor continues.
    pub(super) async fn suspend(&mut self, lease: &LeaseHandle, ttl: Duration) {
        self.stop_requested = false;
        self.terminal.transfer(self.group, getpgrp());
        if !matches!(self.stopped_by, Some(SIGTTIN | SIGTTOU)) {
            let left = time_allowed(lease, ttl);
            self.output.notice(format!(
                "suspended: continue the job within {left:.1?}, or it loses the lock and is killed"
            ));
        }
        // Raise SIGTSTP before waiting for the notice, so that a SIGCONT meanwhile cancels it.
        let stop = self.pending_stop.take().unwrap_or_else(|| {
            make_pending(SIGTSTP);
            SIGTSTP
        });
        stderr::catch_up();
        deliver_pending(stop);
        // Without a parent shell, the signal does not stop the supervisor, and the job may stop
        // again at once. Sleep to avoid a busy loop.
        sleep(POLL_INTERVAL).await;
        if lease.is_valid() {
            self.resume();
        }
    }

    fn stop_own_group(&mut self, signal: Signal) {
        // Make our own signal pending first. If the shell continues the group before the supervisor
        // has stopped, the shell's SIGCONT then cancels the stop.
        make_pending(signal);
        self.pending_stop = Some(signal);
        // Signal the whole process group, so that a calling script stops too. The supervisor also
        // receives this signal, and then sets `stop_requested`.
        signal_own_group(signal);
    }

    fn resume(&mut self) {
        if is_interactive() && self.status.is_none() {
            self.terminal.transfer(getpgrp(), self.group);
        }
        self.stopped_by = None;
        self.pending_stop = None;
        // This fails only if the job has exited.
        let _ = self.signal_group(SIGCONT);
    }

    /// Takes the terminal back if the job has it.
    pub(super) fn take_terminal(&mut self) {
        for group in [self.first_group, self.program] {
            self.had_terminal |= self.terminal.transfer(group, getpgrp());
        }
    }
}

pub fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal()
}

pub fn signal_own_group(signal: Signal) {
    kill(Pid::from_raw(0), signal).expect("a process may signal itself");
}
