//! Decides whether a server is refused: it gets no new locks, because they would not be safe there,
//! unless the user has accepted that risk.

use std::sync::atomic::Ordering::Relaxed;

use super::ledger::{Eviction, Ledger};
use super::{Info, MasterInfo, ServerStatus, Standing, UNRELATED_SERVERS_WARNING};
use crate::master::{Action, Fault, Persistence};
use crate::settings::risk::Risk;

/// With `cluster`, each key gets a hash tag before it, which acts like another key prefix. So two
/// clients that differ in this setting don't exclude each other, even during the change.
pub(crate) const CLUSTER_NODE_WARNING: &str = "it is one node of a cluster, and clients that know that use other keys, so they can hold \
    the same lock: stop all clients first, then configure it under `cluster`, not `masters`, \
    as by REDQUORUM_CLUSTER and REDQUORUM_CLUSTER_MASTERS, or --cluster and --cluster-masters";

const MAY_VOTE_TWICE: &str = "it can't be identified, so it may be the same server as another master, and would have two \
    votes: allow +info, undo a renaming of INFO, or use a server with a run_id";

const EVICTS_MARKERS: &str = "it can evict any key, so it may forget that a job has run, or end a minimum hold early: set its \
    maxmemory-policy to volatile-lru or noeviction";

const KEEPS_NO_ORDER: &str = "it keeps no queue for this lock, so fair requests would be served in no order: allow \
    +subscribe +publish &redquorum:* and the queue's keys, on a server with scripts and RESP3, or remove `fair()`";

impl MasterInfo {
    /// Why this server is refused, if it is.
    pub(super) fn hazard(&self, info: &Info, ledger: &Ledger) -> Option<Fault> {
        // Each slot of a cluster has its own key, so one server may vote for several (S14).
        let is_slot = self.route.slot().is_some();
        let is_lone_node = info.is_cluster_node && !is_slot;
        let may_vote_twice =
            info.instance_id().is_none() && self.eligibility.has_several_masters && !is_slot;
        let protection = ledger.protection(&self.eligibility);
        let loses_locks = info.has_evicted && !protection.covers_locks();
        let eviction = info.eviction_warning(protection).filter(|_| loses_locks);
        let breaks_file = info.persistence == Persistence::AppendOnly;
        let expiry = info.expiry_warning.filter(|_| breaks_file);
        let hazards = [
            info.atomicity_warning().map(|text| (Risk::Atomicity, text)),
            is_lone_node.then(|| (Risk::KeyPrefix, CLUSTER_NODE_WARNING.into())),
            may_vote_twice.then(|| (Risk::Identity, MAY_VOTE_TWICE.into())),
            eviction.map(|(_, text)| (Risk::Eviction, text)),
            expiry.map(|text| (Risk::Expiry, text.into())),
        ];
        let mut hazards = hazards.into_iter().flatten();
        let (risk, cause) = hazards.find(|(risk, _)| !self.eligibility.accepts(*risk))?;
        Some(Fault::Unsafe { risk, cause })
    }

    /// The refusal of a job or a minimum hold, on a server that can evict their keys for good.
    pub(crate) fn refusal_of_lasting_key(&self, status: &ServerStatus) -> Option<Fault> {
        let risk = Risk::Eviction;
        let is_refused = status.ledger.eviction == Eviction::AllKeys
            && status.disqualified.is_none()
            && !self.eligibility.accepts(risk);
        is_refused.then(|| {
            let cause = EVICTS_MARKERS.into();
            Fault::Unsafe { risk, cause }
        })
    }

    /// The refusal of a fair request, on a server that keeps no queue for its lock.
    pub(crate) fn refusal_of_order(&self, status: &ServerStatus) -> Option<Fault> {
        let (risk, cause) = (Risk::Permissions, KEEPS_NO_ORDER.into());
        let is_refused = status.disqualified.is_none() && !self.eligibility.accepts(risk);
        is_refused.then_some(Fault::Unsafe { risk, cause })
    }

    /// The server's hazard, if it rules this action out. A lock that was granted before the hazard
    /// appeared may depend on this master, so its key may still be put back.
    pub(crate) fn hazard_refusal(&self, status: &ServerStatus, action: Action) -> Option<Fault> {
        let hazard = match self.standing(status) {
            Standing::Sure | Standing::InDoubt => status.hazard.clone()?,
            Standing::Left => Fault::unreachable("its address now leads to another server"),
            Standing::Split => Fault::Unsafe {
                risk: Risk::Identity,
                cause: UNRELATED_SERVERS_WARNING.into(),
            },
        };
        let is_refused = match action {
            Action::Restore(_) => !self.has_met_safe_server.load(Relaxed),
            Action::Join(_) => true,
            action => action.is_part_of_attempt(),
        };
        is_refused.then_some(hazard)
    }
}
