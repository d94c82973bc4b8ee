//! Lets a request with a [`max_outage`](crate::Request::max_outage) notice an outage, and measures
//! how long the outage has lasted.
//!
//! Only an attempt shows whether a quorum votes, and a waiter normally makes no attempts while the
//! lock is held. So among this process's requests for one lock, one request with a `max_outage`
//! makes an attempt every second. If that attempt finds no quorum or takes too long, all such
//! requests make attempts of their own.

use std::future::pending;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use super::Place;
use crate::error::LockError;
use crate::master::Fault;
use crate::settings::timing::POLL_INTERVAL;

/// One request's `max_outage`, and the start of the current outage.
#[derive(Clone, Copy, Default)]
pub(super) struct OutageLimit {
    /// How long an outage may last before the request gives up. `None` means no limit.
    max_outage: Option<Duration>,
    /// When the outage began: the start of the first attempt that found no quorum. Cleared when an
    /// attempt finds a quorum.
    since: Option<Instant>,
}

impl OutageLimit {
    pub(super) fn limited_to(max_outage: Option<Duration>) -> Self {
        Self {
            max_outage,
            since: None,
        }
    }

    /// Records a refusal, and returns whether the request must give up. `min_time_until_quorum` is
    /// how long a quorum stays impossible, because restarted masters may not vote yet.
    pub(super) fn record_refusal(
        &mut self,
        refused: &LockError,
        min_time_until_quorum: Duration,
    ) -> bool {
        match refused {
            LockError::NoQuorum { elapsed, .. } if self.is_limited() => {
                // A connection can break while its server is fine, so the first break gets a retry.
                let is_transient = self.since.is_none()
                    && refused.is_due_to(|fault| matches!(fault, Fault::Broken { .. }));
                let now = Instant::now();
                self.since
                    .get_or_insert(now.checked_sub(*elapsed).unwrap_or(now));
                !is_transient && min_time_until_quorum >= self.left()
            }
            LockError::Taken { .. } | LockError::HalfWritten { .. } => {
                self.end();
                false
            }
            _ => false,
        }
    }

    pub(super) fn is_limited(self) -> bool {
        self.max_outage.is_some()
    }

    /// Ends the outage, because a quorum has voted.
    pub(super) fn end(&mut self) {
        self.since = None;
    }

    /// How much longer the outage may last; [`Duration::MAX`] if there is none, or no limit.
    pub(super) fn left(self) -> Duration {
        match self.max_outage.zip(self.since) {
            Some((max_outage, since)) => max_outage.saturating_sub(since.elapsed()),
            None => Duration::MAX,
        }
    }

    /// Waits until the request must make an attempt to check for an outage, even if other tasks are
    /// ahead of it. Never returns for a request without a `max_outage`.
    pub(super) async fn until_check_is_due(self, place: &Place) {
        if !self.is_limited() {
            return pending().await;
        } else if self.since.is_some() {
            return sleep(self.left().min(2 * POLL_INTERVAL)).await;
        }
        let began = Instant::now();
        while let Some(next) = place
            .with_queue(|queue| queue.schedule_outage_check(began))
            .flatten()
        {
            sleep_until(next).await;
        }
    }
}
