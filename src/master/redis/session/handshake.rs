//! Makes a connection ready for commands, in three round trips as a rule:
//!
//! 1. `HELLO`, with the login.
//! 2. What the server is and what it can do.
//! 3. What depends on those replies: the server's mark, and killing the lost connection (S7).

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};

use ::redis::{PushInfo, RedisResult, Value, cmd};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::capabilities::Capabilities;
use crate::core::{Moment, fnv1a};
use crate::events::Topic;
use crate::master::redis::link::Link;
use crate::master::redis::route::{Connection, Discovery, Endpoint, Login, Pushes};
use crate::master::redis::server_info::Info;
use crate::master::redis::session::{Session, Troubles, ping};
use crate::master::redis::wire::probe;
use crate::master::redis::wire::protocol::{allowed, describe};
use crate::master::redis::wire::refusal;
use crate::master::redis::wire::server_error::ServerError;
use crate::master::{ConnectionId, Fault};

pub(crate) struct Opened {
    pub(crate) session: Arc<Session>,
    pub(crate) pushes: Pushes,
    pub(crate) login: Login,
}

pub(crate) async fn open(link: &Link) -> Result<Opened, Fault> {
    find_and_open(link).await.map_err(|fault| match fault {
        Fault::Untrusted { cause } if link.record.has_met_server() => Fault::Unreachable { cause },
        other => other,
    })
}

async fn find_and_open(link: &Link) -> Result<Opened, Fault> {
    let Some(discovery) = &link.discovery else {
        return open_at(link, &link.route.endpoint, None).await;
    };
    let (endpoint, confirmed) = locate(link, discovery).await?;
    let opened = open_at(link, &endpoint, Some(confirmed)).await;
    opened.map_err(|fault| match fault {
        Fault::Unreachable { cause } => {
            Fault::unreachable(format!("found at {}: {cause}", endpoint.name()))
        }
        Fault::Untrusted { cause } => Fault::Untrusted {
            cause: format!("found at {}: {cause}", endpoint.name()).into(),
        },
        other => other,
    })
}

/// Returns where the master is, and a time at or after which that was true. Logs warnings about the Sentinel group.
pub(crate) async fn locate(
    link: &Link,
    discovery: &Discovery,
) -> Result<(Endpoint, Moment), Fault> {
    let found = discovery.locate(link.route.slot()).await?;
    match discovery.group_state().and_then(|state| state.warning()) {
        Some(warning) => link.record.notices.warn(Topic::Sentinels, &warning),
        None => link.record.notices.resolve(Topic::Sentinels),
    }
    Ok(found)
}

async fn open_at(
    link: &Link,
    endpoint: &Endpoint,
    confirmed: Option<Moment>,
) -> Result<Opened, Fault> {
    let (connection, pushes, login) = link.dialer.open(endpoint).await?;
    let session = start_session(link, connection, endpoint, confirmed).await;
    let session = Arc::new(session.map_err(|error| refusal::of_connecting(&error))?);
    if let Some(replica @ Fault::Replica) = &session.status.disqualified {
        // The address may lead to the new primary any moment, which only a new connection shows.
        return Err(replica.clone());
    }
    Ok(Opened {
        session,
        pushes,
        login,
    })
}

async fn start_session(
    link: &Link,
    connection: Connection,
    endpoint: &Endpoint,
    confirmed: Option<Moment>,
) -> RedisResult<Session> {
    let began = Instant::now();
    let asked = link.record.eligibility.clock.now();
    let prefix = &link.record.eligibility.key_prefix;
    let introduction = async {
        tokio::try_join!(
            connection.ask_optional(cmd("CLIENT").arg("ID").take()),
            Info::ask(&connection),
            Capabilities::negotiate(&connection, prefix, link.caller.process),
            first_write(link, &connection),
        )
    };
    let (client_id, info, capabilities, probed) = link.dialer.step(introduction).await?;
    let first_trip = began.elapsed();

    let (run_id, lost, place) = (info.run_id.clone(), link.last_connection(), endpoint.name());
    let admission = async {
        tokio::try_join!(
            ping(&connection),
            link.record.admit(&connection, info, asked, &place),
            kill(&connection, run_id.as_ref(), lost.as_ref()),
        )
    };
    let (second_trip, mut status, ()) = link.dialer.step(admission).await?;
    link.set_last_connection(match (run_id.clone(), client_id) {
        (Some(run_id), Some(Value::Int(client_id))) => Some(ConnectionId { run_id, client_id }),
        _ => None,
    });
    status.disqualified = status.disqualified.or_else(|| capabilities.fault());
    if !capabilities.wakes && status.disqualified.is_none() {
        link.record.notices.log_no_wake_ups();
    }
    Ok(Session {
        record: link.record.clone(),
        connection,
        endpoint: endpoint.clone(),
        capabilities,
        batching: Default::default(),
        is_sharded: AtomicBool::new(probed.is_sharded),
        has_lost_scripts: AtomicBool::new(false),
        denied_queues: Default::default(),
        troubles: Mutex::new(Troubles {
            writes: probed.refusal,
            ..Troubles::default()
        }),
        tag: link.route.tag(),
        confirmed: confirmed.map(Mutex::new),
        server: fnv1a(run_id.as_ref().unwrap_or(link.route.address()).as_bytes()),
        continued: Default::default(),
        expects_switchover: AtomicBool::new(
            link.record.can_prove(&status) || link.record.awaits_others(&status),
        ),
        is_demoted: AtomicBool::new(false),
        status,
        // The shorter one, because the server may have stalled during the other.
        round_trip: AtomicU64::new(first_trip.min(second_trip).as_micros() as u64),
        is_broken: AtomicBool::new(false),
        broken: Notify::new(),
        silence: Default::default(),
    })
}

/// What the first write on a connection shows.
struct FirstWrite {
    /// The server refuses the keys of different locks in one command.
    is_sharded: bool,
    /// Why it refuses all writes. In quarantine, no request would find that out.
    refusal: Option<Fault>,
}

/// Fails if a stale slot map has led to the wrong node, before that is recorded as the master.
async fn first_write(link: &Link, connection: &Connection) -> RedisResult<FirstWrite> {
    let answer = connection
        .ask(probe::two_slots(&link.record.eligibility.key_prefix))
        .await;
    let error = ServerError::of_answer(&answer);
    let cause = answer.as_ref().err().map(describe);
    if link.route.slot().is_some() && error.is_some_and(ServerError::is_not_master) {
        answer?;
    } else {
        allowed(answer)?;
    }
    Ok(FirstWrite {
        is_sharded: error == Some(ServerError::CrossSlot),
        refusal: cause.and_then(|cause| refusal::unusable(&cause)),
    })
}

/// Kills another connection at the server, so that none of its commands is applied later (S7). Client ids start over at a restart,
/// so an id is used only on the process that issued it. If the ACL forbids `CLIENT KILL`, a key may stay for its TTL.
pub(crate) async fn kill(
    connection: &Connection,
    run_id: Option<&Arc<str>>,
    other: Option<&ConnectionId>,
) -> RedisResult<()> {
    if let Some(other) = other.filter(|other| run_id == Some(&other.run_id)) {
        let kill = cmd("CLIENT")
            .arg("KILL")
            .arg("ID")
            .arg(other.client_id)
            .take();
        connection.ask_optional(kill).await?;
    }
    Ok(())
}

/// The keys in an invalidation push; `None` if all keys may have changed.
pub(crate) fn changed_keys(push: &PushInfo) -> Option<impl Iterator<Item = &[u8]>> {
    let Some(Value::Array(keys)) = push.data.first() else {
        return None;
    };
    Some(keys.iter().filter_map(|key| match key {
        Value::BulkString(key) => Some(&**key),
        _ => None,
    }))
}

/// Splits a message that a script published, `<kind>:<key>`, into its kind (`free` or `wanted`) and the lock's key.
pub(crate) fn parse_message(push: &PushInfo) -> (&[u8], &[u8]) {
    let text = match push.data.get(1) {
        Some(Value::BulkString(text)) => text.as_slice(),
        _ => &[],
    };
    let colon = text.iter().position(|byte| *byte == b':');
    colon.map_or((text, &[]), |colon| (&text[..colon], &text[colon + 1..]))
}
