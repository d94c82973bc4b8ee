//! Keeps track of the signals that a job has got, and of whether they could affect its program.

use std::time::Duration;

use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{Pid, getpgid};

use super::leftovers::{Disturbance, IgnoredBy};
use super::placeholder::Placeholder;
use crate::signals::{ignored_by, is_ignored};

/// How often to look at a program that can get signals from a terminal.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

pub struct Witness {
    has_terminal: bool,
    /// Kept only on a terminal, and only until the job begins to end.
    placeholder: Option<Placeholder>,
    last_look: Look,
    disturbance: Disturbance,
}

/// The program's state at one moment.
#[derive(Clone, Copy)]
struct Look {
    ignored: SigSet,
    has_left_group: bool,
}

impl Look {
    fn misses(self, signal: Signal) -> bool {
        self.has_left_group || self.ignored.contains(signal)
    }
}

impl Witness {
    pub fn new(placeholder: Placeholder, has_terminal: bool) -> Self {
        Self {
            has_terminal,
            placeholder: has_terminal.then_some(placeholder),
            last_look: Look {
                ignored: SigSet::empty(),
                has_left_group: false,
            },
            disturbance: Disturbance::None,
        }
    }

    /// The longest time that may pass until the next [`look`](Self::look).
    pub fn interval(&self) -> Duration {
        self.placeholder
            .as_ref()
            .map_or(Duration::MAX, |_| LOOK_INTERVAL)
    }

    /// Looks at the program, which must not have been reaped, and records the terminal's signals.
    ///
    /// Such a signal counts unless the program would have missed it both at the last look and now.
    /// A later look alone is not enough, because a handler may begin by ignoring its signal.
    pub fn look(&mut self, program: Pid) {
        let group = self.placeholder.as_ref().map(Placeholder::group);
        let now = Look {
            ignored: ignored_by(program),
            has_left_group: getpgid(Some(program)).is_ok_and(|own| Some(own) != group),
        };
        if self.record_witnessed(now)
            && !matches!(self.disturbance, Disturbance::Cancelled(_))
            && let Some(placeholder) = &mut self.placeholder
        {
            placeholder.forget_signals();
        }
        self.last_look = now;
    }

    /// Returns whether the placeholder has got any signal.
    fn record_witnessed(&mut self, now: Look) -> bool {
        let signals = self
            .placeholder
            .as_ref()
            .map(Placeholder::witnessed)
            .unwrap_or_default();
        for &signal in &signals {
            if !(self.last_look.misses(signal) && now.misses(signal)) {
                self.disturbance = self.disturbance.max(Disturbance::Cancelled(signal));
            }
        }
        !signals.is_empty()
    }

    /// Records a signal to the supervisor, and returns whether it counts.
    pub fn record(&mut self, signal: Signal) -> bool {
        let ignored_by = IgnoredBy {
            supervisor: is_ignored(signal),
            program: self.last_look.ignored.contains(signal),
        };
        let disturbance = Disturbance::of(signal, ignored_by, self.has_terminal);
        self.disturbance = self.disturbance.max(disturbance);
        disturbance != Disturbance::None
    }

    /// Ends the placeholder, and returns what has happened so far.
    pub fn finish(&mut self) -> Disturbance {
        self.record_witnessed(self.last_look);
        self.placeholder = None;
        self.disturbance
    }
}
