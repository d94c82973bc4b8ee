//! Waits for late replies to a failed attempt, to tell a busy lock from an outage, and an outage
//! from a missing permission.

use super::progress::WaitProgress;
use super::verdict::{Evidence, Verdict, judge, report_as_away};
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
    if let Verdict::Ask(_) = judge(&refused, Evidence::FirstVotes, progress.limits.patience) {
        refused = Box::pin(recount(claim, refused, progress)).await;
    }
    let may_have_key = |fault: &Fault| !fault.did_nothing();
    if refused
        .report()
        .is_some_and(|report| report.has_fault(may_have_key))
    {
        progress.record_fault();
    }
    progress.record_refused(claim);
    refused
}

/// Waits for more votes on the failed attempt `claim`, and updates the report in `refused`. The
/// wait normally ends at most one round timeout after the attempt was sent.
async fn recount(claim: &mut Claim, mut refused: LockError, progress: &WaitProgress) -> LockError {
    let limit = progress.round_timeout(claim.masters(), claim.ttl().as_duration());
    let (LockError::Taken { needed, report, .. } | LockError::NoQuorum { needed, report, .. }) =
        &mut refused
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
    let evidence = Evidence::LateVotes { timeout: limit };
    if judge(&refused, evidence, progress.limits.patience) == Verdict::Away
        && let LockError::Taken { elapsed, .. } = &mut refused
    {
        *elapsed = takes.elapsed();
        report_as_away(&mut refused, Vec::new());
    }
    refused
}
