//! Predicts which incidents the markers of runs survive. Unlike locks, no holder restores them, so
//! the servers must keep them.

use std::fmt;

use super::{Forecast, MasterStates, Survives};
use crate::master::{MasterState, Persistence, Protection};

/// A server that first meets `appendonly yes` at its start ignores its snapshot, and starts empty.
const TURN_APPEND_ONLY_ON: &str = "on all masters, run `CONFIG SET appendonly yes`, wait until INFO shows no \
    rewrite, and only then edit the config file, because a restart with only that edit would erase the server's data";

/// Something that happens to all servers, together or one at a time; see
/// [`MasterStates::marker_forecast`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MarkerIncident {
    /// The servers shut down cleanly, as on SIGTERM, and start again.
    Restart,
    /// The servers are killed, as by SIGKILL, and start again.
    Crash,
    /// The servers reach their `maxmemory`.
    MemoryPressure,
}

impl MarkerIncident {
    /// All incidents.
    pub const ALL: &[Self] = &[Self::Restart, Self::Crash, Self::MemoryPressure];
}

impl MasterStates {
    /// Whether the masters would still know after this incident that a job has run under
    /// [`once`](crate::Request::once). If the masters forget, the job runs again.
    ///
    /// A run is recorded in a key, the *marker*. One copy of the marker is enough, but a run may
    /// reach only a quorum. So the answer is yes if every quorum has a master that keeps its
    /// markers: two of three masters, or three of five. The forecast uses the present settings of
    /// the primaries, and assumes that each server starts again with the same settings and files.
    /// Snapshots are recognised from Redis 7 on, with the permission `+config|get`.
    ///
    /// ```no_run
    /// # async fn doc(redlock: redquorum::Redlock) {
    /// use redquorum::{MarkerIncident, Survives};
    ///
    /// let forecast = redlock.masters().await.marker_forecast(MarkerIncident::Crash);
    /// assert_eq!(forecast.survives, Survives::Yes, "{}", forecast.detail);
    /// # }
    /// ```
    pub fn marker_forecast(&self, incident: MarkerIncident) -> Forecast {
        let mut losing = Vec::new();
        let mut unknown = Vec::new();
        for master in self.masters() {
            match marker_risk(master, incident) {
                Some((Survives::No, why)) => losing.push(format!("{} {why}", master.address)),
                Some((_, why)) => unknown.push(format!("{} {why}", master.address)),
                None => {}
            }
        }
        let doubtful = losing.len() + unknown.len();
        let (survives, detail) = if losing.len() >= self.needed() {
            (Survives::No, losing.swap_remove(0))
        } else if doubtful >= self.needed() {
            (Survives::Unknown, unknown.swap_remove(0))
        } else {
            (Survives::Yes, self.marker_conditions(incident, doubtful))
        };
        Forecast { survives, detail }
    }

    fn marker_conditions(&self, incident: MarkerIncident, doubtful: usize) -> String {
        let ledgers = self.known_setups().filter_map(|setup| setup.ledger);
        let largest_ledger = ledgers.max_by_key(|ledger| ledger.size);
        let mut conditions = vec![match incident {
            MarkerIncident::Restart => "if the servers keep their files".to_owned(),
            MarkerIncident::Crash => {
                "those of the last seconds only with `appendfsync always`".to_owned()
            }
            MarkerIncident::MemoryPressure => match largest_ledger {
                Some(ledger) => format!(
                    "those that were written or read while the server could evict are in the ledger, which {}",
                    ledger.describe_size()
                ),
                None => "a full server evicts nothing".to_owned(),
            },
        }];
        if doubtful > 0 {
            let all = self.masters().len();
            let keeping = all - doubtful;
            conditions.push(format!(
                "only {keeping} of {all} masters are known to keep them, so those must answer"
            ));
        }
        let can_fail_over = self.known_setups().any(|setup| setup.overlaps.is_some());
        if can_fail_over && incident != MarkerIncident::MemoryPressure {
            conditions.push(
                "replicas need the same settings, and a failover can lose the latest".to_owned(),
            );
        }
        conditions.join("; ")
    }
}

/// Why this master loses its markers, or may, with the remedy. `None` if it keeps them.
fn marker_risk(master: &MasterState, incident: MarkerIncident) -> Option<(Survives, String)> {
    use Survives::{No, Unknown};
    let unknown = |why: &str| Some((Unknown, why.to_owned()));
    let Some(setup) = master.known_setup() else {
        return unknown("does not work, so its settings are unknown");
    };
    let loss = match (incident, setup.persistence) {
        (MarkerIncident::MemoryPressure, _) => {
            match setup.ledger.and_then(|ledger| ledger.flaw()) {
                _ if setup.protection.flaw().is_some() => {
                    format!("can evict them: {}", setup.protection.remedy())
                }
                Some(flaw) => flaw,
                None if setup.protection == Protection::LedgerUnderHiddenPolicy => {
                    return unknown(
                        "hides its maxmemory-policy, and can evict them if that is allkeys-*",
                    );
                }
                None if setup.protection == Protection::Ledger && setup.ledger.is_none() => {
                    return unknown("does not show its ledger");
                }
                None => return None,
            }
        }
        (_, Persistence::AppendOnly) | (MarkerIncident::Restart, Persistence::Snapshots) => {
            return None;
        }
        (_, Persistence::Unknown) => {
            return unknown("does not show its persistence, which takes +info");
        }
        (MarkerIncident::Restart, Persistence::AtMostSnapshots) => {
            return unknown(
                "does not show whether it saves snapshots, which takes Redis 7 and +config|get",
            );
        }
        (MarkerIncident::Restart, Persistence::NoLastSnapshot) => {
            format!("saves nothing at a shutdown: {TURN_APPEND_ONLY_ON}")
        }
        (MarkerIncident::Crash, _) => format!("has no append-only file: {TURN_APPEND_ONLY_ON}"),
    };
    Some((No, loss))
}

impl fmt::Display for MarkerIncident {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Restart => "restart",
            Self::Crash => "crash",
            Self::MemoryPressure => "memory pressure",
        })
    }
}
