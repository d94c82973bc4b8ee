//! Opens connections at the times that the link's [liveness](super::liveness) chooses.

use std::sync::Arc;

use futures::StreamExt;
use futures::future::OptionFuture;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep_until};

use super::Link;
use super::liveness::{Event, State, Step};
use crate::master::redis::route::{Dial, Endpoint, Priority};
use crate::master::{Diagnosis, Fault};

impl Link {
    /// Waits until the liveness is in one of these `states` and has a step for the caller to take.
    pub(super) async fn next_step(&self, states: &[State], has_late_dial: bool) -> Step {
        loop {
            let state_changed = self.state_changed.notified();
            let now = Instant::now();
            let timeout = match &mut self.queue().liveness {
                liveness if states.contains(&liveness.state()) => {
                    match liveness.tick(now, has_late_dial) {
                        Some(step) => return step,
                        None => liveness.timeout(now),
                    }
                }
                _ => None,
            };
            tokio::select! {
                biased;
                () = state_changed => {}
                Some(()) = OptionFuture::from(timeout.map(sleep_until)) => {}
            }
        }
    }

    /// Calls `dial` whenever a dial is due in these `states`, and returns the first success. A late
    /// dial keeps running beside later ones. `dial` yields `None` if the server's budget refuses.
    pub(super) async fn dial_until_success<T, F>(
        &self,
        states: &[State],
        mut dial: impl FnMut(Priority) -> F,
    ) -> T
    where
        F: Future<Output = Result<Option<T>, Diagnosis>>,
    {
        let mut dials = FuturesUnordered::<F>::new();
        loop {
            let has_late_dial = !dials.is_empty();
            tokio::select! {
                biased;
                Some(result) = dials.next() => match result {
                    Ok(Some(success)) => return success,
                    Ok(None) => self.report(Event::DialDeferred),
                    Err(found) => self.report_dial(Event::DialFailed, found),
                },
                Step::Dial(priority) = self.next_step(states, has_late_dial) => {
                    self.queue().first_since_dial = None;
                    dials.push(dial(priority));
                }
            }
        }
    }

    /// Begins a dial if the server's budget allows one. A late dial is reported to this link.
    pub(super) fn begin_dial(
        self: &Arc<Self>,
        endpoint: &Endpoint,
        priority: Priority,
    ) -> Option<Dial> {
        let mut dial = self.dialer.begin(endpoint, priority)?;
        let (link, server) = (self.clone(), endpoint.name());
        dial.on_late = Box::new(move |fault| {
            link.report_dial(Event::DialLate, link.add_location(fault.into(), &server));
        });
        Some(dial)
    }

    /// Adds to a fault the address that the sentinels or cluster nodes announced. If no server was
    /// ever reached, also adds a remedy, because the addresses may belong to another network. A
    /// client that starts just after a crash sees the same fault, so the remedy names that case too.
    pub(super) fn add_location(&self, mut found: Diagnosis, server: &str) -> Diagnosis {
        let may_be_misled = matches!(found.fault, Fault::Unreachable { .. })
            && found.mistake.is_none()
            && !self.master_info.has_met_server();
        let remedy = match self.route.slot() {
            _ if !may_be_misled => "",
            Some(_) => {
                "; unless that node is down, clients may need another address: set \
                 cluster-announce-ip and cluster-announce-port on the nodes"
            }
            None => {
                "; unless that server is down, clients may need another address: give it to \
                 `sentinel monitor`, and set replica-announce-ip and replica-announce-port on the servers"
            }
        };
        if let Fault::Unreachable { cause } | Fault::Untrusted { cause } = &mut found.fault
            && self.discovery.is_some()
        {
            *cause = format!("found at {server}: {cause}{remedy}").into();
        }
        found
    }
}
