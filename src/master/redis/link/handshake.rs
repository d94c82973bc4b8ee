//! Makes a connection ready for commands. That normally takes four round trips:
//!
//! 1. The TCP handshake.
//! 2. `HELLO`, with the login.
//! 3. `INFO` and probes, which show what the server is and what it can do.
//! 4. What depends on those replies: the server's stamp and ledger, its compare-and-delete
//!    command, and killing the lost connection (S7).
//!
//! TLS, discovery, a refused `SCRIPT LOAD`, renamed commands, some stamps and a new ledger add round
//! trips.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use ::redis::{RedisResult, Value, cmd};
use tokio::time::{Instant, sleep, timeout};

use crate::core::{Moment, fnv1a};
use crate::master::redis::link::Link;
use crate::master::redis::route::{Dial, Dialled, Discovery, Endpoint, Priority};
use crate::master::redis::session::capabilities::Capabilities;
use crate::master::redis::session::{Cause, ConnectionWarnings, Session, ping};
use crate::master::redis::voter::{Info, LedgerFacts, ServerStatus};
use crate::master::redis::wire::connection::Connection;
use crate::master::redis::wire::faults;
use crate::master::redis::wire::native_compare::{DELEX, DELIFEQ, NativeCompare};
use crate::master::redis::wire::probe;
use crate::master::redis::wire::protocol::{describe, none_if_refused};
use crate::master::redis::wire::refused::{Refusals, RefusedCommands, refusals};
use crate::master::redis::wire::renamed::find_substitutes;
use crate::master::redis::wire::server_error::ServerError;
use crate::master::{ConnectionId, Diagnosis, Fault, Topic};
use crate::runtime::mutex::lock;
use crate::settings::timing::{
    CONFIRM_INTERVAL, CONNECT_TIMEOUT, LONGEST_DIAL, URGENT_RECONNECT_DELAY,
};

const CONFIG_GET: &str = "CONFIG GET save";

/// Finds the master, connects and performs the handshake. A `trial` connection to the same server
/// is used instead of a new dial. Returns `None` if the server's budget allows no dial yet.
pub(super) async fn open(
    link: &Arc<Link>,
    priority: Priority,
    trial: Option<Dialled>,
) -> Result<Option<(Session, Dialled)>, Diagnosis> {
    let (endpoint, confirmed_at) = match &link.discovery {
        Some(discovery) => {
            if priority == Priority::Holder {
                discovery.report_holder();
            }
            let (found, at) = locate(link, discovery).await?;
            (found, Some(at))
        }
        None => (Endpoint::clone(&link.route.endpoint), None),
    };
    let explain = |fault| link.add_location(fault, &endpoint.name());
    let mut dialled = match trial.filter(|trial| trial.dial.endpoint.name() == endpoint.name()) {
        Some(trial) => trial,
        None => match link.begin_dial(&endpoint, priority) {
            Some(dial) => link.dialer.open(dial).await.map_err(explain)?,
            None => return Ok(None),
        },
    };
    let session = start_once_loaded(link, &dialled, confirmed_at)
        .await
        .map_err(explain)?;
    if let Some(replica @ Fault::Replica) = &session.status.disqualified {
        // Fail, because the address may soon lead to the primary, and only a new dial shows that.
        return Err(replica.clone().into());
    }
    // After a slow handshake, look the primary up again, or the confirmation may expire at once.
    if let Some(discovery) = &link.discovery
        && dialled.dial.began.elapsed() > CONFIRM_INTERVAL
        && let Ok((primary, asked)) = locate(link, discovery).await
    {
        if primary.name() != endpoint.name() {
            return Err(explain(
                Fault::unreachable(Cause::NotMaster.to_string()).into(),
            ));
        }
        session.confirm(asked);
    }
    dialled.dial.end();
    // Several handshakes may run at once. Record only the winner, to kill it after a loss (S7).
    *lock(&link.last_connection) = session.id.clone();
    Ok(Some((session, dialled)))
}

/// Returns the master's endpoint, and when the lookup was sent. Also logs Sentinel warnings.
pub(crate) async fn locate(
    link: &Link,
    discovery: &Discovery,
) -> Result<(Endpoint, Moment), Diagnosis> {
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

/// Starts a session. While the server loads its data, retries on the same connection to spare it.
async fn start_once_loaded(
    link: &Link,
    dialled: &Dialled,
    confirmed_at: Option<Moment>,
) -> Result<Session, Diagnosis> {
    let Dialled {
        connection, dial, ..
    } = dialled;
    loop {
        let error = match start_session(link, connection.clone(), dial, confirmed_at).await {
            Ok(session) => return Ok(session),
            Err(error) => error,
        };
        let found = faults::connect_fault(&error);
        if ServerError::of(&error) != Some(ServerError::Loading)
            || dial.began.elapsed() > LONGEST_DIAL
        {
            return Err(found);
        }
        (dial.on_late)(found.fault);
        sleep((dial.began.elapsed() / 10).clamp(URGENT_RECONNECT_DELAY, CONFIRM_INTERVAL)).await;
    }
}

async fn start_session(
    link: &Link,
    mut connection: Connection,
    dial: &Dial,
    confirmed_at: Option<Moment>,
) -> RedisResult<Session> {
    let began = Instant::now();
    let clock = link.master_info.eligibility.clock;
    let asked = clock.now();
    let prefix = &link.master_info.eligibility.key_prefix;
    let introduction = async {
        tokio::try_join!(
            connection.ask_optional(cmd("CLIENT").arg("ID").take()),
            async { Ok((Info::ask(&connection).await?, clock.now())) },
            probe_features(link, &connection),
            LedgerFacts::default().read(&connection, &link.master_info.eligibility),
        )
    };
    let (client_id, (info, answered), mut found, mut facts) = dial.step(introduction).await?;
    let first_trip = began.elapsed();
    let substitutes = find_substitutes(&connection, prefix, &found.refused);
    connection.substitutes = dial.step(substitutes).await?;
    if !connection.substitutes.is_empty() {
        found = dial.step(probe_features(link, &connection)).await?;
    }
    connection.may_read_config = !found.optional.contains_key(CONFIG_GET);

    let (run_id, time) = (info.run_id.clone(), info.time);
    let lost = link.last_connection();
    let address = dial.endpoint.name_in_redirects();
    facts.runs_scripts = found.capabilities.runs_scripts();
    // A server accepts tracking over RESP2 too, but then pushes nothing. Wake-ups need RESP3.
    facts.reports_flushes = found.capabilities.tracks_keys && found.capabilities.can_wake;
    let admission = async {
        tokio::try_join!(
            ping(&connection),
            admit(link, &connection, info, asked, &address, facts),
            kill_connection(&connection, run_id.as_ref(), lost.as_ref()),
            native_compare(&connection, prefix, &found),
        )
    };
    let (second_trip, mut status, (), native_compare) = dial.step(admission).await?;
    status.record_clock(time, asked, answered);
    found.capabilities.native_compare = native_compare;
    let id = match (run_id.clone(), client_id) {
        (Some(run_id), Some(Value::Int(client_id))) => Some(ConnectionId { run_id, client_id }),
        _ => None,
    };
    let no_release = found.no_scripts.filter(|_| native_compare.is_none());
    status.disqualified = status.disqualified.or(no_release);
    if !found.capabilities.can_wake && status.disqualified.is_none() {
        link.master_info.log.log_no_wake_ups();
    }
    // A lock that is held only briefly needs no extension, so the server keeps its vote.
    if let Some(fault) = found.capabilities.upkeep_fault(&found.refused)
        && status.disqualified.is_none()
    {
        link.master_info
            .log
            .warn(Topic::Permissions, &fault.to_string());
    }
    Ok(Session {
        id,
        master_info: link.master_info.clone(),
        connection,
        endpoint: dial.endpoint.clone(),
        capabilities: found.capabilities,
        batch_policy: Default::default(),
        is_sharded: AtomicBool::new(
            found.first_write.is_sharded || status.ledger.sharding.is_some(),
        ),
        has_lost_scripts: AtomicBool::new(false),
        harmless_flushes: Default::default(),
        denied_queues: Default::default(),
        warnings: Mutex::new(ConnectionWarnings {
            write_refusal: found.first_write.refusal,
            ..ConnectionWarnings::default()
        }),
        tag: link.route.tag(),
        confirmed_at: confirmed_at.map(Mutex::new),
        server_hash: fnv1a(
            run_id
                .unwrap_or_else(|| link.route.portable_address().into())
                .as_bytes(),
        ),
        continued_term: Default::default(),
        expects_switchover: AtomicBool::new(
            link.master_info.can_prove_switchover(&status)
                || link.master_info.awaits_proof_by_others(&status),
        ),
        is_demoted: AtomicBool::new(false),
        status,
        // Use the shorter measurement, because the server may have stalled during the other.
        round_trip: first_trip.min(second_trip),
        ended: Default::default(),
    })
}

/// Decides when the server may start to vote. The history records the server's role as of the end
/// of this step (S27), so `INFO` is read again if its reply has become too old by then.
async fn admit(
    link: &Link,
    connection: &Connection,
    mut info: Info,
    mut asked: Moment,
    address: &str,
    facts: LedgerFacts,
) -> RedisResult<ServerStatus> {
    let clock = link.master_info.eligibility.clock;
    let max_age = 2 * link.timeouts.connect.max(CONNECT_TIMEOUT);
    loop {
        let admitting = link
            .master_info
            .admit(connection, info, asked, address, facts);
        if let Some(left) = max_age.checked_sub(clock.now().since(asked))
            && let Ok(status) = timeout(left, admitting).await
        {
            return status;
        }
        asked = clock.now();
        info = Info::ask(connection).await?;
    }
}

/// What a server can do for this connection.
struct ServerFeatures {
    capabilities: Capabilities,
    no_scripts: Option<Fault>,
    first_write: FirstWrite,
    refused: RefusedCommands,
    /// The optional commands that the server refuses. The manual's default ACL allows none of them.
    optional: Refusals,
}

async fn probe_features(link: &Link, connection: &Connection) -> RedisResult<ServerFeatures> {
    let prefix = &link.master_info.eligibility.key_prefix;
    let optional = refusals(connection, prefix, &[DELIFEQ, DELEX, CONFIG_GET]);
    let ((capabilities, no_scripts), first_write, refused, optional) = tokio::try_join!(
        Capabilities::negotiate(connection, link.owner.client_name),
        first_write(link, connection),
        RefusedCommands::find(connection, prefix),
        async { Ok(optional.await) },
    )?;
    Ok(ServerFeatures {
        capabilities,
        no_scripts,
        first_write,
        refused,
        optional,
    })
}

/// Finds the command that releases a lock without a script. Such commands are persisted as `DEL`,
/// which a server that has renamed `DEL` can't load. That server uses a script if it can.
async fn native_compare(
    connection: &Connection,
    prefix: &[u8],
    found: &ServerFeatures,
) -> RedisResult<Option<NativeCompare>> {
    let has_substitute = connection.substitutes.replaces("DEL");
    if has_substitute && found.capabilities.runs_scripts() {
        return Ok(None);
    }
    let native = NativeCompare::find(connection, prefix, &found.optional).await?;
    if has_substitute || found.refused.is_renamed("DEL") {
        return Ok(native.and(Some(NativeCompare::Expire)));
    }
    Ok(native)
}

/// What the first write on a connection shows.
struct FirstWrite {
    /// The server refuses the keys of different locks in one command.
    is_sharded: bool,
    /// Why the server refuses all writes. A server in quarantine is sent no acquisitions, so only
    /// this write reveals the refusal.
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
        refusal: cause.and_then(|cause| faults::unusable_fault(&cause)),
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
