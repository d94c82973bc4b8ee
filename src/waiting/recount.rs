//! Waits for late replies to a failed attempt, to tell a busy lock from an outage, and an outage
//! from a missing permission.

use super::leftovers::Doubt;
use super::progress::WaitProgress;
use crate::error::LockError;
use crate::master::Fault;
use crate::round::claim::Claim;
use crate::round::replies::Replies;

/// Returns the error for an attempt that has failed with `refused`. If late replies could change
/// the meaning of that error, waits for them first.
///
/// `claim` is the failed attempt: its key, its token, and the masters' replies so far.
pub(crate) async fn classify_refusal(
    claim: &mut Claim,
    mut refused: LockError,
    progress: &WaitProgress,
) -> LockError {
    if needs_late_replies(&refused) {
        refused = Box::pin(recount(claim, refused, progress)).await;
    }
    let may_have_key = |fault: &Fault| !fault.did_nothing();
    if refused
        .report()
        .is_some_and(|report| report.has_fault(may_have_key))
    {
        progress.record_doubt(Doubt::Unchecked);
    }
    refused
}

/// Whether masters that have not answered yet may change the meaning of this refusal.
///
/// A round ends as soon as no quorum can agree, without waiting for the other masters. So the error
/// may say `Taken` after a single no, although all other masters are broken. Or it may blame a
/// master that is down, although all the others lack a permission.
fn needs_late_replies(refused: &LockError) -> bool {
    match refused {
        LockError::Taken { report, needed, .. } => report.voters() < *needed,
        LockError::NoQuorum { report, .. } => {
            let masters = || report.masters().iter();
            masters().any(|master| master.fault.as_ref().is_some_and(Fault::is_permanent))
                && masters().any(|master| master.vote.is_none())
                && !refused.is_permanent()
        }
        _ => false,
    }
}

/// Waits for more votes on the failed attempt, and updates the report in `refused`. `claim` holds
/// that attempt's key and token, and collects the masters' replies. The wait normally ends at most
/// one round timeout after the attempt was sent.
///
/// Turns `Taken` into `NoQuorum` if too few masters have voted. A master that has been silent for
/// less than that timeout may just be slow, and so counts as a voter here. It does not for a
/// `fail_if_busy` request, which can ask again.
async fn recount(claim: &mut Claim, mut refused: LockError, progress: &WaitProgress) -> LockError {
    let limit = progress.round_timeout(claim.masters(), claim.ttl().as_duration());
    let is_taken = refused.is_busy();
    let (LockError::Taken {
        resource,
        needed,
        report,
        ..
    }
    | LockError::NoQuorum {
        resource,
        needed,
        report,
        ..
    }) = &mut refused
    else {
        return refused;
    };
    let needed = *needed;
    let token_hash = report.token_hash;
    let ttl = claim.ttl();
    // The masters' replies to the command that asked for the lock.
    let takes = claim.takes();
    if takes.agreed().len() >= needed {
        // A quorum granted the key, so these votes did not cause the refusal. It came from a later
        // step of the attempt, such as the extra step of a fenced lock or a read lock.
        return refused;
    }
    let has_quorum = |takes: &Replies| takes.agreed().union(takes.refused()).len() >= needed;
    // After a split vote, the attempt may have asked some masters again just now
    // (`attempt/tie.rs`), and those masters need time to reply.
    let until = limit.max(takes.last_asked_after() + takes.short_timeout());
    takes.await_reachable(until, None, has_quorum).await;
    // If some masters granted the lock, it may be free, with the votes split between rivals. So
    // keep waiting, even for a master that has long been silent. A free lock must go to one of its
    // requesters (P2), and a request without rivals would wait for that master too.
    while !takes.agreed().is_empty() && !has_quorum(takes) && takes.may_answer().len() >= needed {
        takes.next_or_time_out(until).await;
    }
    if !has_quorum(takes) {
        takes.time_out();
        // The round has skipped the silent masters, but the next attempt needs them.
        takes.masters().report_silent_as_needed();
    }
    *report = takes.explain_quarantine(takes.report(), ttl);
    report.token_hash = token_hash;
    let is_transient = |fault: &Fault| {
        !progress.limits.fails_if_busy && matches!(fault, Fault::Silent { since } if *since < limit)
    };
    if !is_taken || report.has_quorum_despite(needed, is_transient) {
        refused
    } else {
        LockError::NoQuorum {
            resource: resource.clone(),
            needed,
            elapsed: takes.elapsed(),
            report: report.clone(),
        }
    }
}
