//! What connections record in order to check whether the master's address has moved
//! (`link/address.rs` and `link/replicas.rs`).

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::Instant;

use super::{Info, MasterInfo, ServerStatus};
use crate::runtime::mutex::lock;
use crate::settings::timing::REPLICA_SILENT_AFTER;

/// Counts the requests to check a master's address.
#[derive(Default)]
pub(crate) struct AddressChecks(AtomicU64);

impl AddressChecks {
    pub(crate) fn request(&self) {
        self.0.fetch_add(1, Relaxed);
    }

    pub(crate) fn requested(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// The replicas of a primary, according to its latest `INFO`.
#[derive(Clone, Default)]
pub(crate) struct Replicas {
    /// This includes a replica that is cut off, until `repl-timeout` has passed.
    pub(crate) listed: u64,
    /// Those that have acknowledged lately. If the server shows no lag, all listed ones count.
    pub(crate) live: u64,
    live_addresses: Vec<String>,
    /// The most that the link has seen listed by this server.
    pub(crate) most: u64,
}

impl Replicas {
    /// `took` is how long the reply took. A server that is late reads acknowledgements late too.
    pub(super) fn updated(&self, info: &Info, took: Duration) -> Self {
        let limit = (REPLICA_SILENT_AFTER + took).as_secs();
        let lines = info.replica_lines.iter();
        let (live, silent): (Vec<_>, Vec<_>) =
            lines.partition(|line| line.lag.is_none_or(|lag| lag < limit));
        Self {
            listed: info.replicas,
            live: info.replicas.saturating_sub(silent.len() as u64),
            live_addresses: live.iter().map(|line| line.address.clone()).collect(),
            most: self.most.max(info.replicas),
        }
    }

    /// Whether a replica that was live `before` no longer is, even if another has taken its place.
    pub(crate) fn lack_one_of(&self, before: &Self) -> bool {
        let is_gone = |address| !self.live_addresses.contains(address);
        self.live < before.live || before.live_addresses.iter().any(is_gone)
    }
}

impl ServerStatus {
    /// Records that the server answers again, after a hang that began at this time.
    pub(crate) fn record_hang(&self, began: Instant) {
        self.last_hang
            .send_modify(|last| *last = Some(began).max(*last));
    }
}

impl MasterInfo {
    /// Records that a dial which began at `dialled` has reached this server.
    pub(crate) fn record_at_address(&self, server: &ServerStatus, dialled: Instant) {
        *lock(&self.found_at_address) = server.generation.clone().zip(Some(dialled));
    }

    /// Whether a check that began at `since` or later has reached this server.
    pub(crate) fn was_at_address(&self, server: &ServerStatus, since: Instant) -> bool {
        let found = lock(&self.found_at_address).clone();
        found.is_some_and(|(found, dialled)| Some(found) == server.generation && dialled >= since)
    }
}
