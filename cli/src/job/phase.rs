//! The phases of a job, from its program's start until the lock may be released.

use std::io::Read;
use std::time::Duration;

use nix::sys::signal::Signal::*;
use rustix::process::WaitStatus;
use tokio::time::Instant;

use super::{Job, KILL_DELAY_AFTER_LOSS, POLL_INTERVAL, Release, SignalTarget, leftovers};
use crate::signals::Signals;

/// How long leftovers may take to end by themselves, as a log filter does at the end of its input.
const GRACE: Duration = Duration::from_secs(1);

/// The time between SIGTERM and SIGKILL while the lock is still held.
const KILL_DELAY_WHILE_HELD: Duration = Duration::from_secs(10);

/// When to tell the user that background processes keep the lock.
const NOTICE_DELAY: Duration = Duration::from_secs(2);

/// How often to check on background processes after that notice.
const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq)]
pub enum Phase {
    /// The program is running.
    Program,
    /// The program has exited normally, and its background processes keep the lock. `notice` is
    /// when to say so, or `None` once that is done.
    Background { notice: Option<Instant> },
    /// The job was cancelled, or the program has crashed. Its leftovers get SIGTERM at this time.
    Grace { until: Instant },
    /// The job has got SIGTERM, and gets SIGKILL at this time.
    Terminating { until: Instant },
    /// The lock may be released once the program has exited.
    Over,
}

impl Phase {
    /// How often to check on the processes whose exit may send no SIGCHLD to the supervisor.
    pub fn poll_interval(self) -> Duration {
        match self {
            Self::Program | Self::Over => Duration::MAX,
            Self::Background { notice: None } => SLOW_POLL_INTERVAL,
            Self::Background { .. } | Self::Grace { .. } | Self::Terminating { .. } => {
                POLL_INTERVAL
            }
        }
    }
}

impl Job {
    /// Returns the phase that follows now, which may be the same one.
    pub(super) async fn advance(
        &mut self,
        phase: Phase,
        is_time_up: bool,
        signals: &mut Signals,
    ) -> Phase {
        match phase {
            Phase::Program if self.status.is_some() => self.after_program(signals).await,
            Phase::Program if is_time_up => self.end_overdue(),
            Phase::Program | Phase::Over => phase,
            Phase::Background { notice } => self.in_background(notice, is_time_up, signals).await,
            Phase::Grace { .. } | Phase::Terminating { .. } if self.tree.survivors().is_empty() => {
                Phase::Over
            }
            Phase::Grace { until } | Phase::Terminating { until } if Instant::now() < until => {
                phase
            }
            Phase::Grace { .. } => self.end_leftovers(),
            Phase::Terminating { .. } => self.kill().await,
        }
    }

    async fn after_program(&mut self, signals: &mut Signals) -> Phase {
        self.record_unread(signals).await;
        let disturbance = self.witness.finish();
        if !leftovers::may_stay(self.exit_code(), disturbance, self.signal_target) {
            return begin_grace();
        }
        if self.release == Release::WithProgram {
            return Phase::Over;
        }
        if !self.has_background() {
            return self.leave_daemons();
        }
        // Shells make background processes ignore Ctrl-C, so the supervisor must get it instead.
        self.take_terminal();
        let notice = Some(Instant::now() + NOTICE_DELAY);
        Phase::Background { notice }
    }

    async fn in_background(
        &mut self,
        notice: Option<Instant>,
        is_time_up: bool,
        signals: &mut Signals,
    ) -> Phase {
        let is_working = self.has_background();
        if !is_working {
            self.record_unread(signals).await;
        }
        if let Some(signal) = self.witness.finish().cancellation() {
            self.background_cancelled_by = Some(signal);
            self.output.with_all_notices().notice(format!(
                "the job got {signal} before its background processes had finished, so they are ended"
            ));
            begin_grace()
        } else if !is_working {
            self.leave_daemons()
        } else if is_time_up {
            self.end_overdue()
        } else if notice.is_some_and(|due| due <= Instant::now()) {
            let text = leftovers::background_notice(self.tree.survivors());
            self.output.with_all_notices().notice(text);
            Phase::Background { notice: None }
        } else {
            Phase::Background { notice }
        }
    }

    /// Whether the program has left any process but *daemons*. A daemon has both closed the
    /// descriptor that it has inherited, and started a session of its own.
    fn has_background(&mut self) -> bool {
        !matches!(self.lifeline.read(&mut [0]), Ok(0)) || self.tree.runs_in_session()
    }

    /// If a whole service is signalled, the job can end before the supervisor has read its signal.
    async fn record_unread(&mut self, signals: &mut Signals) {
        for signal in signals.take_unread().await {
            self.witness.record(signal);
        }
    }

    fn leave_daemons(&mut self) -> Phase {
        if self.signal_target == SignalTarget::Program && !self.tree.survivors().is_empty() {
            self.output.notice(leftovers::WORKERS_WARNING);
        }
        Phase::Over
    }

    fn end_overdue(&mut self) -> Phase {
        self.is_overdue = true;
        self.witness.finish();
        self.ask_to_end()
    }

    fn end_leftovers(&mut self) -> Phase {
        let is_unexplained = self.exit_code() == Some(0) && self.background_cancelled_by.is_none();
        if is_unexplained && let Some(text) = self.witness.finish().explanation() {
            self.output.with_all_notices().notice(text);
        }
        self.ask_to_end()
    }

    /// Sends SIGTERM to each process that has not got one.
    fn ask_to_end(&mut self) -> Phase {
        if self.group_got_sigterm {
            self.tree.signal_outside_group(SIGTERM);
        } else {
            self.tree.signal(SIGTERM);
        }
        self.tree.signal(SIGCONT);
        let until = Instant::now() + KILL_DELAY_WHILE_HELD;
        Phase::Terminating { until }
    }

    async fn kill(&mut self) -> Phase {
        let survivors = self.wait_until_gone(KILL_DELAY_AFTER_LOSS, Some(SIGKILL));
        for pid in survivors.await {
            self.output.notice(format!(
                "process {pid} of the job can't be killed and is still running"
            ));
        }
        Phase::Over
    }

    fn exit_code(&self) -> Option<i32> {
        self.status.and_then(WaitStatus::exit_status)
    }
}

fn begin_grace() -> Phase {
    let until = Instant::now() + GRACE;
    Phase::Grace { until }
}
