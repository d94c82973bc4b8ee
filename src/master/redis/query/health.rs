//! Checks whether a lock could be acquired and kept over one connection.

use std::sync::Arc;

use futures::future::try_join_all;
use tokio::time::{Instant, timeout};

use super::{features, setup};
use crate::core::Ttl;
use crate::master::redis::link::Link;
use crate::master::redis::session::Session;
use crate::master::redis::session::capabilities::eval_refusal;
use crate::master::redis::wire::permissions;
use crate::master::redis::wire::probe;
use crate::master::redis::wire::protocol;
use crate::master::redis::wire::refusal;
use crate::master::redis::wire::server_error::ServerError;
use crate::master::{Fault, MasterState};
use crate::runtime::mutex::lock;
use crate::timing::REPLACE_AFTER;

/// How many slots to probe on a cluster node that is listed as an independent master. It works only if it has all slots.
const SAMPLED_SLOTS: usize = 16;

const NO_FALLBACK: &str = "its other sentinels don't answer at the addresses that they announce, so locks stop with a \
    listed one: list three, or set announce-ip";

const UNVERIFIED: &str = "a URL has #insecure, so anyone on the network path can pose as the server and read the password: \
    set tls-ca-file instead, if you can get the authority's certificate";

const WRITE_ONLY: &str = "allow reading and writing their keys, with ~ in place of %W~";

pub(crate) async fn check(link: &Link, ttl: Ttl) -> MasterState {
    let mut state = match link.ready(link.timeouts.verdict).await {
        Ok(session) => {
            if let Some(discovery) = &link.discovery {
                discovery.await_listed(link.timeouts.connect).await;
            }
            let (mut state, lacks_fallback) =
                tokio::join!(check_session(link, &session, ttl), lacks_fallback(link));
            if lacks_fallback {
                state.warnings.push(NO_FALLBACK.into());
                if let Some(setup) = &mut state.setup {
                    setup.sentinel_flaw.get_or_insert(NO_FALLBACK);
                }
            }
            state
        }
        Err(fault) => MasterState {
            connected: matches!(fault, Fault::Silent { .. } | Fault::Replica),
            ..MasterState::unconnected(link.route.address().clone(), fault)
        },
    };
    if link.route.skips_verification() {
        state.warnings.push(UNVERIFIED.into());
    }
    MasterState {
        last_error: link.last_error(),
        slot: link.route.slot(),
        ..state
    }
}

async fn lacks_fallback(link: &Link) -> bool {
    match &link.discovery {
        Some(discovery) => discovery.lacks_fallback(link.timeouts.connect).await,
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
        .extend(lock(&session.troubles).renewal.clone());

    let limit = link.timeouts.verdict.max(session.reply_timeout());
    let asked = Instant::now();
    let probes = async {
        tokio::join!(
            probe_writes(session),
            probe_upkeep(session),
            setup::read(link, session),
            features::check(session),
        )
    };
    let probed = timeout(limit, probes).await;
    let now = link.record.eligibility.clock.now();
    state.fault = match probed {
        Err(_) => {
            session.silence.report(REPLACE_AFTER);
            Some(Fault::TimedOut {
                after: asked.elapsed(),
            })
        }
        Ok((Err(broken @ Fault::Broken { .. }), ..)) => Some(broken),
        Ok((writes, upkeep, setup, features)) => {
            state.latency = Some(asked.elapsed());
            state.warnings.extend(writes.clone().ok().flatten());
            let disqualified = session.status.disqualified.clone();
            // If the ACL forbids the probe keys altogether, `probe_writes` has already warned of that.
            let is_key_denial = |fault: &Fault| {
                matches!(
                    fault,
                    Fault::Unusable {
                        remedy: WRITE_ONLY,
                        ..
                    }
                )
            };
            let upkeep = upkeep
                .err()
                .filter(|fault| writes == Ok(None) || !is_key_denial(fault));
            let fault = disqualified.or(writes.err()).or(upkeep);
            match setup {
                _ if session.status.disqualified.is_some() => fault,
                Ok((mut setup, warnings)) => {
                    setup::read_snapshots(session, &mut setup, limit).await;
                    state.warnings.extend(warnings);
                    state
                        .warnings
                        .extend(features.into_iter().filter(|_| fault.is_none()));
                    state.setup = fault.is_none().then_some(setup);
                    fault.or_else(|| session.vote_fault(ttl, now))
                }
                Err(error) => fault.or(Some(refusal::of_connecting(&error))),
            }
        }
    };
    state.connected = !matches!(state.fault, Some(Fault::Broken { .. }));
    state.age = Some(session.term().age().at(now));
    state
}

/// Fails if the server would grant a lock, but not extend or release it. Other refusals show in [`probe_writes`].
async fn probe_upkeep(session: &Session) -> Result<(), Fault> {
    if !session.capabilities.takes_scripts() {
        return Ok(());
    }
    let (connection, prefix) = (&session.connection, &session.record.eligibility.key_prefix);
    let by_hash = async {
        match session.capabilities.knows_scripts {
            true => ServerError::of_answer(&connection.ask(probe::release_by_hash(prefix)).await),
            false => None,
        }
    };
    let (eval, script, by_hash) = tokio::join!(
        eval_refusal(connection),
        connection.ask(probe::upkeep(prefix)),
        by_hash
    );
    let remedy = match (eval, ServerError::of_answer(&script), by_hash) {
        (Ok(Some(error)), ..) => permissions::remedy_for_scripts(error).unwrap_or("allow +eval"),
        (_, Some(ServerError::DeniedCommand), _) => "allow +get, +pexpire and +del",
        (_, Some(ServerError::DeniedKey), _) => WRITE_ONLY,
        (.., Some(ServerError::DeniedCommand)) => "allow +evalsha",
        (_, Some(ServerError::UnknownCommand), _) | (.., Some(ServerError::UnknownCommand)) => {
            "undo the renaming of GET, PEXPIRE, DEL or EVALSHA"
        }
        _ => return Ok(()),
    };
    Err(Fault::Unusable {
        cause: "locks can't be extended or released".into(),
        remedy,
    })
}

/// Checks whether the server accepts writes. Returns a warning if the ACL prevents the check.
pub(crate) async fn probe_writes(session: &Session) -> Result<Option<Arc<str>>, Fault> {
    let is_stray_node = session.status.is_cluster_node && session.tag.is_none();
    let prefix = &session.record.eligibility.key_prefix;
    let numbers = 0..if is_stray_node { SAMPLED_SLOTS } else { 1 };
    let probed =
        try_join_all(numbers.map(|number| session.connection.ask(probe::write(prefix, number))))
            .await;
    lock(&session.troubles).writes = None;
    let Err(error) = probed else {
        return Ok(None);
    };
    let cause: Arc<str> = protocol::describe(&error).into();
    match ServerError::of(&error) {
        None => {
            session.mark_broken();
            Err(Fault::Broken { cause })
        }
        Some(ServerError::Moved) if is_stray_node => Err(Fault::Unusable {
            cause: "it is one node of a cluster".into(),
            remedy: "configure it under `cluster`, not `masters`",
        }),
        // An ACL may allow only the keys of certain locks.
        Some(ServerError::DeniedKey) => {
            let rule = permissions::lock_keys(prefix, session.tag.as_deref());
            let warning = format!(
                "writes can't be checked, and all locks fail here whose keys the ACL does not name: allow {rule}, or check the key prefix"
            );
            Ok(Some(warning.into()))
        }
        Some(error) => {
            if session.status.disqualified.is_none() {
                session.note_refusal(error, &cause);
            }
            let remedy = error
                .is_permanent()
                .then(|| refusal::remedy(error).unwrap_or("allow +set").to_owned());
            Err(refusal::unusable(&cause).unwrap_or_else(|| Fault::rejected(&cause, remedy)))
        }
    }
}
