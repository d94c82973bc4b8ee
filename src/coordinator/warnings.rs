//! Passes warnings about requests and locks to the [log of incidents](crate::runtime::incident).

use tokio::runtime::Handle;

use super::Coordinator;
use crate::error::LockError;
use crate::runtime::incident::{IncidentLog, NO_QUORUM, Occurrence};
use crate::runtime::{background, flush, log};

impl Coordinator {
    /// Logs a warning if it begins an incident, and otherwise counts it.
    pub(crate) fn warn(&self, occurrence: Occurrence) {
        let incidents = &self.activity().incidents;
        incidents.record(occurrence, self.clock.now());
        self.start_reporter();
    }

    /// Warns if a request has failed for lack of a quorum, and otherwise notes that there was one.
    pub(crate) fn log_outcome(&self, incidents: &IncidentLog, error: Option<&LockError>) {
        match error.map(LockError::cause) {
            Some(error @ LockError::NoQuorum { resource, .. }) => self.warn(Occurrence {
                kind: NO_QUORUM,
                message: "a request found no quorum of masters",
                resource: resource.clone(),
                reason: Some(error.to_string()),
            }),
            None | Some(LockError::Taken { .. }) => {
                let is_quorum_back = incidents.record_quorum();
                if is_quorum_back {
                    self.start_reporter();
                }
            }
            _ => {}
        }
    }

    /// Starts the task that logs the summaries and the ends of open incidents, unless it is
    /// running.
    fn start_reporter(&self) {
        if let Some(caller) = Handle::try_current().ok().or_else(background::runtime)
            && let Some(reporter) = self.activity().incidents.reporter(self.clock)
        {
            self.background_runtime_of(&caller).spawn(reporter);
        }
    }

    /// Logs a summary of the warnings that have been counted but not logged yet.
    pub(crate) fn flush_warnings(&self) {
        self.activity().incidents.flush(self.clock.now());
    }

    /// Waits a moment for the queued lines and measurements.
    pub(crate) async fn wait_until_reported(&self) {
        // Both waits count from now, so their limits don't add up.
        #[cfg(feature = "metrics")]
        let is_recorded = crate::metrics::flush();
        flush::until_without_timer(self.clock, log::flush()).await;
        #[cfg(feature = "metrics")]
        if !self.clock.is_simulated() {
            flush::until_without_timer(self.clock, is_recorded).await;
        }
    }
}
