//! Collects reports that a connection does not answer. `link/silence.rs` acts on them.

use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use crate::runtime::mutex::lock;
use crate::settings::timing::REDIAL_SILENT_AFTER;

/// Reports of unanswered commands on one connection.
#[derive(Default)]
pub(crate) struct SilenceReports {
    /// When to try a new connection; `None` while this one answers.
    redial_at: Mutex<Option<Instant>>,
    reported: Notify,
}

impl SilenceReports {
    /// Reports an unanswered command. The earliest deadline of all reports applies.
    pub(crate) fn report(&self, redial_after: Duration) {
        let at = Instant::now() + redial_after.min(REDIAL_SILENT_AFTER);
        let mut redial_at = lock(&self.redial_at);
        if redial_at.is_none_or(|earlier| at < earlier) {
            *redial_at = Some(at);
            self.reported.notify_one();
        }
    }

    /// Waits for a reply however long it takes, and reports silence after `limit`.
    pub(crate) async fn await_reply<T>(
        &self,
        limit: Duration,
        reply: impl Future<Output = T>,
    ) -> T {
        let mut reply = pin!(reply);
        loop {
            match timeout(limit, &mut reply).await {
                Ok(reply) => return reply,
                Err(_) => self.report(Duration::ZERO),
            }
        }
    }

    /// Waits until an unanswered command has been reported.
    pub(crate) async fn until_reported(&self) {
        while self.redial_at().is_none() {
            self.reported.notified().await;
        }
    }

    /// Waits until it is time to try a new connection. Further reports may bring that time forward.
    pub(crate) async fn until_redial_is_due(&self) {
        while let Some(at) = self.redial_at()
            && timeout_at(at, self.reported.notified()).await.is_ok()
        {}
    }

    /// Forgets all reports, because the connection has answered.
    pub(crate) fn clear(&self) {
        *lock(&self.redial_at) = None;
    }

    fn redial_at(&self) -> Option<Instant> {
        *lock(&self.redial_at)
    }
}
