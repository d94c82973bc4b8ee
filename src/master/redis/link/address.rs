//! Detects that a fixed address (a DNS name or a proxy) has moved to another server, while the old
//! server stays up but refuses writes, or has lost a replica during a hang.
//!
//! Only a new connection shows where the address leads now. The open connection is kept until a new
//! one reaches another server, because reconnecting interrupts commands, and costs a quarantine if
//! `INFO` is forbidden.

use std::future::{pending, ready};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures::StreamExt;
use futures::future::join;
use futures::stream::FuturesUnordered;
use tokio::time::sleep;

use crate::core::Term;
use crate::master::Diagnosis;
use crate::master::redis::link::Link;
use crate::master::redis::route::{Dial, Dialled, Priority};
use crate::master::redis::server_info::Info;
use crate::master::redis::session::Session;
use crate::master::redis::wire::{probe, refusal};
use crate::runtime::log::{log, text};
use crate::settings::timing::CONFIRM_INTERVAL;

/// Returns a connection to the server that the address has moved to.
pub(super) async fn replacement(link: &Arc<Link>, session: &Session) -> Dialled {
    if link.discovery.is_some() {
        return pending().await;
    }
    let checks = &link.master_info.address_checks;
    let requested = || checks.requested() + session.status.address_checks.requested();
    // A request stays open until a dial that began after it has been answered.
    let mut answered = checks.requested();
    let mut trials = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some((requests, found)) = trials.next() => match found {
                Ok(Some(moved)) => {
                    // The other connections may have made their last check before the move.
                    checks.request();
                    return moved;
                }
                Ok(None) => answered = answered.max(requests),
                Err(Diagnosis { fault, .. }) => log!(
                    DEBUG,
                    master = text(link.route.address()),
                    fault = text(fault),
                    "its address could not be checked"
                ),
            },
            () = sleep(CONFIRM_INTERVAL / 2) => if requested() > answered
                && let Some(dial) = link.begin_dial(&session.endpoint, Priority::Trial)
            {
                trials.push(join(ready(requested()), reach_another_server(link, session, dial)));
            },
        }
    }
}

/// A late handshake shows only where the address led when its dial began. `previous` has the term
/// and the number of replicas that the link's last connection has seen, if there was one.
pub(super) fn check_after_handshake(
    link: &Link,
    session: &Session,
    dial: &Dial,
    previous: Option<(Term, u64)>,
) {
    let status = &session.status;
    // A primary that has just taken over has fewer replicas too, and is busy enough with handshakes.
    let term = session.server_term();
    let has_taken_over = term.is_in_overlap(link.master_info.eligibility.clock.now())
        || term.is_continued() && previous.is_some_and(|(before, _)| !before.is_same(term));
    if dial.began.elapsed() >= link.timeouts.connect
        && status.overlaps.is_some()
        && !has_taken_over
        && previous.is_none_or(|(_, before)| status.replicas.load(Relaxed) < before)
    {
        status.address_checks.request();
    }
}

/// Call this after a hang. A replica may have been promoted since the last trial, and the old
/// primary does not know. It only shows that the replica has left, and asking costs no handshake.
pub(super) async fn check_after_hang(link: &Link, session: &Session) {
    if link.discovery.is_none()
        && session.status.overlaps.is_some()
        && let Ok(info) = link.await_reply(Info::ask(&session.connection)).await
        && let replicas = info.setup().replicas
        && replicas < session.status.replicas.swap(replicas, Relaxed)
    {
        session.status.address_checks.request();
    }
}

/// `None` if the dial reaches the session's server.
async fn reach_another_server(
    link: &Link,
    session: &Session,
    dial: Dial,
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
        Ok(is_another) => Ok(is_another.then_some(trial)),
        Err(error) => Err(refusal::connect_fault(&error)),
    }
}
