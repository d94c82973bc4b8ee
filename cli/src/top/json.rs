//! Renders a sample for programs.

use redquorum::MasterStates;
use serde_json::{Value, json};

use super::history::{Hold, Row};
use super::view::Dashboard;
use crate::status::master_json;

/// `locks` is null after a failed sample, so that no program takes stale rows for current ones.
pub fn sample(time: &str, view: &Dashboard, states: &MasterStates) -> Value {
    let table = view.table.as_ref().filter(|_| view.fault.is_none());
    json!({
        "time": time,
        "quorum": states.has_quorum(),
        "masters": states.masters().iter().map(master_json).collect::<Value>(),
        "fault": view.fault,
        "locks": table.map(|table| table.rows.iter().map(row).collect::<Value>()),
    })
}

fn row(row: &Row) -> Value {
    json!({
        "lock": String::from_utf8_lossy(&row.name),
        "kind": row.kind.to_string(),
        "state": row.state.name(),
        "changes": row.changes,
        "waiters": row.waiters,
        "holders": row.holds.iter().map(hold).collect::<Value>(),
    })
}

fn hold(hold: &Hold) -> Value {
    json!({
        "name": hold.holder,
        "state": hold.state.to_string(),
        "age_seconds": hold.age.as_secs_f64(),
        "remaining_seconds": hold.remaining.as_secs_f64(),
        "extended_seconds_ago": hold.since_extension.map(|time| time.as_secs_f64()),
    })
}
