//! Finds the [markers](crate::once) of runs, which the library lists as locks.

use std::time::Duration;

use redquorum::overview::{Overview, is_marker};
use redquorum::{AdminError, HolderInfo, HolderState, LastRuns, LockInfo, RunResult, marker};
use serde_json::Value;

use super::Context;
use super::json::lock_json;
use super::missing::{missing_json, report_missing};
use super::progress::ProgressLine;
use super::time::date;
use crate::name::Name;
use crate::once::label::is_tagged;

/// Finds a job's markers and last runs, and adds the markers to `json`. The search scans the whole
/// database, which can take many seconds. A failure is printed as a notice, and need not end the
/// command, because the permission `+scan` is optional.
pub async fn find_markers(
    job: &Name,
    json: &mut Value,
    context: Context<'_>,
) -> Result<(Vec<LockInfo>, LastRuns), AdminError> {
    let line = ProgressLine::new(context.output);
    let show = |progress| line.show(progress);
    let search = context.redlock.markers_with_progress(job.as_bytes(), show);
    let found = search.await;
    drop(line);
    match found {
        Ok((Overview { locks, missing, .. }, last_runs)) => {
            if context.output.json {
                json["markers"] = locks.iter().map(lock_json).collect();
                json["missing_masters"] = missing_json(&missing);
            }
            report_missing(&missing, context.output);
            Ok((locks, last_runs))
        }
        Err(error) => {
            context.output.notice(format!(
                "can't look for the markers of runs, which needs a quorum and the permission \
                 +scan: {error}"
            ));
            json["markers"] = Value::Null;
            json["missing_masters"] = Value::Null;
            json["markers_fault"] = error.to_string().into();
            Err(error)
        }
    }
}

/// Whether this entry says that a job has run. The library lists such a marker like a lock whose
/// `holder` is in its minimum hold, so only the name tells the two apart.
pub fn is_committed_marker(lock: &LockInfo, holder: &HolderInfo) -> bool {
    holder.state == HolderState::MinHold && is_marker(&lock.resource)
}

/// The client that ran the job, if `lock` is a committed marker. A master that was down may still have
/// the marker of an earlier run, so this is the latest.
pub fn ran_by(lock: &LockInfo) -> Option<&HolderInfo> {
    lock.holders
        .iter()
        .filter(|holder| is_committed_marker(lock, holder))
        .max_by_key(|holder| holder.origin.as_ref().map(|origin| origin.since))
}

/// How the run of a committed marker has ended: `succeeded`, `failed`, or `started` if the masters
/// don't know.
pub fn run_state(holder: &HolderInfo) -> String {
    // A label with a tag shows --until-success, which writes a marker only after a success.
    let is_until_success = holder.owner.as_deref().is_some_and(is_tagged);
    let implied = is_until_success.then_some(RunResult::Succeeded);
    let result = holder.run_result.or(implied);
    result.map_or("started".to_owned(), |result| result.to_string())
}

/// The length of a periodic marker's period, and the date on which that begins.
pub fn period(marker: &[u8]) -> Option<(Duration, String)> {
    let (length, start) = marker::period_of(marker)?;
    Some((length, date(start)?))
}
