//! Renders a sample for programs.

use redquorum::MasterStates;
use serde_json::{Value, json};

use super::history::{Hold, Row};
use super::view::Dashboard;
use crate::locks::missing_json;
use crate::name::Name;
use crate::status::master_json;

/// `locks` is null after a failed sample, so that no program takes stale rows for current ones.
pub fn sample(time: &str, view: &Dashboard, states: &MasterStates) -> Value {
    let table = view.table.as_ref().filter(|_| view.fault.is_none());
    json!({
        "time": time,
        "quorum": states.has_quorum(),
        "masters": states.masters().iter().map(master_json).collect::<Value>(),
        "fault": view.fault,
        "missing_masters": table.map(|table| missing_json(&table.missing)),
        "locks": table.map(|table| table.rows.iter().map(row).collect::<Value>()),
    })
}

fn row(row: &Row) -> Value {
    let name = Name::new(&row.name);
    json!({
        "lock": name.lossy(),
        "lock_escaped": name.to_string(),
        "kind": row.kind.to_string(),
        "state": row.state.name(),
        "changes": row.changes,
        "waiters": row.waiters,
        "holders": row.holds.iter().map(hold).collect::<Value>(),
    })
}

fn hold(hold: &Hold) -> Value {
    let origin = hold.origin.as_ref();
    json!({
        "name": hold.holder,
        "host": origin.map(|origin| &origin.host),
        "pid": origin.map(|origin| origin.pid),
        "state": hold.state.to_string(),
        "age_seconds": hold.age.as_secs_f64(),
        "remaining_seconds": hold.remaining.as_secs_f64(),
        "extended_seconds_ago": hold.since_extension.map(|time| time.as_secs_f64()),
    })
}
