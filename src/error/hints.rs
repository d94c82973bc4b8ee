//! The parts of error messages that depend on the masters' replies.
//!
//! No hint may advise what could break mutual exclusion. So none suggests a key prefix or a longer TTL, which are safe only if
//! all clients change together.

use std::time::Duration;

use crate::report::{LeaseEnd, RoundReport};
use crate::rounded::Rounded;

pub(super) fn too_short(remaining: Duration, wanted: Duration) -> String {
    match remaining.is_zero() {
        true => "the lock is lost; stop working under it".to_owned(),
        false => format!(
            "only {} is left of the lease, and {} is needed; `reserve` gets up to the TTL, while `max_hold` and `heartbeat` allow",
            Rounded(remaining),
            Rounded(wanted)
        ),
    }
}

pub(super) fn not_held(report: &RoundReport) -> String {
    let (cause, remedy) = match report.lease_end {
        None | Some(LeaseEnd::Gone) => ("the lock was unlocked, deleted or evicted", ""),
        Some(LeaseEnd::Expired) => (
            "the lease ran out",
            "; use `run` or `auto_extend`, or check the masters if you do",
        ),
        Some(LeaseEnd::MaxHold) => ("`max_hold` ended the lease", "; raise it"),
        Some(LeaseEnd::MissedHeartbeat) => (
            "a missed `heartbeat` ended the lease",
            "; call `beat` more often",
        ),
    };
    format!(
        "{cause} before the release, so another holder may have worked at the same time{remedy}"
    )
}

pub(super) fn held_by(holder: Option<&str>, report: &RoundReport) -> String {
    match holder {
        _ if report.met_foreign_value => "another library, or its key has other data".to_owned(),
        Some(label) => label.escape_debug().to_string(),
        None => "someone else".to_owned(),
    }
}

pub(super) fn no_quorum(report: &RoundReport, needed: usize) -> String {
    let (soonest, masters) = (report.no_quorum_for(needed), report.masters().len());
    if !soonest.is_zero()
        && let Some((master, refusal)) = report.write_refusal.as_deref()
    {
        format!(
            "{refusal} [{master}]; the masters are also in quarantine after a start or failover"
        )
    } else if !soonest.is_zero() {
        let soonest = Rounded(soonest);
        format!(
            "the masters are in quarantine for another {soonest} after a start or failover; use a longer wait"
        )
    } else if masters > 1 {
        format!(
            "{}; {needed} of {masters} masters are needed",
            report.faults()
        )
    } else {
        report.faults()
    }
}
