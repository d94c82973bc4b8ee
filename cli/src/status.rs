//! `status` shows the health of the masters, and whether their clients have matching settings.

use std::collections::BTreeSet;
use std::fmt::Display;

use clap::Args;
use redquorum::clients::{ClientGroup, Clients};
use redquorum::events::{Topic, Warning};
use redquorum::{Forecast, Incident, MarkerIncident, MasterState, Redlock, Risk};
use serde_json::{Value, json};

use crate::exit::{Exit, UNACCEPTED, UNAVAILABLE};
use crate::output::Output;
use crate::risk::AcceptedRisks;
use crate::settings::Settings;

const NO_QUARANTINE: &str = "the quarantine is off, so a restart or failover can give a lock two holders: \
    remove --no-quarantine, `restart-quarantine = false` and a URL's `restart_quarantine=false`";

#[derive(Args)]
pub struct Status {
    /// Exit with 78 if there is a warning that --accept-risk does not accept, or if the quarantine
    /// is off.
    ///
    /// Each such warning is repeated on stderr, with the name that accepts it. Clients that
    /// disagree, and other plain mistakes, can't be accepted.
    #[arg(long)]
    strict: bool,
}

/// A warning that fails `--strict`.
struct Unaccepted {
    /// `None` for a mistake that can't be accepted.
    risk: Option<Risk>,
    text: String,
}

impl Unaccepted {
    fn among(warnings: &[Warning], redlock: &Redlock, settings: &Settings) -> Vec<Self> {
        let mut all = Vec::from_iter(warnings.iter().map(|warning| Self {
            risk: warning.topic.and_then(Topic::risk),
            text: warning.text.clone(),
        }));
        if !redlock.has_restart_quarantine() {
            all.push(Self {
                risk: Some(Risk::NoQuarantine),
                text: NO_QUARANTINE.to_owned(),
            });
        }
        let accepted = settings.accepted_risks();
        all.retain(|warning| !warning.risk.is_some_and(|risk| accepted.contains(risk)));
        all
    }

    fn json(&self) -> Value {
        json!({ "risk": self.risk.map(Risk::name), "warning": self.text })
    }

    fn print(&self, accepted: &AcceptedRisks, output: Output) {
        match self.risk {
            Some(risk) => accepted.warn(risk, &self.text, output),
            None => output.notice(format!("mistake, which can't be accepted: {}", self.text)),
        }
    }
}

pub async fn show(
    flags: &Status,
    redlock: &Redlock,
    settings: &Settings,
    output: Output,
) -> Result<u8, Exit> {
    let states = redlock.masters_and_markers().await;
    // List the clients only now, so that a long list does not add to a master's measured latency.
    let clients = redlock.clients().await;
    let faults = clients.faults.iter();
    let faults: Vec<_> = faults
        .map(|(master, fault)| format!("{master}: {fault}"))
        .collect();
    let warnings = [states.warnings_with_topics(), clients.warnings.clone()].concat();
    let unaccepted = Unaccepted::among(&warnings, redlock, settings);
    let odd_prefix = settings.odd_prefix_warning();
    let json = json!({
        "clients": clients.groups.iter().map(group_json).collect::<Value>(),
        "clients_faults": faults,
        "markers_survive": forecasts_json(MarkerIncident::ALL, |incident| states.marker_forecast(incident)),
        "masters": states.masters().iter().map(master_json).collect::<Value>(),
        "needed": states.needed(),
        "quorum": states.has_quorum(),
        "runbook": states.runbook(),
        "survives": forecasts_json(Incident::ALL, |incident| states.forecast(incident)),
        "tolerance": states.tolerance(),
        "unaccepted": unaccepted.iter().map(Unaccepted::json).collect::<Value>(),
        "unknown_connections": clients.unknown_connections,
        "warnings": warnings.iter().map(Warning::to_string).chain(odd_prefix.clone()).collect::<Value>(),
    });
    let mut lines: Vec<_> = states.to_string().lines().map(str::to_owned).collect();
    // The summary stays the last line.
    let summary = lines.pop();
    lines.extend(describe_clients(&clients, states.masters()));
    lines.extend(odd_prefix.map(|text| format!("warning: {text}")));
    output.result(json, lines.into_iter().chain(summary))?;
    let mut status = 0;
    for warning in unaccepted.iter().filter(|_| flags.strict) {
        warning.print(&settings.accepted_risks(), output);
        status = UNACCEPTED;
    }
    Ok(if states.has_quorum() {
        status
    } else {
        UNAVAILABLE
    })
}

fn describe_clients(clients: &Clients, masters: &[MasterState]) -> Vec<String> {
    let mut lines: Vec<_> = clients.groups.iter().map(describe_group).collect();
    if clients.unknown_connections > 0 {
        lines.push(format!(
            "  connections of other programs: {}",
            clients.unknown_connections
        ));
    }
    if !clients.faults.is_empty() {
        let (failed, all) = (clients.faults.len(), masters.len());
        let is_in_table = |fault| {
            masters
                .iter()
                .any(|master| master.fault.as_ref() == Some(fault))
        };
        let cause = clients.faults.iter().find(|(_, fault)| !is_in_table(fault));
        let cause = cause.map_or_else(String::new, |(master, fault)| {
            format!("; {master}: {fault}")
        });
        lines.push(format!("  can't tell for {failed} of {all} masters{cause}"));
    }
    let heading = if lines.is_empty() {
        "clients: none"
    } else {
        "clients:"
    };
    lines.insert(0, heading.to_owned());
    lines.extend(
        clients
            .warnings
            .iter()
            .map(|text| format!("warning: {text}")),
    );
    lines
}

fn describe_group(group: &ClientGroup) -> String {
    let settings = &group.settings;
    let mut line = format!(
        "  {}: key_prefix \"{}\"",
        group.owners(),
        settings.key_prefix
    );
    if !group.has_same_prefix {
        line += " (another service's, or a mistake)";
    }
    line += &format!(", masters {}", settings.masters);
    if group.unseen_masters() > 0 {
        line += &format!(" (seen on {} of these)", group.databases.len());
    }
    for database in databases(group) {
        line += &format!(", database {database}");
    }
    for (setting, value) in settings.others() {
        line += &format!(", {setting} {value}");
    }
    format!("{line}, version {}", group.version)
}

fn databases(group: &ClientGroup) -> BTreeSet<i64> {
    group.databases.values().copied().collect()
}

fn group_json(group: &ClientGroup) -> Value {
    let processes = group.processes.iter();
    let processes = processes.map(|process| json!({ "owner": process.owner, "pid": process.pid }));
    json!({
        "databases": databases(group),
        "key_prefix": group.settings.key_prefix,
        "masters": group.settings.masters,
        "processes": processes.collect::<Value>(),
        "seen_on": group.databases.len(),
        "settings": group.settings.others().collect::<Value>(),
        "version": group.version,
    })
}

fn forecasts_json<I: Copy + Display>(incidents: &[I], forecast: impl Fn(I) -> Forecast) -> Value {
    let forecasts = incidents.iter().map(|incident| {
        let forecast = forecast(*incident);
        let json = json!({ "answer": forecast.survives.to_string(), "detail": forecast.detail });
        (incident.to_string().replace(' ', "_"), json)
    });
    forecasts.collect()
}

pub fn master_json(master: &MasterState) -> Value {
    json!({
        "address": &*master.address,
        "server": master.server.as_deref(),
        "warnings": master.warnings.iter().map(|warning| &**warning).collect::<Value>(),
        "connected": master.connected,
        "votes": master.votes(),
        "fault": master.fault.as_ref().map(ToString::to_string),
        "age_seconds": master.age.map(|age| age.as_secs()),
        "latency_ms": master.latency.map(|latency| latency.as_secs_f64() * 1e3),
    })
}
