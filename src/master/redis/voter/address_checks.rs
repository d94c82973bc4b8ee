//! What connections record in order to check whether the master's address has moved
//! (`link/address/`).

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::{Info, MasterInfo, ServerStatus};
use crate::runtime::mutex::lock;
use crate::runtime::per_process::Inherited;
use crate::runtime::random;
use crate::settings::timing::REPLICA_SILENT_AFTER;

/// A server that has listed more replicas than this, one after another, lacks one of the first too.
const MOST_REMEMBERED: usize = 256;

/// Requests to check a master's address. Any dial that begins after a request can answer it.
#[derive(Default)]
pub(crate) struct AddressChecks(Inherited<Option<Instant>>);

impl AddressChecks {
    pub(crate) fn request(&self) {
        *lock(&self.0) = Some(Instant::now());
    }

    pub(crate) fn last_requested(&self) -> Option<Instant> {
        *lock(&self.0)
    }
}

/// What one `INFO` has shown of the server's replicas and clients.
pub(crate) struct Count {
    pub(crate) asked: Instant,
    pub(crate) replicas: Replicas,
    /// The connections of all programs.
    pub(crate) connections: u32,
    /// The channels of all programs, or their connections if the server shows no channel.
    pub(crate) channels: u32,
    /// The connections that track keys, if the server shows any.
    pub(crate) tracking: Option<u32>,
}

impl Count {
    pub(super) fn of(info: &Info, asked: Instant, took: Duration) -> Self {
        let tracking = info.tracking_connections.filter(|count| *count > 0);
        Self {
            asked,
            replicas: Replicas::of(info, took),
            connections: info.connections.try_into().unwrap_or(u32::MAX),
            channels: info.own_connections,
            tracking: tracking.and_then(|count| count.try_into().ok()),
        }
    }
}

/// The replicas of a primary, according to one `INFO`.
#[derive(Clone, Default)]
pub(crate) struct Replicas {
    /// This includes a replica that is cut off, until `repl-timeout` has passed.
    pub(crate) listed: u64,
    /// The address of each replica for which the server shows a line, and whether it is live: it has
    /// acknowledged lately, or the server shows no lag.
    pub(crate) lines: Vec<(Arc<str>, bool)>,
}

impl Replicas {
    /// `took` is how long the reply took. A server that is late reads acknowledgements late too.
    fn of(info: &Info, took: Duration) -> Self {
        let limit = (REPLICA_SILENT_AFTER + took).as_secs();
        let lines = info.replica_lines.iter().map(|line| {
            let is_live = line.lag.is_none_or(|lag| lag < limit);
            (line.address.as_str().into(), is_live)
        });
        Self {
            listed: info.replicas,
            lines: lines.collect(),
        }
    }

    fn live(&self) -> u64 {
        let silent = self.lines.iter().filter(|(_, is_live)| !is_live);
        self.listed.saturating_sub(silent.count() as u64)
    }

    /// Whether a replica that was live `before` no longer is, even if another has taken its place.
    pub(crate) fn lack_one_of(&self, before: &Self) -> bool {
        let is_lost = |line: &(_, bool)| line.1 && !self.lines.contains(line);
        self.live() < before.live() || before.lines.iter().any(is_lost)
    }

    /// Adds the replicas that `other` lists, as live ones.
    pub(crate) fn include(&mut self, other: &Self) {
        self.listed = self.listed.max(other.listed);
        for (address, _) in &other.lines {
            let line = (address.clone(), true);
            if self.lines.len() < MOST_REMEMBERED && !self.lines.contains(&line) {
                self.lines.push(line);
            }
        }
    }
}

impl ServerStatus {
    /// Records that the server answers again, after a hang that began no earlier than this.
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

    /// A random number from 0 to 1, for the pause before a check that can wait. All connections use
    /// the same one. Otherwise the shortest pause would count, and the checks of a fleet would crowd
    /// into the first seconds.
    pub(crate) fn address_check_jitter(&self) -> f64 {
        *lock(&self.address_check_jitter).get_or_insert_with(random::fraction)
    }
}
