//! Turns what each master reports about itself into a health report: whether there is a quorum,
//! which incidents locks and markers would survive, and what to change. No lock depends on it.

pub mod clients;
mod forecast;
mod persistence;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub(crate) use self::forecast::ForecastSettings;
pub use self::forecast::{Forecast, Incident, Survives};
pub use self::persistence::MarkerIncident;
use crate::master::{Fault, MasterState, Topic, Warning};

/// The current state of all masters, in the configured order. `Display` prints a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MasterStates {
    masters: Vec<MasterState>,
    needed: usize,
    settings: ForecastSettings,
}

impl MasterStates {
    pub(crate) fn new(
        masters: Vec<MasterState>,
        needed: usize,
        settings: ForecastSettings,
    ) -> Self {
        Self {
            masters,
            needed,
            settings,
        }
    }

    /// The state of each master, in the configured order.
    pub fn masters(&self) -> &[MasterState] {
        &self.masters
    }

    /// How many masters could vote on a lock with the default TTL.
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

    /// How many more servers may fail, whichever they are, without losing the quorum. `None` if
    /// there is no quorum now. A cluster node with several voter slots loses all those votes when
    /// it fails. Replicas don't count, because a failover suspends the vote. A whole cluster stops
    /// when the last node of any shard fails, unless `cluster-require-full-coverage` is known to be
    /// off.
    pub fn tolerance(&self) -> Option<usize> {
        let clusters = self.setups().filter_map(|setup| setup.cluster);
        let fragile = clusters.filter(|cluster| cluster.needs_all_shards != Some(false));
        Some(
            fragile
                .map(|cluster| cluster.fewest_replicas)
                .fold(self.spare_servers()?, usize::min),
        )
    }

    /// How many servers may fail without losing the quorum, ignoring that one failed shard can stop
    /// a whole cluster.
    fn spare_servers(&self) -> Option<usize> {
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

    /// All warnings: the [warnings](MasterState::warnings) of each master with the master's
    /// address, the slots to move if a cluster node has several votes, and the risks of
    /// [`max_pause`](crate::Builder::max_pause). The wording may change.
    pub fn warnings(&self) -> Vec<String> {
        let warnings = self.warnings_with_topics().into_iter();
        warnings.map(|warning| warning.text).collect()
    }

    /// For the command: the [warnings](Self::warnings), and what each is about.
    #[doc(hidden)]
    pub fn warnings_with_topics(&self) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for master in &self.masters {
            warnings.extend(master.warnings.iter().map(|warning| Warning {
                topic: master.topics.get(warning).copied(),
                text: format!("{}: {warning}", master.address),
            }));
        }
        for (server, masters) in self.by_server() {
            let slots: Vec<_> = masters
                .iter()
                .filter_map(|master| Some(format!("slot {}", master.slot?)))
                .collect();
            if slots.len() > 1 {
                let votes = slots.len();
                let extra = slots[1..].join(" and ");
                warnings.push(Warning::mistake(format!(
                    "{server} has {votes} votes, which fail together: move {extra}, so that each \
                     voter slot has its own shard"
                )));
            }
        }
        let max_pause = self.settings.max_pause_warning();
        warnings.extend(max_pause.map(|text| Warning::new(Topic::MaxPause, text)));
        for master in &self.masters {
            let proxy = self.settings.proxy_warning(master);
            warnings.extend(proxy.map(|text| Warning::new(Topic::Failover, text)));
        }
        warnings
    }

    /// The headings of the [runbook](crate::guide::runbook) whose procedures fit these masters,
    /// such as `Redis Sentinel`. There are several headings if the masters differ, and none for a
    /// master that does not work or hides whether it has replicas.
    pub fn runbook(&self) -> Vec<&'static str> {
        let headings = self
            .masters
            .iter()
            .filter_map(|master| self.runbook_heading(master));
        headings.collect::<BTreeSet<_>>().into_iter().collect()
    }

    fn runbook_heading(&self, master: &MasterState) -> Option<&'static str> {
        let setup = master.setup.as_ref()?;
        Some(match master.server {
            Some(_) if setup.cluster.is_some() => "Cluster",
            Some(_) if setup.has_coordinated_failover => "Valkey Sentinel",
            Some(_) => "Redis Sentinel",
            None if setup.hides_replicas => return None,
            None if setup.overlaps.is_some() => "One address with replicas",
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
        rows.extend(self.masters.iter().map(table_row));
        let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
        let widths: Vec<usize> = (0..TITLES.len()).filter_map(width).collect();
        for row in &rows {
            let cells = row.iter().zip(&widths);
            let line: String = cells
                .map(|(cell, width)| format!("{cell:width$}  "))
                .collect();
            writeln!(f, "{}", line.trim_end())?;
        }
        // If no server has shown its set-up, all forecasts are unknown.
        if self
            .masters
            .iter()
            .any(|master| master.known_setup().is_some())
        {
            writeln!(f, "held locks survive:")?;
            for incident in Incident::ALL {
                write_forecast(f, incident, self.forecast(*incident))?;
            }
            writeln!(f, "markers of runs survive:")?;
            for incident in MarkerIncident::ALL {
                write_forecast(f, incident, self.marker_forecast(*incident))?;
            }
        }
        for master in &self.masters {
            if let Some(cause) = master
                .known_setup()
                .and_then(|setup| setup.data_loss.as_ref())
            {
                let note = "has a quarantine from when the first client for locks has noticed that";
                writeln!(
                    f,
                    "note: {} may have lost its data, and {note}: {cause}",
                    master.address
                )?;
            }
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

fn table_row(master: &MasterState) -> [String; 6] {
    let known = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    // The column of the vote already shows an error that lasts.
    let cause = master.fault.as_ref().map(Fault::cause);
    let last_error = master.last_error.as_deref();
    let last_error = last_error.filter(|error| Some(*error) != cause.as_deref());
    [
        match &master.server {
            Some(server) => format!("{} at {server}", master.address),
            None => master.address.to_string(),
        },
        if master.connected { "yes" } else { "no" }.to_owned(),
        match &master.fault {
            None => "yes".to_owned(),
            Some(fault) => format!("no: {fault}"),
        },
        known(master.age.map(|age| format!("{} s", age.as_secs()))),
        known(
            master
                .latency
                .map(|time| format!("{:.1} ms", time.as_secs_f64() * 1e3)),
        ),
        known(last_error.map(str::to_owned)),
    ]
}

fn write_forecast(
    f: &mut fmt::Formatter<'_>,
    incident: impl fmt::Display,
    Forecast { survives, detail }: Forecast,
) -> fmt::Result {
    writeln!(f, "  {incident:16}  {survives:7}  {detail}")
}
