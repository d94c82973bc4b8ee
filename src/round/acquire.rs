//! One attempt to acquire a lock: the Redlock algorithm.

use std::mem;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::core::{AcquireRound, FenceRound, Lease, Refusal, Terms, Ttl};
use crate::error::LockError;
use crate::report::RoundReport;
use crate::round::claim::Claim;
use crate::round::replies::Replies;
use crate::round::{AnyQuorum, run};
use crate::timing::TIE_PAUSE;

/// Waits until a quorum of masters has decided about a claim that was sent. On an error the caller drops the claim, which
/// releases it on all masters (S6, S8). Slow masters get no more than the short timeout beyond `wait`.
pub(crate) async fn decide(
    claim: &mut Claim,
    resource: &[u8],
    terms: &Terms,
    wait: Duration,
) -> Result<Lease, LockError> {
    let mut decided = run_with_tie_break(claim, terms, wait).await;
    if decided.is_ok() && claim.token().is_shared() {
        // Boxed, to keep the future of the common path small.
        decided = Box::pin(let_others_go_first(claim, terms, wait)).await;
    }
    let decided = match (decided, claim.counter_life()) {
        // Boxed, to keep the future of the common path small.
        (Ok(_), Some(life)) => Box::pin(fence(claim, life, terms, wait)).await,
        (Ok(lease), None) => Ok(lease),
        (Err(refusal), _) => Err((refusal, claim.takes().report())),
    };
    decided.map_err(|(refusal, report)| claim.refused(refusal, report, resource, *terms))
}

async fn run_with_tie_break(
    claim: &mut Claim,
    terms: &Terms,
    wait: Duration,
) -> Result<Lease, Refusal> {
    let mut decided = run_round(claim, terms, wait).await;
    let (mut tied_since, mut is_asked_again) = (None, false);
    while decided == Err(Refusal::Taken)
        && is_first_of_a_tie(claim, terms, wait, &mut tied_since).await
    {
        // The other contenders release their grants as soon as they see that they have no quorum.
        if mem::replace(&mut is_asked_again, true) {
            // The longer the tie lasts, the likelier it is that the other key belongs to a holder.
            let tied_for = tied_since.map_or(Duration::ZERO, |since| since.elapsed());
            sleep(TIE_PAUSE.max(tied_for / 3)).await;
        }
        claim.ask_again();
        decided = run_round(claim, terms, wait).await;
    }
    decided
}

/// Counts the latest reply of each master. The lease starts with the first command (S2).
async fn run_round(claim: &mut Claim, terms: &Terms, wait: Duration) -> Result<Lease, Refusal> {
    let key = claim.key.clone();
    let takes = claim.takes();
    let mut round = AcquireRound::new(takes.masters().settings.quorum, *terms, takes.started());
    let limit = round_timeout(takes, terms, wait);
    let verdict = run(&mut round, takes, limit, &mut AnyQuorum).await;
    takes.log_verdict("acquire", &key, verdict);
    verdict.outcome()
}

/// Returns whether this attempt wins the tie-break: the key's [queue master](crate::coordinator::Masters::queue_master) has granted
/// it. If several clients ask at once and none gets a quorum, the winner keeps its grants and retries on the other masters, so that
/// one client gets the lock.
async fn is_first_of_a_tie(
    claim: &mut Claim,
    terms: &Terms,
    wait: Duration,
    tied_since: &mut Option<Instant>,
) -> bool {
    let (masters, key) = (claim.masters().clone(), claim.key.clone());
    let takes = claim.takes();
    if takes.may_have_agreed().is_empty() {
        return false;
    }
    // A master that is still connecting may turn out to be the queue master.
    let is_unknown = |master: usize| masters.all[master].is_connecting();
    let short = takes
        .short_timeout()
        .min(terms.window())
        .saturating_sub(takes.elapsed());
    takes.await_replies(short, is_unknown).await;
    let Some(first) = masters.queue_master(&key, takes.may_answer()) else {
        return false;
    };
    // The other contenders release within this time. If not, one of them has a quorum without the queue master.
    let tie = 2 * masters.all[first].reply_timeout();
    let tie = tie.saturating_sub(tied_since.get_or_insert_with(Instant::now).elapsed());
    let left = terms.window().saturating_sub(takes.elapsed()).min(tie);
    let limit = left.min(hint_limit(takes, terms, wait));
    !left.is_zero()
        && takes.await_replies(limit, |master| master == first).await
        && takes.agreed().contains(first)
}

/// Refuses a read lock that was just won if others wait for the lock. Otherwise overlapping readers could starve a writer. Only the
/// queue master's reply counts, because that is where waiters queue. If any master counted, processes queued on different masters
/// would yield to each other, and none would get the lock.
async fn let_others_go_first(
    claim: &mut Claim,
    terms: &Terms,
    wait: Duration,
) -> Result<Lease, Refusal> {
    let (masters, key) = (claim.masters().clone(), claim.key.clone());
    let takes = claim.takes();
    if let Some(first) = masters.queue_master(&key, takes.may_answer()) {
        let limit = masters.all[first]
            .reply_timeout()
            .min(hint_limit(takes, terms, wait));
        takes.await_replies(limit, |master| master == first).await;
        if takes.others_wait_at(first) {
            takes.log_verdict("acquire", &key, "given up, as others wait for the lock");
            return Err(Refusal::Taken);
        }
    }
    let lease = terms.lease_if_valid(takes.started(), takes.now());
    lease.ok_or(Refusal::TooLate)
}

/// How long to wait for the masters from now on: never longer than the validity allows.
fn round_timeout(takes: &Replies, terms: &Terms, wait: Duration) -> Duration {
    let elapsed = takes.elapsed();
    let needed = takes
        .masters()
        .settings
        .verdict_timeout(terms.ttl().as_duration());
    let limit = needed
        .min(wait.saturating_sub(elapsed))
        .max(takes.short_timeout());
    limit.min(terms.window().saturating_sub(elapsed))
}

/// How long to wait for the queue master after a verdict. Its reply is only a hint, so the wait ends with the round's timeout, and
/// after half of the validity at the latest.
fn hint_limit(takes: &Replies, terms: &Terms, wait: Duration) -> Duration {
    let round = takes.masters().verdict_timeout(terms.ttl().as_duration());
    let round = round.min(wait).max(takes.short_timeout());
    round
        .min(terms.window() / 2)
        .saturating_sub(takes.elapsed())
}

/// Makes sure that a quorum has stored the fencing token (S16). Sends nothing if a quorum's counters already have it.
async fn fence(
    claim: &mut Claim,
    life: Ttl,
    terms: &Terms,
    wait: Duration,
) -> Result<Lease, (Refusal, RoundReport)> {
    let masters = claim.masters().clone();
    let (quorum, now) = (masters.settings.quorum, masters.clock.now());
    let (started, counts) = (claim.takes().started(), claim.takes().counts());
    let Some(mut round) = FenceRound::new(quorum, *terms, started, &counts, now) else {
        return Err((Refusal::NoQuorum, claim.takes().report()));
    };
    claim.fence = Some(round.token());
    if round.is_decided() {
        let decided = round.verdict().outcome();
        return decided.map_err(|refusal| (refusal, claim.takes().report()));
    }
    let mut raises = claim.raise(round.token(), life);
    let limit = round_timeout(claim.takes(), terms, wait);
    let verdict = run(&mut round, &mut raises, limit, &mut Replies::vote).await;
    raises.log_verdict("store the fencing token", &claim.key, verdict);
    if verdict.outcome() == Err(Refusal::Taken) {
        // The masters that already had the token were counted without their replies. The report
        // must show them, or the request takes a split vote for another holder (P2).
        let counted = round.tally().yes();
        let left = limit.saturating_sub(raises.elapsed());
        raises
            .await_replies(left, |master| counted.contains(master))
            .await;
    }
    verdict
        .outcome()
        .map_err(|refusal| (refusal, raises.report()))
}
