//! Detects that a fixed address (a DNS name or a proxy) has moved to another server while the old
//! server stays up. The signs are that the server refuses writes, or has lost a replica
//! (`replicas/`).
//!
//! Only a new connection shows where the address leads now. The open connection is kept until a new
//! one reaches another server, because reconnecting interrupts commands, and costs a quarantine if
//! `INFO` is forbidden.

use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep};

use crate::master::Diagnosis;
use crate::master::redis::link::Link;
use crate::master::redis::route::{Dial, Dialled, Priority};
use crate::master::redis::session::Session;
use crate::master::redis::wire::{faults, probe};
use crate::runtime::log::{log, text};
use crate::runtime::random;
use crate::settings::timing::CONFIRM_INTERVAL;

/// How often a connection looks for a requested check.
const TICK: Duration = CONFIRM_INTERVAL.checked_div(2).unwrap();

/// Dials whenever a check is requested, and returns once a dial has reached another server.
pub(super) async fn replacement(link: &Arc<Link>, session: &Session) -> Dialled {
    if link.discovery.is_some() {
        return pending().await;
    }
    let checks = &link.master_info.address_checks;
    let connected = Instant::now();
    let last_requested = || {
        let for_all = checks.last_requested().filter(|time| *time >= connected);
        for_all.max(session.status.address_checks.last_requested())
    };
    // When the last dial began that has found this server at the address.
    let mut checked = None;
    let mut last_dial = None;
    // Clients that have connected together would otherwise dial in bursts, one at each tick.
    sleep(TICK.mul_f64(random::fraction())).await;
    let mut trials = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some((began, found)) = trials.next() => match found {
                Ok(Some(moved)) => {
                    // The master's other connections may have last checked before the move.
                    checks.request();
                    return moved;
                }
                Ok(None) => checked = checked.max(Some(began)),
                Err(Diagnosis { fault, .. }) => log!(
                    DEBUG,
                    master = text(link.route.address()),
                    fault = text(fault),
                    "its address could not be checked"
                ),
            },
            () = sleep(TICK) => {
                // A trial waits for another connection's dial, whose result then makes it needless.
                checked = checked.max(link.master_info.last_at_address(&session.status));
                // Refused writes repeat their requests, and a failed dial is repeated too. So only
                // the first dial for a lost replica skips the backoff.
                let for_replica = session.status.address_checks.last_requested();
                let is_first = for_replica > checked.max(last_dial);
                let priority = if is_first { Priority::AddressCheck } else { Priority::Trial };
                let is_requested = last_requested() > checked;
                // A recheck that fails is not repeated, because the next one follows.
                let is_recheck = !is_requested
                    && session.status.address_rechecks.last_requested() > checked.max(last_dial);
                if (is_requested || is_recheck)
                    && let Some(dial) = link.begin_dial(&session.endpoint, priority)
                {
                    last_dial = Some(dial.began);
                    let began = ready(dial.began);
                    trials.push(join(began, reach_another_server(link, session, dial, is_recheck)));
                }
            }
        }
    }
}

/// Completes the dial. Returns the new connection, or `None` if it leads to the session's server.
async fn reach_another_server(
    link: &Link,
    session: &Session,
    dial: Dial,
    is_recheck: bool,
) -> Result<Option<Dialled>, Diagnosis> {
    let trial = link.dialer.open(dial).await?;
    let new = &trial.connection;
    let is_another = async {
        if session.status.generation.is_some() {
            return Ok(!link.master_info.is_unchanged(new, &session.status).await?);
        }
        // The open connection is asked last, in case its server has just recovered.
        let write = || probe::write(&link.master_info.eligibility.key_prefix, 0);
        new.ask(write()).await?;
        Ok(session.connection.ask(write()).await.is_err())
    };
    match trial.dial.step(is_another).await {
        Ok(true) => Ok(Some(trial)),
        Ok(false) => {
            link.master_info
                .record_at_address(&session.status, trial.dial.began);
            if is_recheck {
                trial.dial.end_without_charge();
            }
            Ok(None)
        }
        Err(error) => Err(faults::connect_fault(&error)),
    }
}
