//! Checks whether a lock could be acquired and kept over one connection.

use tokio::time::{Instant, timeout};

use super::{features, setup};
use crate::core::{LimitedPause, Ttl};
use crate::master::redis::link::Link;
use crate::master::redis::session::Session;
use crate::master::redis::session::write_probe::probe_writes;
use crate::master::redis::voter::CLUSTER_NODE_WARNING;
use crate::master::redis::wire::faults;
use crate::master::redis::wire::probe;
use crate::master::redis::wire::refused::{NO_UPKEEP, RefusedCommands};
use crate::master::redis::wire::server_error::ServerError;
use crate::master::{Diagnosis, Fault, MasterState, Mistake, Need, Topic};
use crate::runtime::mutex::lock;

const NO_FALLBACK_SENTINEL: &str = "its other sentinels don't answer at the addresses that they announce, so locks stop with a \
    listed one: list three, or set announce-ip";

const INSECURE_TLS_WARNING: &str = "a URL has #insecure, so anyone on the network path can pose as the server and read the password: \
    set tls-ca-file instead, if you can get the authority's certificate";

const WRITE_ONLY_ACL_REMEDY: &str = "allow reading and writing their keys, with ~ in place of %W~";

pub(crate) async fn check(link: &Link, ttl: Ttl) -> MasterState {
    let mut state = match link.ready(link.timeouts.long).await {
        Ok(session) => {
            if let Some(discovery) = &link.discovery {
                discovery
                    .await_listed_sentinels(link.timeouts.connect)
                    .await;
            }
            let (mut state, lacks_fallback_sentinel) = tokio::join!(
                check_session(link, &session, ttl),
                lacks_fallback_sentinel(link)
            );
            if lacks_fallback_sentinel {
                state.warn(Topic::Sentinels, NO_FALLBACK_SENTINEL);
                if let Some(setup) = &mut state.setup {
                    setup.sentinel_flaw.get_or_insert(NO_FALLBACK_SENTINEL);
                }
            }
            state
        }
        Err(fault) => MasterState {
            mistake: link
                .last_fault()
                .filter(|last| last.fault == fault)
                .and_then(|last| last.mistake),
            connected: matches!(fault, Fault::Silent { .. } | Fault::Replica),
            ..MasterState::unconnected(link.route.address().clone(), fault)
        },
    };
    if link.route.skips_verification() {
        state.warn(Topic::Insecure, INSECURE_TLS_WARNING);
    }
    MasterState {
        last_error: link.last_fault().map(|last| last.fault.cause()),
        slot: link.route.slot(),
        ..state
    }
}

async fn lacks_fallback_sentinel(link: &Link) -> bool {
    match &link.discovery {
        Some(discovery) => {
            discovery
                .lacks_fallback_sentinel(link.timeouts.connect)
                .await
        }
        None => false,
    }
}

async fn check_session(link: &Link, session: &Session, ttl: Ttl) -> MasterState {
    let mut state = MasterState::new(link.route.address().clone());
    state.server = link
        .discovery
        .is_some()
        .then(|| session.endpoint.name().into());
    state
        .warnings
        .extend(lock(&session.warnings).login_renewal.clone());

    let limit = link.timeouts.long.max(link.reply_timeout());
    let asked = Instant::now();
    let probes = async {
        tokio::join!(
            probe_writes(session),
            probe_extend_and_release(session),
            setup::read(link, session),
            features::check(session),
        )
    };
    let probed = timeout(limit, probes).await;
    let now = link.master_info.eligibility.clock.now();
    let found = match probed {
        Err(_) => {
            link.report_overdue(Need::Needed);
            let after = asked.elapsed();
            Some(Fault::TimedOut { after }.into())
        }
        Ok((Err(found), ..)) if matches!(found.fault, Fault::Broken { .. }) => Some(found),
        Ok((writes, upkeep, setup, features)) => {
            link.report_reply();
            state.latency = Some(asked.elapsed());
            if let Ok(Some(warning)) = &writes {
                state.warn(Topic::Permissions, warning.clone());
            }
            let as_mistake = |fault: Fault| fault.due_to(Mistake::Other);
            let disqualified = session.status.disqualified.clone().map(as_mistake);
            // If the ACL forbids the probe keys altogether, `probe_writes` has already warned.
            let upkeep = upkeep
                .err()
                .filter(|(_, error)| writes == Ok(None) || *error != Some(ServerError::DeniedKey));
            let upkeep = upkeep.map(|(fault, _)| as_mistake(fault));
            let fault = disqualified.or(writes.err()).or(upkeep);
            match setup {
                _ if session.status.disqualified.is_some() => fault,
                Ok((mut setup, warnings)) => {
                    setup::read_snapshots(session, &mut setup, limit).await;
                    for (topic, warning) in warnings {
                        state.warn(topic, warning);
                    }
                    for warning in features.into_iter().filter(|_| fault.is_none()) {
                        state.warn(Topic::Permissions, warning);
                    }
                    // A node that lacks some slots has a fault instead.
                    if fault.is_none() && session.is_cluster_node_used_alone() {
                        state.warn(Topic::KeyPrefix, CLUSTER_NODE_WARNING);
                    }
                    match fault {
                        None => state.setup = Some(setup),
                        Some(_) => state.faulty_setup = Some(setup),
                    }
                    fault.or_else(|| session.vote_fault(ttl, now).map(Diagnosis::from))
                }
                Err(error) => fault.or(Some(faults::connect_fault(&error))),
            }
        }
    };
    state.mistake = found.as_ref().and_then(|found| found.mistake);
    state.fault = found.map(|found| found.fault);
    state.connected = !matches!(state.fault, Some(Fault::Broken { .. }));
    state.forbids_pause_keys = session.status.pause.state() == LimitedPause::Forbidden;
    state.age = Some(session.server_term().age().at(now));
    state
}

/// Fails if the server would grant a lock, but not extend or release it. [`probe_writes`] finds the
/// other refusals. If the probe script caused the fault, the script's error is returned too.
async fn probe_extend_and_release(session: &Session) -> Result<(), (Fault, Option<ServerError>)> {
    if !session.capabilities.runs_scripts() {
        return Ok(());
    }
    let connection = &session.connection;
    let prefix = &session.master_info.eligibility.key_prefix;
    let (refused, script) = tokio::join!(
        RefusedCommands::find(connection, prefix),
        connection.ask(probe::extend_and_release(prefix)),
    );
    // If the connection has failed, the other probes report the failure.
    let refused = refused.ok();
    if let Some(fault) = refused.and_then(|refused| session.capabilities.upkeep_fault(&refused)) {
        return Err((fault, None));
    }
    // ACL selectors can allow each command on its own, and still forbid the script.
    let error = ServerError::of_answer(&script);
    let remedy = match error {
        Some(ServerError::DeniedCommand) => "allow +get, +pexpire and +del",
        Some(ServerError::DeniedKey) => WRITE_ONLY_ACL_REMEDY,
        _ => return Ok(()),
    };
    let cause = NO_UPKEEP.into();
    Err((Fault::Unusable { cause, remedy }, error))
}
