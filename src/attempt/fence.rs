//! The second round of a fenced lock.
//!
//! Each master keeps a counter beside the lock, tagged with the server's generation. A master whose
//! `INFO` shows no generation grants no fenced lock.
//!
//! 1. `take_fenced.lua` acquires the lock and increments the counter. A counter that is missing or
//!    from another generation restarts at the server's clock in microseconds (below 2^53 until
//!    2255), or above its old value if that is higher.
//! 2. The fencing token is the highest count among the masters that granted the lock. Usually a
//!    quorum has exactly that count.
//! 3. Otherwise `raise.lua` raises the counters to the token, and must reach a quorum. A master
//!    refuses if its counter is already higher, or from another generation.
//!
//! Every later quorum shares a master with that one, and counts on from there. Extensions leave the
//! counter alone.

use std::time::Duration;

use super::timeouts::vote_timeout;
use crate::core::{FenceRound, Lease, Refusal, Terms, Ttl};
use crate::error::report::RoundReport;
use crate::round::claim::Claim;
use crate::round::replies::Replies;
use crate::round::run;

/// Makes sure that a quorum has stored the fencing token (S16). Sends nothing if the counters of a
/// quorum have that value already.
pub(super) async fn store_token(
    claim: &mut Claim,
    counter_life: Ttl,
    terms: &Terms,
    wait: Duration,
) -> Result<Lease, (Refusal, RoundReport)> {
    let masters = claim.masters().clone();
    let quorum = masters.settings.quorum;
    let now = masters.clock.now();
    let started = claim.takes().started();
    let counts = claim.takes().counts();
    let Some(mut round) = FenceRound::new(quorum, *terms, started, &counts, now) else {
        return Err((Refusal::NoQuorum, claim.takes().report()));
    };
    claim.fence = Some(round.token());
    if round.is_decided() {
        let decided = round.verdict().outcome();
        return decided.map_err(|refusal| (refusal, claim.takes().report()));
    }
    let mut raises = claim.raise(round.token(), counter_life);
    let limit = vote_timeout(claim.takes(), terms, wait);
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
