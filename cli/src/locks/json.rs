//! Formats locks and holders as JSON.

use redquorum::{Holder, HolderInfo, LockInfo, marker};
use serde_json::{Value, json};

use super::markers::{period, ran_by, run_state};
use super::time::since;
use crate::name::Name;
use crate::once::label::untagged;
use crate::settings::Settings;

pub fn lock_json(lock: &LockInfo) -> Value {
    let name = Name::new(&lock.resource);
    let (period, period_start) = period(&lock.resource).unzip();
    json!({
        "lock": name.lossy(),
        "lock_escaped": name.to_string(),
        "kind": lock.kind.to_string(),
        "holders": lock.holders.iter().map(holder_json).collect::<Value>(),
        "waiters": lock.waiters,
        "run": marker::run_name(&lock.resource),
        "run_state": ran_by(lock).map(run_state),
        "period_start": period_start,
        "period_seconds": period.map(|length| length.as_secs_f64()),
    })
}

/// The fields that say which lock `who` or `unlock` was asked about.
pub fn name_json(name: &Name, settings: &Settings) -> Value {
    json!({
        "lock": name.lossy(),
        "lock_escaped": name.to_string(),
        "key": name.key(settings).lossy(),
    })
}

pub fn holder_json(holder: &HolderInfo) -> Value {
    let origin = holder.origin.as_ref();
    json!({
        "owner": holder.owner.as_deref().map(untagged),
        "token": holder.token,
        "remaining_seconds": holder.remaining.as_secs_f64(),
        "permit": holder.permit,
        "state": holder.state.to_string(),
        "host": origin.map(|origin| &origin.host),
        "pid": origin.map(|origin| origin.pid),
        "since": origin.map(since),
    })
}

pub fn inspected_json(holder: &Holder) -> Value {
    json!({
        "owner": holder.owner.as_deref().map(untagged),
        "token": holder.token,
        "remaining_seconds": holder.remaining.as_secs_f64(),
        "permit": null,
        "state": "held",
        "host": null,
        "pid": null,
        "since": null,
    })
}
