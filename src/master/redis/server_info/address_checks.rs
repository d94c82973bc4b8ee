//! What connections record in order to check whether the master's address has moved
//! (`link/address.rs` and `link/replicas.rs`).

use std::time::Duration;

use tokio::time::Instant;

use super::{Info, MasterInfo, ServerStatus};
use crate::runtime::mutex::lock;
use crate::runtime::per_process::Inherited;
use crate::runtime::random;
use crate::settings::timing::{ADDRESS_CHECK_SPREAD, REPLICA_SILENT_AFTER};

/// Requests to check a master's address. Any dial that begins after a request can answer it.
#[derive(Default)]
pub(crate) struct AddressChecks(Inherited<Option<Instant>>);

impl AddressChecks {
    pub(crate) fn request(&self) {
        self.request_as_of(Instant::now());
    }

    pub(crate) fn request_as_of(&self, time: Instant) {
        let mut last = lock(&self.0);
        *last = Some(time).max(*last);
    }

    pub(crate) fn last_requested(&self) -> Option<Instant> {
        *lock(&self.0)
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

    /// When the last check by any connection began, if it has reached this server.
    pub(crate) fn last_at_address(&self, server: &ServerStatus) -> Option<Instant> {
        let (found, dialled) = lock(&self.found_at_address).clone()?;
        (Some(found) == server.generation).then_some(dialled)
    }

    /// The random pause before a check that can wait. All connections use the same one. Otherwise
    /// the shortest would count, and the checks of a fleet would crowd into the first seconds.
    pub(crate) fn address_check_pause(&self) -> Duration {
        *lock(&self.address_check_pause)
            .get_or_insert_with(|| ADDRESS_CHECK_SPREAD.mul_f64(random::fraction()))
    }
}
