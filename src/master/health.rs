//! The current state of the masters, for health pages.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::{Fault, Forecast, Incident, MarkerIncident, Policy, Setup};

/// The current state of one master.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MasterState {
    /// The master's address, without credentials.
    pub address: Arc<str>,
    /// Whether there is a connection to it.
    pub connected: bool,
    /// Why it would have no vote on a lock with the default TTL; `None` if it has
    /// one. A master in quarantine says for how long:
    /// [`Fault::Quarantined`].
    pub fault: Option<Fault>,
    /// A lower bound of how long this server has been a master with its current data, if known. The quarantine is based on it.
    pub age: Option<Duration>,
    /// How long it took to answer just now.
    pub latency: Option<Duration>,
    /// Why the last connection was lost, or could not be made, however long ago.
    pub last_error: Option<Arc<str>>,
    /// Behind Sentinel or in a cluster: the address of the server that it is connected to.
    pub server: Option<Arc<str>>,
    /// In a cluster: the slot that has this vote.
    pub slot: Option<usize>,
    /// What needs attention although it costs no vote, such as an eviction policy or a server that can't be identified.
    pub warnings: Vec<Arc<str>>,
    /// `None` if it has another fault than a quarantine.
    pub(crate) setup: Option<Setup>,
}

impl MasterState {
    /// Whether it would have a vote on a lock with the default TTL.
    pub fn votes(&self) -> bool {
        self.fault.is_none()
    }

    /// The state of a master without a connection.
    pub(crate) fn unconnected(address: Arc<str>, fault: Fault) -> Self {
        Self {
            fault: Some(fault),
            ..Self::new(address)
        }
    }

    /// A master of which nothing is known.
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
            setup: None,
        }
    }

    /// The worse of two connections to one master: locks are acquired over one, and extended over the other.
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

    fn cells(&self) -> [String; 6] {
        let known = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        [
            match &self.server {
                Some(server) => format!("{} at {server}", self.address),
                None => self.address.to_string(),
            },
            if self.connected { "yes" } else { "no" }.to_owned(),
            match &self.fault {
                None => "yes".to_owned(),
                Some(fault) => format!("no: {fault}"),
            },
            known(self.age.map(|age| format!("{} s", age.as_secs()))),
            known(
                self.latency
                    .map(|time| format!("{:.1} ms", time.as_secs_f64() * 1e3)),
            ),
            known(self.last_error.as_deref().map(str::to_owned)),
        ]
    }
}

/// The current state of all masters, in the configured order. `Display` prints a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MasterStates {
    masters: Vec<MasterState>,
    needed: usize,
    pub(super) policy: Policy,
}

impl MasterStates {
    pub(crate) fn new(masters: Vec<MasterState>, needed: usize, policy: Policy) -> Self {
        Self {
            masters,
            needed,
            policy,
        }
    }

    /// The masters.
    pub fn masters(&self) -> &[MasterState] {
        &self.masters
    }

    /// How many masters would have a vote on a lock with the default TTL.
    pub fn voting(&self) -> usize {
        self.masters.iter().filter(|master| master.votes()).count()
    }

    /// How many masters must grant a lock.
    pub fn needed(&self) -> usize {
        self.needed
    }

    /// Whether a lock that nobody holds could be acquired and extended.
    pub fn has_quorum(&self) -> bool {
        self.voting() >= self.needed
    }

    /// How many more servers may fail, whichever they are, without losing the quorum. `None` if there is no quorum now.
    /// A cluster node with several voter slots takes all their votes with it. Replicas don't count, because a failover
    /// suspends the vote. A whole cluster stops with the last node of any shard, unless `cluster-require-full-coverage` is known to be off.
    pub fn tolerance(&self) -> Option<usize> {
        let clusters = self.setups().filter_map(|setup| setup.cluster);
        let fragile = clusters.filter(|cluster| cluster.needs_all_shards != Some(false));
        Some(
            fragile
                .map(|cluster| cluster.fewest_replicas)
                .fold(self.spare_servers()?, usize::min),
        )
    }

    /// The tolerance if servers fail independently.
    pub(super) fn spare_servers(&self) -> Option<usize> {
        let spare = self.voting().checked_sub(self.needed)?;
        let votes =
            |masters: Vec<&MasterState>| masters.iter().filter(|master| master.votes()).count();
        let mut votes: Vec<usize> = self.by_server().into_values().map(votes).collect();
        votes.sort_unstable();
        let lost = votes.iter().rev().scan(0, |lost, votes| {
            *lost += votes;
            Some(*lost)
        });
        Some(lost.take_while(|lost| *lost <= spare).count())
    }

    /// The [warnings](MasterState::warnings) of all masters, each with its address, the slots to move where a
    /// cluster node has several votes, and what [`max_pause`](crate::Builder::max_pause) gives up. The wording may change.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for master in &self.masters {
            let own = master.warnings.iter();
            warnings.extend(own.map(|warning| format!("{}: {warning}", master.address)));
        }
        for (server, masters) in self.by_server() {
            let slots: Vec<_> = masters
                .iter()
                .filter_map(|master| Some(format!("slot {}", master.slot?)))
                .collect();
            if slots.len() > 1 {
                let (votes, extra) = (slots.len(), slots[1..].join(" and "));
                warnings.push(format!("{server} has {votes} votes, which fail together: move {extra}, so that each voter slot has its own shard"));
            }
        }
        warnings.extend(self.policy.warning());
        for master in &self.masters {
            warnings.extend(self.policy.proxy_warning(master));
        }
        warnings
    }

    /// The headings of the [runbook](crate::guide::runbook) whose procedures fit these masters, such
    /// as `Redis Sentinel`. There are several if the masters differ, and none for a master that does
    /// not work or hides whether it has replicas.
    pub fn runbook(&self) -> Vec<&'static str> {
        let headings = self
            .masters
            .iter()
            .filter_map(|master| self.procedure(master));
        headings.collect::<BTreeSet<_>>().into_iter().collect()
    }

    fn procedure(&self, master: &MasterState) -> Option<&'static str> {
        let setup = master.setup.as_ref()?;
        Some(match master.server {
            Some(_) if setup.cluster.is_some() => "Cluster",
            Some(_) if setup.has_coordinated_failover => "Valkey Sentinel",
            Some(_) => "Redis Sentinel",
            None if setup.overlaps.is_some() => "One address with replicas",
            None if setup.hides_promotions => return None,
            None if self.masters.len() > 1 => "Independent masters",
            None => "A single server",
        })
    }

    fn by_server(&self) -> BTreeMap<&str, Vec<&MasterState>> {
        let mut servers: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for master in &self.masters {
            let server = master.server.as_deref().unwrap_or(&master.address);
            servers.entry(server).or_default().push(master);
        }
        servers
    }
}

impl fmt::Display for MasterStates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const TITLES: [&str; 6] = [
            "master",
            "connected",
            "vote",
            "up for",
            "latency",
            "last error",
        ];
        let mut rows = vec![TITLES.map(str::to_owned)];
        rows.extend(self.masters.iter().map(MasterState::cells));
        let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
        let widths: Vec<usize> = (0..TITLES.len()).filter_map(width).collect();
        for row in &rows {
            let cells = row.iter().zip(&widths);
            let line: String = cells
                .map(|(cell, width)| format!("{cell:width$}  "))
                .collect();
            writeln!(f, "{}", line.trim_end())?;
        }
        writeln!(f, "held locks survive:")?;
        for incident in Incident::ALL {
            write_forecast(f, incident, self.forecast(*incident))?;
        }
        writeln!(f, "markers of runs survive:")?;
        for incident in MarkerIncident::ALL {
            write_forecast(f, incident, self.marker_forecast(*incident))?;
        }
        for heading in self.runbook() {
            writeln!(f, "runbook: for maintenance, follow \"{heading}\"")?;
        }
        for warning in self.warnings() {
            writeln!(f, "warning: {warning}")?;
        }
        write!(
            f,
            "{} of {} masters vote, {} needed",
            self.voting(),
            self.masters.len(),
            self.needed
        )?;
        match self.tolerance() {
            None => Ok(()),
            Some(0) => write!(f, "; no server may fail"),
            Some(1) => write!(f, "; 1 more server may fail"),
            Some(servers) => write!(f, "; {servers} more servers may fail"),
        }
    }
}

fn write_forecast(
    f: &mut fmt::Formatter<'_>,
    incident: impl fmt::Display,
    Forecast { survives, detail }: Forecast,
) -> fmt::Result {
    writeln!(f, "  {incident:16}  {survives:7}  {detail}")
}
