//! A waiter *watches* a key by asking the masters to report its next change (`CLIENT TRACKING`).
//!
//! Another library's release calls nobody, and if that library asks again right away, no poll finds
//! the lock free. A report lets the waiter race with it. Each lost race costs a master four commands,
//! so this file limits how often a request watches.

use std::time::Duration;

use tokio::time::Instant;

use crate::format::token::Token;
use crate::lease::target::Target;
use crate::master::{Action, Command};
use crate::round::replies::Replies;
use crate::settings::timing::{WATCH_BURST, WATCH_INTERVAL};

/// A process that waits for many locks watches each one this much less often than it may poll it.
const POLLS_PER_WATCH: u32 = 10;

pub(super) struct Watch {
    /// When the masters are asked again, in case a connection has broken. Each renewal moves this
    /// time on by one interval.
    renewal: Instant,
    /// The command whose report is awaited. It is sent only while this value lives.
    awaited: Option<Box<Replies>>,
}

impl Watch {
    pub(super) fn new() -> Self {
        Self {
            renewal: Instant::now(),
            awaited: None,
        }
    }

    /// Returns whether the waiter may act on a report. Only the first one counts, because those of
    /// slower masters tell of the same change.
    pub(super) fn take_report(&mut self) -> bool {
        self.awaited.take().is_some()
    }

    /// Asks the masters for a report, if that is due. Returns the time until it is due again.
    pub(super) fn renew(&mut self, target: &Target<'_>, shortest_poll: Duration) -> Duration {
        if self.time_until_due().is_zero() {
            let interval = WATCH_INTERVAL.max(POLLS_PER_WATCH * shortest_poll);
            self.renewal = self.renewal.max(Instant::now()) + interval;
            let Target { masters, key, .. } = target;
            let read = Command::new(Action::Check, key.clone(), Token::none(false));
            let replies = Replies::send_to(masters.with_tracking(), masters, &read);
            self.awaited = Some(Box::new(replies));
        }
        self.time_until_due()
    }

    /// A master reports only one change, so after a report it may be asked ahead of time.
    fn time_until_due(&self) -> Duration {
        let ahead = WATCH_BURST * u32::from(self.awaited.is_none());
        (self.renewal - Instant::now()).saturating_sub(ahead)
    }
}
