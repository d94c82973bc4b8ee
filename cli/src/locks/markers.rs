//! Finds the [markers](crate::once) of runs, which the library lists as locks.

use redquorum::overview::is_marker;
use redquorum::{HolderInfo, HolderState, LockInfo, Redlock};
use serde_json::Value;

use super::json::lock_json;
use super::progress::ProgressLine;
use crate::output::Output;

/// Finds a job's markers and adds them to `json`. The search scans the whole database, which can
/// take many seconds. A failure only prints a notice, because the permission `+scan` is optional.
pub async fn find_markers(
    redlock: &Redlock,
    job: &str,
    json: &mut Value,
    output: Output,
) -> Vec<LockInfo> {
    let line = ProgressLine::new(output);
    let search = redlock.markers_with_progress(job.as_bytes(), |progress| line.show(progress));
    let found = search.await;
    drop(line);
    match found {
        Ok(markers) => {
            if output.json {
                json["markers"] = markers.iter().map(lock_json).collect();
            }
            markers
        }
        Err(error) => {
            output.notice(format!(
                "can't look for the markers of runs, which needs a quorum and the permission \
                 +scan: {error}"
            ));
            json["markers"] = Value::Null;
            json["markers_fault"] = error.to_string().into();
            Vec::new()
        }
    }
}

/// Whether this entry says that a job has run. The library lists such a marker like a lock whose
/// `holder` is in its minimum hold, so only the name tells the two apart.
pub fn is_committed_marker(lock: &LockInfo, holder: &HolderInfo) -> bool {
    holder.state == HolderState::MinHold && is_marker(&lock.resource)
}

/// The client that ran the job, if `lock` is a committed marker.
pub fn ran_by(lock: &LockInfo) -> Option<&HolderInfo> {
    lock.holders
        .iter()
        .find(|holder| is_committed_marker(lock, holder))
}
