//! The facts that a health check finds out about one master, for `health/` to interpret.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{Fault, Mistake, Topic};
use crate::core::Overlaps;

/// The current state of one master.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MasterState {
    /// The master's address, without credentials.
    pub address: Arc<str>,
    /// Whether there is a connection to the master.
    pub connected: bool,
    /// Why the master would have no vote on a lock with the default TTL, or `None` if it has a
    /// vote. For a master in quarantine, [`Fault::Quarantined`] has the remaining time.
    pub fault: Option<Fault>,
    /// A lower bound on how long this server has been a master with its current data, if known. The
    /// quarantine is computed from this age.
    pub age: Option<Duration>,
    /// How long the master took to answer this check.
    pub latency: Option<Duration>,
    /// Why the last connection was lost, or could not be made, however long ago.
    pub last_error: Option<Arc<str>>,
    /// The current server's address, if the master is behind Sentinel or in a cluster.
    pub server: Option<Arc<str>>,
    /// The slot that casts this master's vote, if the master is in a cluster.
    pub slot: Option<usize>,
    /// Problems that don't cost the vote, such as an eviction policy or an unidentifiable server.
    pub warnings: Vec<Arc<str>>,
    /// The topic of each warning that has one.
    pub(crate) topics: BTreeMap<Arc<str>, Topic>,
    /// How the master's servers are configured, if the check has found the server usable. A server
    /// in quarantine counts as usable.
    pub(crate) setup: Option<Setup>,
    /// The same for a server that the check has found unusable, for example because its memory is
    /// full. At most one of the two is set. Advice that holds in both cases reads `known_setup`.
    pub(crate) faulty_setup: Option<Setup>,
    pub(crate) mistake: Option<Mistake>,
    /// The client has a `max_pause`, but may not write the keys that it needs.
    pub(crate) forbids_pause_keys: bool,
}

impl MasterState {
    /// Whether the master would have a vote on a lock with the default TTL.
    pub fn votes(&self) -> bool {
        self.fault.is_none()
    }

    /// Whether a cluster node is listed as an independent master. For the `redquorum` command.
    #[doc(hidden)]
    pub fn is_cluster_node_used_alone(&self) -> bool {
        self.mistake == Some(Mistake::ClusterNode)
    }

    /// How the master's servers are configured, whether or not the master can vote.
    pub(crate) fn known_setup(&self) -> Option<&Setup> {
        self.setup.as_ref().or(self.faulty_setup.as_ref())
    }

    pub(crate) fn unconnected(address: Arc<str>, fault: Fault) -> Self {
        Self {
            fault: Some(fault),
            ..Self::new(address)
        }
    }

    /// The state of a master about which nothing is known yet.
    pub(crate) fn new(address: Arc<str>) -> Self {
        Self {
            address,
            connected: false,
            fault: None,
            age: None,
            latency: None,
            last_error: None,
            server: None,
            slot: None,
            warnings: Vec::new(),
            topics: BTreeMap::new(),
            setup: None,
            faulty_setup: None,
            mistake: None,
            forbids_pause_keys: false,
        }
    }

    pub(crate) fn warn(&mut self, topic: Topic, warning: impl Into<Arc<str>>) {
        let warning = warning.into();
        self.topics.insert(warning.clone(), topic);
        self.warnings.push(warning);
    }

    pub(crate) fn record_markers_without_copy(&mut self, count: usize) {
        let setup = self.setup.as_mut().or(self.faulty_setup.as_mut());
        if let Some(ledger) = setup.and_then(|setup| setup.ledger.as_mut()) {
            ledger.markers_without_copy = count;
            for warning in ledger.warnings() {
                if !self.topics.contains_key(&*warning) {
                    self.warn(Topic::Eviction, warning);
                }
            }
        }
    }

    /// Returns the less healthy of the states of two connections to one master. Both connections
    /// matter, because locks are acquired over one and extended over the other.
    pub(crate) fn worse(self, other: Self) -> Self {
        let rank = |state: &Self| {
            (
                !state.votes(),
                state.votes().then_some(state.warnings.len()),
            )
        };
        if rank(&other) > rank(&self) {
            other
        } else {
            self
        }
    }
}

/// What a health check found out about one master's servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Setup {
    /// How long an old primary may keep granting locks after it is replaced. `None` if the master
    /// can't fail over.
    pub(crate) overlaps: Option<Overlaps>,
    /// `INFO` does not show whether the server was promoted from a replica.
    pub(crate) hides_promotions: bool,
    /// The server shows no replicas, but may have some, or have been one.
    pub(crate) hides_replicas: bool,
    /// The server reports no uptime, or one that the client does not trust.
    pub(crate) hides_uptime: bool,
    /// The server's version supports coordinated failovers, in which Sentinel loses no writes.
    pub(crate) has_coordinated_failover: bool,
    pub(crate) replicas: u64,
    /// `min-replicas-to-write` is set.
    pub(crate) needs_replicas: bool,
    pub(crate) protection: super::Protection,
    /// `None` unless the server keeps copies in a ledger.
    pub(crate) ledger: Option<super::LedgerState>,
    /// Why the server's quarantine follows a loss of its data, if it does.
    pub(crate) data_loss: Option<Arc<str>>,
    pub(crate) persistence: Persistence,
    /// A script can find out whether a command is allowed, without an entry in the `ACL LOG`.
    pub(crate) can_check_acl: bool,
    /// The sentinels' `down-after-milliseconds`, if known.
    pub(crate) down_after: Option<Duration>,
    /// Why this master could not fail over after one sentinel has crashed, with the remedy.
    pub(crate) sentinel_flaw: Option<&'static str>,
    pub(crate) cluster: Option<ClusterSetup>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClusterSetup {
    pub(crate) shards: usize,
    /// The lowest replica count of any shard, including shards that have no voting slot.
    pub(crate) fewest_replicas: usize,
    /// `cluster-require-full-coverage`, if the client may read it.
    pub(crate) needs_all_shards: Option<bool>,
}

/// What a server keeps on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Persistence {
    #[default]
    Unknown,
    /// The server has no append-only file, and whether it saves snapshots is unknown.
    AtMostSnapshots,
    /// The server has no append-only file, and saves no snapshot when it shuts down.
    NoLastSnapshot,
    Snapshots,
    AppendOnly,
}
