//! Makes a connection ready for commands, in three round trips as a rule:
//!
//! 1. `HELLO`, with the login.
//! 2. What the server is and what it can do.
//! 3. What depends on those replies: the server's stamp, and killing the lost connection (S7).
//!
//! If the server has renamed a command, step 2 is followed by a search for substitutes, and is then
//! repeated with them.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};

use ::redis::{RedisResult, Value, cmd};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::core::{Moment, fnv1a};
use crate::master::redis::link::Link;
use crate::master::redis::route::{Discovery, Endpoint, Login, Pushes};
use crate::master::redis::server_info::Info;
use crate::master::redis::session::capabilities::Capabilities;
use crate::master::redis::session::{ConnectionWarnings, Session, ping};
use crate::master::redis::wire::connection::Connection;
use crate::master::redis::wire::probe;
use crate::master::redis::wire::protocol::{describe, none_if_refused};
use crate::master::redis::wire::refusal;
use crate::master::redis::wire::refused::RefusedCommands;
use crate::master::redis::wire::server_error::ServerError;
use crate::master::redis::wire::substitutes::Substitutes;
use crate::master::{ConnectionId, Fault, Topic};

pub(crate) struct OpenedSession {
    pub(crate) session: Arc<Session>,
    pub(crate) pushes: Pushes,
    pub(crate) login: Login,
}

/// Finds the master, connects and performs the handshake. An untrusted certificate counts as a mere
/// outage if an earlier connection to this master has worked.
pub(crate) async fn open(link: &Link) -> Result<OpenedSession, Fault> {
    find_and_open(link).await.map_err(|fault| match fault {
        Fault::Untrusted { cause } if link.master_info.has_met_server() => {
            Fault::Unreachable { cause }
        }
        other => other,
    })
}

async fn find_and_open(link: &Link) -> Result<OpenedSession, Fault> {
    let Some(discovery) = &link.discovery else {
        return open_at(link, &link.route.endpoint, None).await;
    };
    let (endpoint, confirmed_at) = locate(link, discovery).await?;
    let opened = open_at(link, &endpoint, Some(confirmed_at)).await;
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

/// Returns where the master is, and a time at or after which that was true. Logs warnings about the
/// Sentinel group.
pub(crate) async fn locate(
    link: &Link,
    discovery: &Discovery,
) -> Result<(Endpoint, Moment), Fault> {
    let found = discovery.locate(link.route.slot()).await?;
    match discovery
        .sentinel_group_state()
        .and_then(|state| state.warning())
    {
        Some(warning) => link.master_info.log.warn(Topic::Sentinels, &warning),
        None => link.master_info.log.resolve(Topic::Sentinels),
    }
    Ok(found)
}

async fn open_at(
    link: &Link,
    endpoint: &Endpoint,
    confirmed_at: Option<Moment>,
) -> Result<OpenedSession, Fault> {
    let (connection, pushes, login) = link.dialer.open(endpoint).await?;
    let session = start_session(link, connection, endpoint, confirmed_at).await;
    let session = Arc::new(session.map_err(|error| refusal::connect_fault(&error))?);
    if let Some(replica @ Fault::Replica) = &session.status.disqualified {
        // The address may lead to the new primary any moment, which only a new connection shows.
        return Err(replica.clone());
    }
    Ok(OpenedSession {
        session,
        pushes,
        login,
    })
}

async fn start_session(
    link: &Link,
    mut connection: Connection,
    endpoint: &Endpoint,
    confirmed_at: Option<Moment>,
) -> RedisResult<Session> {
    let began = Instant::now();
    let asked = link.master_info.eligibility.clock.now();
    let prefix = &link.master_info.eligibility.key_prefix;
    let introduction = async {
        tokio::try_join!(
            connection.ask_optional(cmd("CLIENT").arg("ID").take()),
            Info::ask(&connection),
            explore(link, &connection),
        )
    };
    let (client_id, info, mut found) = link.dialer.with_connect_timeout(introduction).await?;
    let first_trip = began.elapsed();
    let has_native_compare = found.capabilities.native_compare.is_some();
    let substitutes = Substitutes::find(&connection, prefix, &found.refused, has_native_compare);
    connection.substitutes = link.dialer.with_connect_timeout(substitutes).await?;
    if !connection.substitutes.is_empty() {
        found = link
            .dialer
            .with_connect_timeout(explore(link, &connection))
            .await?;
    }
    let Findings {
        capabilities,
        first_write: probed,
        refused,
    } = found;

    let run_id = info.run_id.clone();
    let lost = link.last_connection();
    let address = endpoint.name();
    let admission = async {
        tokio::try_join!(
            ping(&connection),
            link.master_info.admit(&connection, info, asked, &address),
            kill_connection(&connection, run_id.as_ref(), lost.as_ref()),
        )
    };
    let (second_trip, mut status, ()) = link.dialer.with_connect_timeout(admission).await?;
    link.set_last_connection(match (run_id.clone(), client_id) {
        (Some(run_id), Some(Value::Int(client_id))) => Some(ConnectionId { run_id, client_id }),
        _ => None,
    });
    status.disqualified = status.disqualified.or_else(|| capabilities.fault());
    if !capabilities.can_wake && status.disqualified.is_none() {
        link.master_info.log.log_no_wake_ups();
    }
    // Short sections work on such a server, so it keeps its vote.
    if let Some(fault) = capabilities.upkeep_fault(&refused)
        && status.disqualified.is_none()
    {
        link.master_info
            .log
            .warn(Topic::Permissions, &fault.to_string());
    }
    Ok(Session {
        master_info: link.master_info.clone(),
        connection,
        endpoint: endpoint.clone(),
        capabilities,
        batch_policy: Default::default(),
        is_sharded: AtomicBool::new(probed.is_sharded),
        has_lost_scripts: AtomicBool::new(false),
        denied_queues: Default::default(),
        warnings: Mutex::new(ConnectionWarnings {
            write_refusal: probed.refusal,
            ..ConnectionWarnings::default()
        }),
        tag: link.route.tag(),
        confirmed_at: confirmed_at.map(Mutex::new),
        server_hash: fnv1a(run_id.as_ref().unwrap_or(link.route.address()).as_bytes()),
        continued_term: Default::default(),
        expects_switchover: AtomicBool::new(
            link.master_info.can_prove_switchover(&status)
                || link.master_info.awaits_proof_by_others(&status),
        ),
        is_demoted: AtomicBool::new(false),
        status,
        // Use the shorter measurement, because the server may have stalled during the other.
        round_trip: AtomicU64::new(first_trip.min(second_trip).as_micros() as u64),
        is_broken: AtomicBool::new(false),
        broken: Notify::new(),
        silence: Default::default(),
    })
}

/// What a server can do for this connection.
struct Findings {
    capabilities: Capabilities,
    first_write: FirstWrite,
    refused: RefusedCommands,
}

async fn explore(link: &Link, connection: &Connection) -> RedisResult<Findings> {
    let prefix = &link.master_info.eligibility.key_prefix;
    let (capabilities, first_write, refused) = tokio::try_join!(
        Capabilities::negotiate(connection, prefix, link.caller.client_name),
        first_write(link, connection),
        RefusedCommands::find(connection, prefix),
    )?;
    Ok(Findings {
        capabilities,
        first_write,
        refused,
    })
}

/// What the first write on a connection shows.
struct FirstWrite {
    /// The server refuses the keys of different locks in one command.
    is_sharded: bool,
    /// Why the server refuses all writes. A quarantined server is sent no acquisitions, so they
    /// can't reveal this.
    refusal: Option<Fault>,
}

/// Sends a harmless write to two slots. Fails if a stale slot map has led to the wrong cluster
/// node, so that this node is not recorded as the master.
async fn first_write(link: &Link, connection: &Connection) -> RedisResult<FirstWrite> {
    let answer = connection
        .ask(probe::two_slots(&link.master_info.eligibility.key_prefix))
        .await;
    let error = ServerError::of_answer(&answer);
    let cause = answer.as_ref().err().map(describe);
    if link.route.slot().is_some() && error.is_some_and(ServerError::is_not_master) {
        answer?;
    } else {
        none_if_refused(answer)?;
    }
    Ok(FirstWrite {
        is_sharded: error == Some(ServerError::CrossSlot),
        refusal: cause.and_then(|cause| refusal::unusable_fault(&cause)),
    })
}

/// Kills another connection at the server, so that none of its commands is applied later (S7).
/// Client ids start over at a restart, so an id is used only on the server instance that issued it.
/// If the ACL forbids `CLIENT KILL`, a key may stay for its TTL.
pub(crate) async fn kill_connection(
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
