//! Passes warnings about requests and locks to the [log of incidents](crate::runtime::incident).

use std::sync::Arc;

use tokio::runtime::Handle;

use super::Coordinator;
use crate::error::LockError;
use crate::runtime::incident::{Incidents, NO_QUORUM, Occurrence};
use crate::runtime::{background, ending};

impl Coordinator {
    /// Logs a warning if it begins an incident, and otherwise counts it.
    pub(crate) fn warn(self: &Arc<Self>, occurrence: Occurrence) {
        // A subscriber panics without its thread-locals, which would abort the process.
        if ending::is_thread_ending() {
            let coordinator = self.clone();
            if let Some(elsewhere) = background::runtime() {
                elsewhere.spawn(async move { coordinator.warn(occurrence) });
            }
            return;
        }
        let incidents = &self.activity().incidents;
        incidents.record(occurrence, self.clock.now());
        self.start_reporter();
    }

    /// Warns if a request has failed for lack of a quorum, and otherwise notes that there was one.
    pub(crate) fn log_outcome(self: &Arc<Self>, incidents: &Incidents, error: Option<&LockError>) {
        match error.map(LockError::cause) {
            Some(error @ LockError::NoQuorum { resource, .. }) => self.warn(Occurrence {
                kind: NO_QUORUM,
                message: "a request found no quorum of masters",
                resource: resource.clone(),
                reason: Some(error.to_string()),
            }),
            None | Some(LockError::Taken { .. }) if incidents.record_quorum() => {
                self.start_reporter();
            }
            _ => {}
        }
    }

    /// Makes sure that the counts and ends of the open incidents will be logged.
    fn start_reporter(&self) {
        if let Some(caller) = Handle::try_current().ok().or_else(background::runtime)
            && let Some(reporter) = self.activity().incidents.reporter(self.clock)
        {
            self.background_runtime_of(&caller).spawn(reporter);
        }
    }

    /// Logs what was only counted so far.
    pub(crate) fn flush_warnings(&self) {
        self.activity().incidents.flush(self.clock.now());
    }
}
