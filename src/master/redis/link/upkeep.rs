//! Periodic work on an open connection: checks that it still leads to the master, and renews its login.

use std::future::pending;

use tokio::time::{sleep, timeout};

use crate::core::LimitedPause;
use crate::events::Topic;
use crate::master::redis::link::{Link, address};
use crate::master::redis::query::health;
use crate::master::redis::route::Login;
use crate::master::redis::session::Session;
use crate::master::redis::session::handshake;
use crate::master::redis::wire::probe;
use crate::master::redis::wire::protocol;
use crate::master::redis::wire::server_error::ServerError;
use crate::runtime::mutex::lock;
use crate::timing::{CONFIRM_INTERVAL, SERVER_CHECK};

/// A new primary refuses to store its mark until a replica has attached. An ACL may refuse it forever.
const MARK_RETRIES: u32 = 12;

pub(crate) const SILENT: &str = "it was silent for too long";
const BROKEN: &str = "the connection broke";

const FORBIDS_MARKS: &str = "its ACL forbids the keys that `max_pause` needs, so it has the full \
    quarantine: allow +set on all keys under the key prefix";

/// Runs until the connection must be replaced, and returns the reason.
pub(crate) async fn run(link: &Link, session: &Session, login: Login) -> &'static str {
    tokio::select! {
        biased;
        cause = check_server(link, session) => cause,
        cause = watch_for_failover(link, session) => cause,
        cause = end_limited_pause(link, session) => cause,
        cause = address::watch(link, session) => cause,
        never = renew_login(link, session, login) => never,
    }
}

async fn check_server(link: &Link, session: &Session) -> &'static str {
    let mut mark_retries = if session.status.lacks_mark {
        MARK_RETRIES
    } else {
        0
    };
    loop {
        sleep(SERVER_CHECK).await;
        if session.status.disqualified.is_some() {
            return "it is no master: asked again";
        }
        let (silence, limit) = (&session.silence, link.internal_timeout());
        match silence
            .await_reply(
                limit,
                link.record
                    .is_unchanged(&session.connection, &session.status),
            )
            .await
        {
            Ok(true) => {}
            // A cluster node that has stepped down names its successor, which shortens the overlap.
            Ok(false) => {
                return probe_ownership(link, session)
                    .await
                    .err()
                    .unwrap_or("the server or its data are not the same any more");
            }
            Err(error) if ServerError::of(&error) == Some(ServerError::Busy) => {}
            Err(_) => return BROKEN,
        }
        if mark_retries > 0 {
            mark_retries = match silence
                .await_reply(limit, link.record.retry_mark(&session.connection))
                .await
            {
                Ok(true) => 0,
                _ => mark_retries - 1,
            };
        }
        if lock(&session.troubles).writes.is_some() {
            // The probe records its result in `troubles`.
            let _ = silence
                .await_reply(limit, health::probe_writes(session))
                .await;
        }
    }
}

/// Sends a write that only the master accepts, and returns whether the server has the replicas that it needs. The error says why
/// the connection must be replaced.
async fn probe_ownership(link: &Link, session: &Session) -> Result<bool, &'static str> {
    let prefix = &link.record.eligibility.key_prefix;
    let limit = link.internal_timeout();
    let answer = if link.route.slot().is_some() {
        // No waiting for a silent cluster node: only the other nodes know whether it was replaced.
        let probed = session.connection.ask(probe::ownership(prefix));
        timeout(limit, probed).await.map_err(|_| SILENT)?
    } else {
        // A full server refuses this but no extension, so holders learn to check the address.
        let probed = session.connection.ask(probe::write(prefix, 0));
        session.silence.await_reply(limit, probed).await
    };
    let Err(error) = answer else { return Ok(true) };
    let refusal = ServerError::of(&error).ok_or(BROKEN)?;
    session.note_refusal(refusal, &protocol::describe(&error));
    Ok(refusal != ServerError::NoReplicas)
}

/// Notices a failover.
async fn watch_for_failover(link: &Link, session: &Session) -> &'static str {
    if session.status.overlaps.is_none() {
        return pending().await;
    }
    // A new primary refuses writes, including its mark, until its first replica has synced.
    let mut awaits_replica = session.status.lacks_mark;
    loop {
        sleep(CONFIRM_INTERVAL).await;
        let now = link.record.eligibility.clock.now();
        if session.is_outdated(now) {
            return "it has not been seen as the master lately";
        }
        let (Some(discovery), None) = (&link.discovery, link.route.slot()) else {
            // A cluster node finds out by itself that it was replaced or is cut off. At a fixed address, nobody else can be asked.
            awaits_replica &= session.term().is_in_overlap(now);
            match probe_ownership(link, session).await {
                Err(cause) => return cause,
                Ok(true) if session.is_demoted() => return "it is no master any more",
                Ok(true) => {
                    awaits_replica = false;
                    link.record.confirmed(session.term(), now);
                }
                // Only a new connection shows where a fixed address leads now.
                Ok(false) if link.discovery.is_none() && !awaits_replica => {
                    return "its replicas have left, perhaps for a new primary";
                }
                Ok(false) => {}
            }
            session.confirm(now);
            continue;
        };
        // Behind Sentinel, an old primary that is cut off with a replica never finds out that it was replaced. So without a majority
        // of sentinels, the last confirmation expires however healthy the primary looks.
        match handshake::locate(link, discovery).await {
            Ok((primary, asked)) if primary.name() == session.endpoint.name() => {
                session.confirm(asked);
                link.record.confirmed(session.term(), asked);
            }
            Ok(_) => return "the sentinels name another primary",
            Err(fault) => tracing::debug!(master = %link.route.address(), %fault, "not confirmed"),
        }
    }
}

async fn end_limited_pause(link: &Link, session: &Session) -> &'static str {
    let pause = &session.status.pause;
    let eligibility = &link.record.eligibility;
    while let Some(due_in) = pause.due_in(eligibility) {
        let before = pause.state();
        if before == LimitedPause::Forbidden {
            link.record.notices.warn(Topic::Permissions, FORBIDS_MARKS);
        }
        sleep(due_in).await;
        if pause
            .advance(&session.connection, eligibility)
            .await
            .is_err()
        {
            return BROKEN;
        }
        if pause.state() != before {
            // Holders may be able to reclaim their locks now, or to count the server's vote.
            link.caller.listener.on_all_changed();
        }
    }
    pending().await
}

async fn renew_login(link: &Link, session: &Session, mut login: Login) -> ! {
    if !link.dialer.renews(&session.endpoint) {
        pending::<()>().await;
    }
    loop {
        sleep(login.refresh_in()).await;
        match link
            .dialer
            .renew(&session.endpoint, &session.connection, &login)
            .await
        {
            Ok(renewed) => {
                login = renewed;
                lock(&session.troubles).renewal = None;
                link.record.notices.resolve(Topic::Renewal);
            }
            Err(fault) => {
                let warning = format!("its login could not be renewed, and is retried: {fault}");
                link.record.notices.warn(Topic::Renewal, &warning);
                lock(&session.troubles).renewal = Some(warning.into());
                sleep(login.retry_in()).await;
            }
        }
    }
}
