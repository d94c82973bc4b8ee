//! `status`: the health of the masters.

use std::fmt::Display;

use redquorum::{Forecast, Incident, MarkerIncident, MasterState, Redlock};
use serde_json::{Value, json};

use crate::exit::{Exit, UNAVAILABLE};
use crate::output::Output;

pub async fn show(redlock: &Redlock, output: Output) -> Result<u8, Exit> {
    let states = redlock.masters().await;
    let json = json!({
        "markers_survive": forecasts_json(MarkerIncident::ALL, |incident| states.marker_forecast(incident)),
        "masters": states.masters().iter().map(master_json).collect::<Value>(),
        "needed": states.needed(),
        "quorum": states.has_quorum(),
        "runbook": states.runbook(),
        "survives": forecasts_json(Incident::ALL, |incident| states.forecast(incident)),
        "tolerance": states.tolerance(),
        "warnings": states.warnings(),
    });
    output.result(json, states.to_string().lines())?;
    Ok(if states.has_quorum() { 0 } else { UNAVAILABLE })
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
