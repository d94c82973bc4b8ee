//! The parts of error messages that depend on the masters' replies.
//!
//! No hint may advise what could break mutual exclusion. So none suggests a key prefix or a longer
//! TTL, which are safe only if all clients change together. The one exception is `max_pause`, which
//! a port needs; its hint states the risk.

use std::time::Duration;

use crate::error::report::{LeaseEnd, QuarantineNote, RoundReport};
use crate::master::Fault;
use crate::settings::LongTtl;
use crate::text::Rounded;

pub(super) fn describe_short_lease(remaining: Duration, wanted: Duration) -> String {
    if remaining.is_zero() {
        "the lock is lost; stop working under it".to_owned()
    } else {
        format!(
            "only {} is left of the lease, and {} is needed; `reserve` gets up to the TTL, while `max_hold` and `heartbeat` allow",
            Rounded(remaining),
            Rounded(wanted)
        )
    }
}

/// The masters' faults, as a suffix for the message about a lost lock.
pub(super) fn loss_suffix(report: &RoundReport) -> String {
    match &report.extensions {
        Some(replies) => format!("; no quorum extended it: {}", replies.extension_faults()),
        None => report.faults_suffix(),
    }
}

pub(super) fn describe_not_held(report: &RoundReport) -> String {
    let faults = loss_suffix(report);
    let (cause, remedy) = match report.lease_end {
        None | Some(LeaseEnd::Gone) => ("the lock was unlocked, deleted or evicted", ""),
        Some(LeaseEnd::Expired) if report.extensions.is_some() => ("the lease ran out", &*faults),
        Some(LeaseEnd::Expired) => (
            "the lease ran out",
            "; remove the request's `ttl` or add `auto_extend`, or else check whether this process was paused",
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

pub(super) fn describe_unconfirmed(report: &RoundReport) -> String {
    let cause = match report.first_fault() {
        Some(_) => format!("{}; it is repeated in the background", report.faults()),
        None => "it was delayed or repeated, and found no key, which may have expired or been \
                 released already"
            .to_owned(),
    };
    format!("the release is not confirmed: {cause}")
}

pub(super) fn describe_holder(holder: Option<&str>, report: &RoundReport) -> String {
    if report.met_foreign_value {
        return "held by another library, or its key has other data".to_owned();
    }
    if report.is_free_for_others() && holder.is_none() && report.key_expires_in.is_none() {
        return "free, but an earlier request is ahead in its queue".to_owned();
    }
    let holder = holder.unwrap_or("someone else").escape_debug();
    let copy = match report.met_copy {
        true => {
            "; its key was evicted or deleted, but the ledger has a copy, so only `unlock` frees it early"
        }
        false => "",
    };
    match report.key_expires_in {
        Some(seconds) => format!(
            "held by {holder}, and its key expires in {} unless it is extended{copy}",
            Rounded(Duration::from_secs(seconds.get().into()))
        ),
        None => format!("held by {holder}{copy}"),
    }
}

/// What the key of a `NotALock` error is. Another name would end the exclusion if the key is
/// another library's lock, so that remedy comes last, with its condition.
pub(super) fn describe_other_data(report: &RoundReport) -> String {
    let (cause, remedy) = if report.met_key_without_expiry {
        (
            "has no expiry",
            ", as redis-py's by default, keep the name, and give that lock a timeout",
        )
    } else {
        (
            "holds another kind of value",
            ", the two libraries can't share it, so stop that one's clients first",
        )
    };
    format!(
        "{cause}, so it is not a lock to wait for, and was left as it is; if it is another library's \
         lock{remedy}; only if it is your application's data, give the lock another name"
    )
}

pub(crate) fn describe_no_quorum(report: &RoundReport, needed: usize) -> String {
    let rest = report.min_time_until_quorum(needed);
    if !rest.is_zero() && !report.is_clock_paused {
        return describe_quarantine(report, Rounded(rest));
    }
    let faults = report.faults();
    let note = long_quarantine_suffix(report);
    match report.masters().len() {
        0 | 1 => faults,
        masters => format!("{faults}; {needed} of {masters} masters are needed{note}"),
    }
}

/// The message for quarantines that alone rule out a quorum.
fn describe_quarantine(report: &RoundReport, rest: Rounded) -> String {
    let (masters, are, they) = match report.masters().len() {
        1 => ("the server", "is", "it"),
        _ => ("the masters", "are", "they"),
    };
    let fault = Fault::Quarantined { remaining: rest.0 };
    let state = format!("{fault} after a start, failover or loss of data");
    match report.quarantine_note.as_deref() {
        Some(QuarantineNote::WriteRefusal(master, refusal)) => format!(
            "{refusal} [{master}]; {masters} {are} also in quarantine after a start, failover or loss of data"
        ),
        Some(QuarantineNote::LongTtl(setting)) => {
            format!(
                "{} keeps {masters} {state}; {}",
                describe_setting(*setting),
                remedy(*setting)
            )
        }
        Some(QuarantineNote::DataLoss(master, cause, _)) => format!(
            "{masters} {are} {fault}, because {master} may have forgotten locks: {cause}{}",
            long_quarantine_suffix(report)
        ),
        Some(QuarantineNote::PauseNotLimited) => format!(
            "{masters} {are} {state}, because the ACL forbids the keys that `max_pause` needs; \
             allow the key prefix followed by {{*}}:since"
        ),
        Some(QuarantineNote::Unidentified) => format!(
            "{masters} {are} {fault}, as after each new connection, because {they} can't be \
             identified; allow +info, undo a renaming of INFO, or use a server with a run_id"
        ),
        None => format!(
            "{masters} {are} {state}, because {they} may have forgotten locks; \
             try again then, or use a longer wait"
        ),
    }
}

/// A suffix for a list of faults. It is empty unless a setting has lengthened a quarantine.
pub(super) fn long_quarantine_suffix(report: &RoundReport) -> String {
    report.long_ttl().map_or_else(String::new, |setting| {
        format!(
            "; {} makes the quarantine that long; {}",
            describe_setting(setting),
            remedy(setting)
        )
    })
}

fn describe_setting(setting: LongTtl) -> String {
    match setting {
        LongTtl::Asked(ttl) => format!("a TTL of {}", Rounded(ttl)),
        LongTtl::Configured(ttl) => format!("the configured `ttl` of {}", Rounded(ttl)),
        LongTtl::Max(ttl) => format!("the configured `max_ttl` of {}", Rounded(ttl)),
    }
}

/// The advice for a long quarantine. It names all clients, because a shorter quarantine is safe
/// only once no client uses a long TTL.
fn remedy(setting: LongTtl) -> &'static str {
    match setting {
        LongTtl::Asked(_) | LongTtl::Configured(_) => {
            "for long work, let all clients use the default TTL, because a held lock is extended; \
             a port that keeps its TTL needs a short `max_pause` instead, which risks a second holder"
        }
        LongTtl::Max(_) => {
            "remove it once all clients use the default TTL, because a held lock is extended"
        }
    }
}
