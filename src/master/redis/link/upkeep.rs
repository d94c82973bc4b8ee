//! Periodic work on an open connection: checking that it leads to the master, and renewing logins.

use std::future::pending;

use tokio::time::{Instant, sleep};

use super::liveness::Liveness;
use super::{handshake, ledger};
use crate::core::LimitedPause;
use crate::master::Topic;
use crate::master::redis::link::Link;
use crate::master::redis::route::{Login, change_login};
use crate::master::redis::session::write_probe::probe_writes;
use crate::master::redis::session::{Cause, Session};
use crate::master::redis::wire::probe;
use crate::master::redis::wire::protocol;
use crate::master::redis::wire::server_error::ServerError;
use crate::runtime::log::{log, text};
use crate::runtime::mutex::lock;
use crate::settings::timing::{CONFIRM_INTERVAL, INFO_POLL_INTERVAL, REDIAL_SILENT_AFTER};

/// How many times to retry storing the key that dates a new primary (`voter/stamp.rs`). The
/// primary may refuse writes until a replica has synced. An ACL may refuse the key forever.
const STAMP_RETRIES: u32 = 12;

const STAMPS_FORBIDDEN_WARNING: &str = "its ACL forbids the keys that `max_pause` needs, so it has the full \
    quarantine: allow the key prefix followed by {*}:since";

pub(crate) async fn run(link: &Link, session: &Session, login: Login) -> Cause {
    tokio::select! {
        biased;
        cause = check_server(link, session) => cause,
        cause = ledger::run(link, session) => cause,
        cause = watch_for_failover(link, session) => cause,
        cause = end_limited_pause(link, session) => cause,
        cause = watch_silent_node(link, session) => cause,
        cause = renew_login(link, session, login) => cause,
    }
}

/// Periodically checks that the server and its data are unchanged, and retries refused probes and
/// stamps. Returns why the connection must be replaced.
async fn check_server(link: &Link, session: &Session) -> Cause {
    let mut stamp_retries = if session.status.lacks_stamp {
        STAMP_RETRIES
    } else {
        0
    };
    let mut eviction = link.master_info.latest_eviction.subscribe();
    loop {
        tokio::select! {
            biased;
            _ = eviction.changed() => {}
            () = session.status.poll_is_due.notified() => {}
            () = sleep(INFO_POLL_INTERVAL) => {}
        }
        if session.status.disqualified.is_some() {
            return Cause::NotMaster;
        }
        until_responsive(link).await;
        let checking = link
            .master_info
            .is_unchanged(&session.connection, &session.status);
        match link.await_reply(checking).await {
            Ok(true) => {}
            // Probe once more before disconnecting. A demoted cluster node replies `MOVED`, which
            // shows that the failover was planned, and shortens the next primary's quarantine.
            Ok(false) => {
                let probed = probe_ownership(link, session).await;
                return probed.err().unwrap_or(Cause::Changed);
            }
            Err(error) if ServerError::of(&error) == Some(ServerError::Busy) => {}
            Err(_) => return Cause::Broken,
        }
        if stamp_retries > 0 {
            let storing = link.master_info.retry_stamp(&session.connection);
            stamp_retries = match link.await_reply(storing).await {
                Ok(true) => 0,
                _ => stamp_retries - 1,
            };
        }
        if lock(&session.warnings).write_refusal.is_some() {
            // The probe records its result in `warnings`.
            let _ = link.await_reply(probe_writes(session)).await;
        }
    }
}

/// Waits until a silent connection replies, so that no periodic check is written between an
/// unanswered request and its release (see `silence.rs`).
pub(super) async fn until_responsive(link: &Link) {
    link.wait_until(|liveness| !liveness.has_stopped_replying())
        .await;
}

/// Sends a write that only the primary accepts. Returns false if the server refuses the write for
/// lack of replicas. The error says why the connection must be replaced.
async fn probe_ownership(link: &Link, session: &Session) -> Result<bool, Cause> {
    let prefix = &link.master_info.eligibility.key_prefix;
    let probe = match link.route.slot() {
        Some(_) => probe::ownership(prefix),
        // A server that is out of memory refuses this `SET`, but accepts extensions. The refusal
        // triggers an address check, even in a client that only extends locks.
        None => probe::write(prefix, 0),
    };
    until_responsive(link).await;
    let answer = link.await_reply(session.connection.ask(probe)).await;
    let Err(error) = answer else { return Ok(true) };
    let refusal = ServerError::of(&error).ok_or(Cause::Broken)?;
    session.handle_server_error(refusal, &protocol::describe(&error));
    Ok(refusal != ServerError::NoReplicas)
}

/// Periodically confirms that the server is the primary. Returns why the connection must end.
async fn watch_for_failover(link: &Link, session: &Session) -> Cause {
    if session.status.overlaps.is_none() {
        return pending().await;
    }
    // A new primary refuses writes, including its stamp, until its first replica has synced.
    let mut awaits_replica = session.status.lacks_stamp;
    loop {
        let (began, slept_at) = (Instant::now(), link.master_info.eligibility.clock.now());
        sleep(CONFIRM_INTERVAL).await;
        let now = link.master_info.eligibility.clock.now();
        if session.is_confirmation_stale(now) {
            return Cause::Unconfirmed;
        }
        let (Some(discovery), None) = (&link.discovery, link.route.slot()) else {
            // Without sentinels, ask the server itself. A cluster node knows when it was replaced
            // or is cut off, and at a fixed address there is nobody else to ask.
            awaits_replica &= session.server_term().is_in_overlap(now);
            match probe_ownership(link, session).await {
                Err(cause) => return cause,
                Ok(true) if session.is_demoted() => return Cause::NotMaster,
                Ok(true) => {
                    awaits_replica = false;
                    link.master_info
                        .record_confirmation(session.server_term(), now);
                }
                // The replicas have left, perhaps for a new primary.
                Ok(false) if !awaits_replica => link.master_info.address_checks.request(),
                Ok(false) => {}
            }
            session.confirm(now);
            // A pause of this process can hide a failover too, so the sleep counts.
            let took = link.master_info.eligibility.clock.now().since(slept_at);
            if took >= CONFIRM_INTERVAL + REDIAL_SILENT_AFTER + link.reply_timeout() {
                session.status.record_hang(began);
            }
            continue;
        };
        // Behind Sentinel, an old primary that is cut off with a replica never finds out that it
        // was replaced. So without a majority of sentinels, the last confirmation expires however
        // healthy the primary looks.
        match handshake::locate(link, discovery).await {
            Ok((primary, asked)) if primary.name() == session.endpoint.name() => {
                session.confirm(asked);
                link.master_info
                    .record_confirmation(session.server_term(), asked);
            }
            Ok(_) => return Cause::NotMaster,
            Err(found) => log!(
                DEBUG,
                master = text(link.route.address()),
                fault = text(found.fault),
                "not confirmed"
            ),
        }
    }
}

/// While a cluster node is behind, asks the other nodes whether the node has been replaced.
async fn watch_silent_node(link: &Link, session: &Session) -> Cause {
    let Some((discovery, slot)) = link.discovery.as_ref().zip(link.route.slot()) else {
        return pending().await;
    };
    loop {
        link.wait_until(Liveness::is_silent).await;
        sleep(CONFIRM_INTERVAL / 4).await;
        if session.is_confirmation_stale(link.master_info.eligibility.clock.now()) {
            return Cause::Unconfirmed;
        }
        let is_behind = link.lag(Instant::now()) >= CONFIRM_INTERVAL;
        if is_behind && discovery.is_replaced(slot, &session.endpoint).await {
            return Cause::NotMaster;
        }
    }
}

/// Advances the shortened quarantine of `max_pause` until it is over. Returns only if the
/// connection breaks.
async fn end_limited_pause(link: &Link, session: &Session) -> Cause {
    let pause = &session.status.pause;
    let eligibility = &link.master_info.eligibility;
    while let Some(due_in) = pause.due_in(eligibility) {
        let before = pause.state();
        // A sentinel or a replica refuses the pause's keys too, but not because of its ACL.
        if before == LimitedPause::Forbidden && session.status.disqualified.is_none() {
            link.master_info
                .log
                .warn(Topic::Permissions, STAMPS_FORBIDDEN_WARNING);
        }
        sleep(due_in).await;
        if pause
            .advance(&session.connection, eligibility)
            .await
            .is_err()
        {
            return Cause::Broken;
        }
        if pause.state() != before {
            // The server now accepts writes, or its shortened quarantine is over. Wake the holders,
            // so that they restore their keys on this server.
            link.owner.listener.on_all_changed();
        }
    }
    pending().await
}

/// Keeps the login valid. Returns why the connection must be replaced.
async fn renew_login(link: &Link, session: &Session, mut login: Login) -> Cause {
    if !link.dialer.login_can_change(&session.endpoint) {
        pending::<()>().await;
    }
    loop {
        sleep(login.refresh_in()).await;
        match link.dialer.next_login(&session.endpoint, &login).await {
            Ok(Some(renewed)) => {
                let change = || change_login(&session.connection, &session.endpoint, &renewed);
                if !renewed.is_same(&login) && !link.await_reply(change()).await {
                    return Cause::LoginUnconfirmed;
                }
                login = renewed;
                lock(&session.warnings).login_renewal = None;
                link.master_info.log.resolve(Topic::Renewal);
            }
            Ok(None) => sleep(login.retry_in()).await,
            Err(fault) => {
                let warning = format!("its login could not be renewed, and is retried: {fault}");
                link.master_info.log.warn(Topic::Renewal, &warning);
                lock(&session.warnings).login_renewal = Some(warning.into());
                sleep(login.retry_in()).await;
            }
        }
    }
}
