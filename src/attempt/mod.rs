//! The Redlock algorithm: one attempt to acquire a lock. Start with [`run`].

mod fence;
mod tie;
mod timeouts;

use std::time::Duration;

pub(crate) use self::tie::TieBreak;
use self::timeouts::vote_timeout;
use crate::core::{AcquireRound, Lease, MasterSet, Refusal, Terms};
use crate::error::LockError;
use crate::format::token::Token;
use crate::lease::target::Target;
use crate::master::{Action, Command, Demands};
use crate::round::claim::Claim;
use crate::round::replies::Replies;
use crate::round::{self, AcceptSplitVote};
use crate::waiting::classify_refusal;
use crate::waiting::progress::WaitProgress;

/// Makes one attempt: steps 1 to 4 of Redlock. Step 5, the retry after a jittered backoff, is the
/// loop in [`retry_until_acquired`](crate::waiting::retry_until_acquired).
///
/// For a plain lock, `take` is [`Action::Take`]: `SET key token NX PX ttl`. `on_sent` is called
/// once that is queued for all masters. If the future is dropped, so is the claim, and step 4 runs.
/// A split vote ends without the slowest masters if one of the `expected` masters has refused.
pub(crate) async fn run(
    target: &Target<'_>,
    take: Action,
    expected: MasterSet,
    progress: &WaitProgress,
    on_sent: impl FnOnce(),
) -> Result<(Box<Claim>, Lease), LockError> {
    let terms = &target.terms;

    // 1. Read the clock, and send the command to all masters in parallel.
    let mut claim = send_to_all(target, take);
    on_sent();
    progress.record_sent(&claim);

    // 2. Count the grants, until a quorum is reached or is out of reach.
    let wait = progress.attempt_timeout();
    let mut tie_break = TieBreak::of(expected, progress);
    let votes = count_votes(&mut claim, terms, wait, &mut tie_break).await;
    let outcome = match (votes, claim.counter_life()) {
        (Ok(lease), None) => Ok(lease),
        // A fenced lock takes one more step. It is boxed, to keep the future of a plain lock small.
        (Ok(_), Some(life)) => Box::pin(fence::store_token(&mut claim, life, terms, wait)).await,
        (Err(refusal), _) => Err((refusal, claim.takes().report())),
    };

    match outcome {
        // 3. Subtract the elapsed time and the drift. The core has done so with its verdict: the
        //    lease ends at `started + ttl - drift`, and a quorum that came too late is a refusal.
        Ok(lease) => {
            debug_assert_eq!(lease, terms.lease(claim.takes().started()));
            Ok((claim, lease))
        }
        // 4. On failure, run the release script on all masters, also on those that refused or did
        //    not reply (S6, S8). `Drop for Claim` in `round/release.rs` sends it. A master that is
        //    down gets it when it returns, if it may have the key. The error is settled first, which
        //    may wait for late votes to tell a busy lock from an outage.
        Err((refusal, mut report)) => {
            report.is_cut_short = tie_break.is_cut_short;
            let error = claim.refused(refusal, report, &target.resource, *terms);
            let error = classify_refusal(&mut claim, error, progress).await;
            drop(claim);
            Err(error)
        }
    }
}

/// Queues `take` with a fresh token (S4) on the connection of every master. This function is not
/// async, so it waits for none of them. A master that is known to be silent or down is asked later,
/// and only if the verdict needs it. Dropping the claim releases the key.
pub(crate) fn send_to_all(target: &Target<'_>, take: Action) -> Box<Claim> {
    send_to_all_but(MasterSet::EMPTY, target, take)
}

/// Like [`send_to_all`], but leaves out the masters that have refused a job's run.
pub(crate) fn send_to_all_but(
    refusers: MasterSet,
    target: &Target<'_>,
    take: Action,
) -> Box<Claim> {
    let masters = &target.masters;
    let is_shared = matches!(take, Action::TakeShared(..));
    let label = masters.label(target.owner.as_deref());
    let mut token = Token::fresh(masters.name, label, is_shared);
    if target.is_leader {
        token = token.into_leader();
    }
    let margin_for = take.ttl().filter(|_| target.has_margin);
    let mut command = Command::with_failover_margin(margin_for, take, target.key.clone(), token);
    if target.demands != Demands::default() {
        command = command.demanding(target.demands);
    }
    // The lease counts from before the first command is sent (S2).
    let started = masters.clock.now();
    let mut replies = Replies::send_at(
        started,
        masters.every().without(refusers),
        masters,
        &command,
    );
    replies.leave_out(refusers);
    Claim::new(target.coordinator, &command, replies, target.has_margin)
}

/// Feeds each master's reply to the core, with the time at which it is counted, until
/// `Acquire::judge` in `core/round/acquire.rs` has a verdict.
pub(crate) async fn count_votes(
    claim: &mut Claim,
    terms: &Terms,
    wait: Duration,
    tie_break: &mut TieBreak,
) -> Result<Lease, Refusal> {
    let quorum = claim.masters().settings.quorum;
    let key = claim.key.clone();
    let mut round = AcquireRound::new(quorum, *terms, claim.takes().started());
    loop {
        let replies = claim.takes();
        let limit = vote_timeout(replies, terms, wait);
        let expected = tie_break.expected;
        let mut counter = AcceptSplitVote { expected };
        let verdict = round::run(&mut round, replies, limit, &mut counter).await;
        replies.log_verdict("acquire", &key, verdict);

        // If several clients have split the masters among them, one of them asks again. Its lease
        // still counts from its first command.
        if !round.may_be_tied() || !tie_break.is_winner(claim, terms, wait).await {
            return verdict.outcome();
        }
        tie_break.ask_again(claim, &mut round).await;
    }
}
