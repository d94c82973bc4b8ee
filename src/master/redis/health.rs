//! Checks whether a lock could be acquired and kept over one connection.

use std::sync::Arc;

use futures::future::try_join_all;
use tokio::time::{Instant, timeout};

use super::capabilities::allows_eval;
use super::link::Link;
use super::session::Session;
use super::{probe, protocol, refusal};
use crate::core::Ttl;
use crate::master::{Fault, MasterState};
use crate::runtime::mutex::lock;
use crate::timing::REPLACE_AFTER;

/// A cluster node that is listed as an independent master works only if it has all slots. So many are sampled.
const SAMPLED_SLOTS: usize = 16;

pub(super) async fn check(link: &Link, ttl: Ttl) -> MasterState {
    let state = match link.ready(link.timeouts.verdict).await {
        Ok(session) => check_session(link, &session, ttl).await,
        Err(fault) => MasterState {
            connected: matches!(fault, Fault::Silent { .. } | Fault::Replica),
            ..MasterState::unconnected(link.route.address().clone(), fault)
        },
    };
    MasterState {
        last_error: link.last_error(),
        slot: link.route.slot(),
        ..state
    }
}

async fn check_session(link: &Link, session: &Session, ttl: Ttl) -> MasterState {
    let mut state = MasterState::new(link.route.address().clone());
    state.server = link
        .discovery
        .is_some()
        .then(|| session.endpoint.name().into());
    state.warnings = session.status.warnings.clone();
    state
        .warnings
        .extend(lock(&session.troubles).renewal.clone());

    let limit = link.timeouts.verdict.max(session.usual_limit());
    let asked = Instant::now();
    let probes = async { tokio::join!(probe_writes(session), allows_eval(&session.connection)) };
    let probed = timeout(limit, probes).await;
    let now = link.record.eligibility.clock.now();
    state.fault = match probed {
        Err(_) => {
            session.silence.report(REPLACE_AFTER);
            Some(Fault::TimedOut {
                after: asked.elapsed(),
            })
        }
        Ok((Err(broken @ Fault::Broken { .. }), _)) => Some(broken),
        Ok((writes, eval)) => {
            state.latency = Some(asked.elapsed());
            state.warnings.extend(writes.clone().ok().flatten());
            if session.capabilities.takes_scripts && matches!(eval, Ok(false)) {
                state
                    .warnings
                    .push("locks can't be extended: allow +eval".into());
            }
            let barred = session.status.barred.clone();
            barred
                .or(writes.err())
                .or_else(|| session.vote_fault(ttl, now))
        }
    };
    state.connected = !matches!(state.fault, Some(Fault::Broken { .. }));
    state.age = Some(session.status.term.age().at(now));
    state
}

/// Finds out whether the server accepts writes. Returns a warning if that can't be told.
pub(super) async fn probe_writes(session: &Session) -> Result<Option<Arc<str>>, Fault> {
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
    match error.code() {
        None => {
            session.give_up();
            Err(Fault::Broken { cause })
        }
        Some("MOVED") if is_stray_node => Err(Fault::Unusable {
            cause: "it is one node of a cluster".into(),
            remedy: "configure it under `cluster`, not `masters`",
        }),
        // An ACL may allow only the keys of certain locks.
        Some("NOPERM") if !cause.contains("'set'") => Ok(Some(
            "writes can't be checked, because the ACL forbids keys under the key prefix: compare the two".into(),
        )),
        Some(_) => {
            if session.status.barred.is_none() {
                session.note_refusal(&cause);
            }
            Err(refusal::unusable(&cause).unwrap_or(Fault::Rejected { cause }))
        }
    }
}
