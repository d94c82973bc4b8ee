//! Receives signals by blocking them and calling `sigwait`. A signal handler would replace an
//! inherited `SIG_IGN`, and the job would then lose the protection of `nohup`.

use std::io;
use std::time::Duration;

use nix::sys::signal::{SigSet, Signal, kill, raise};
use nix::unistd::{Pid, getpid};
use procfs_core::FromRead;
use procfs_core::process::Status;
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::timeout;

/// How long [`Signals::take_unread`] waits for the listening thread.
const UNREAD_TIMEOUT: Duration = Duration::from_secs(1);

/// The signals that `run` handles in place of their default action.
pub fn handled() -> SigSet {
    use Signal::*;
    let ending = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM];
    let of_terminals = [SIGTSTP, SIGTTIN, SIGTTOU, SIGCONT, SIGWINCH];
    ending.into_iter().chain(of_terminals).collect()
}

pub struct Signals(UnboundedReceiver<Signal>);

impl Signals {
    /// Must be called inside the tokio runtime and before any other thread starts, so that all
    /// threads inherit the signal mask. [`crate::restart`] deals with those that start before `main`.
    pub fn listen() -> io::Result<Self> {
        handled().thread_block()?;
        // macOS discards a signal that is ignored by default, even a blocked one, unless it has a
        // handler. This handler stays installed and never runs.
        drop(unix::signal(SignalKind::window_change())?);
        let (sender, receiver) = unbounded_channel();
        let listen = move || {
            while handled()
                .wait()
                .is_ok_and(|signal| sender.send(signal).is_ok())
            {}
        };
        std::thread::Builder::new().spawn(listen)?;
        Ok(Self(receiver))
    }

    pub async fn next(&mut self) -> Signal {
        self.0.recv().await.expect("sigwait accepts these signals")
    }

    /// Takes all signals that were sent before this call, including those that the listening thread
    /// has yet to pass on. Leaves out SIGWINCH.
    pub async fn take_unread(&mut self) -> Vec<Signal> {
        let mut unread = Vec::from_iter(std::iter::from_fn(|| self.0.try_recv().ok()));
        // `sigwait` returns the lowest number first, so SIGWINCH marks the end. It takes two rounds,
        // because the thread may be just passing on an older SIGWINCH.
        let read = async {
            for _ in 0..2 {
                kill(getpid(), Signal::SIGWINCH).expect("a process may signal itself");
                loop {
                    match self.next().await {
                        Signal::SIGWINCH => break,
                        signal => unread.push(signal),
                    }
                }
            }
        };
        if timeout(UNREAD_TIMEOUT, read).await.is_err() {
            tracing::debug!("a preloaded library's thread may have unblocked and taken SIGWINCH");
        }
        unread.retain(|signal| *signal != Signal::SIGWINCH);
        unread
    }

    /// Waits for a signal that would have terminated this process. Other signals have their default
    /// effect meanwhile.
    pub async fn next_fatal(&mut self) -> Signal {
        loop {
            match self.next().await {
                Signal::SIGCONT | Signal::SIGWINCH => {}
                stop @ (Signal::SIGTSTP | Signal::SIGTTIN | Signal::SIGTTOU) => {
                    take_default_action(stop)
                }
                signal if is_ignored(signal) => {}
                signal => return signal,
            }
        }
    }
}

/// Lets a signal stop or terminate this process. After a stop, returns when the process continues.
pub fn take_default_action(signal: Signal) {
    make_pending(signal);
    deliver_pending(signal);
}

/// Raises a signal that stays blocked in this thread. SIGCONT discards a pending stop signal.
pub fn make_pending(signal: Signal) {
    raise(signal).expect("the signal is valid");
}

/// Lets the signal have its default action, if it is pending.
pub fn deliver_pending(signal: Signal) {
    let set = SigSet::from(signal);
    set.thread_unblock()
        .and_then(|()| set.thread_block())
        .expect("the signal is valid");
}

/// Gives the signals their default action in the program that this process executes next. It
/// installs handlers, because `exec` resets a handled signal, but leaves an ignored one ignored.
pub fn reset_on_exec(signals: &[Signal]) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let _context = runtime.enter();
    for signal in signals {
        // The handler stays installed.
        drop(unix::signal(SignalKind::from_raw(*signal as i32))?);
    }
    Ok(())
}

/// Whether this process ignores the signal, as under `nohup`. Linux delivers a blocked signal to
/// `sigwait` even then. False without `/proc`.
pub fn is_ignored(signal: Signal) -> bool {
    read_mask("self", |status| status.sigign).contains(signal)
}

/// The [`handled`] signals that another process ignores. Empty without `/proc`.
pub fn ignored_by(process: Pid) -> SigSet {
    read_mask(&process.to_string(), |status| status.sigign)
}

/// Whether a signal from [`make_pending`] is still pending in this thread. False without `/proc`.
pub fn is_pending(signal: Signal) -> bool {
    read_mask("thread-self", |status| status.sigpnd).contains(signal)
}

/// The [`handled`] signals that another process has got and blocks. Empty without `/proc`.
pub fn pending_in(process: Pid) -> SigSet {
    read_mask(&process.to_string(), |status| status.shdpnd)
}

/// Reads the [`handled`] signals in one of the masks of proc_pid_status(5).
fn read_mask(process: &str, field: fn(Status) -> u64) -> SigSet {
    let mask = Status::from_file(format!("/proc/{process}/status")).map_or(0, field);
    let is_set = |signal: &Signal| mask & (1 << (*signal as u32 - 1)) != 0;
    handled().iter().filter(is_set).collect()
}
