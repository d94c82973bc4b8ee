//! Keeps a [`fail_if_busy`](crate::Request::fail_if_busy) request from taking its own key for a
//! holder.
//!
//! A master may execute a `SET` whose reply never arrives. Usually the release gets there before the
//! next attempt (S7), but not if the release was lost or rejected and awaits its retry. If every
//! requester then gave up, nobody would do the work. So after a fault, the request believes a
//! refusal only if a read shows another holder.

use std::collections::VecDeque;
use std::slice;

use tokio::time::timeout;

use super::progress::WaitProgress;
use crate::core::{Vote, fnv1a};
use crate::error::LockError;
use crate::master::Fault;
use crate::master::read::Query;
use crate::round::claim::Claim;
use crate::round::read::{Copies, Reading, Verdict};

/// How many of its latest tokens a request remembers: those of a quarter of an hour of retries.
const REMEMBERED_TOKENS: usize = 16_384;

/// The tokens that one request has sent.
#[derive(Default)]
pub(super) struct SentTokens {
    hashes: VecDeque<u64>,
    /// A master has failed to answer an attempt, so it may have one of these tokens.
    may_be_left: bool,
}

impl SentTokens {
    pub(super) fn push(&mut self, token: &str) {
        if self.hashes.len() == REMEMBERED_TOKENS {
            self.hashes.pop_front();
        }
        self.hashes.push_back(fnv1a(token.as_bytes()));
    }

    fn contains(&self, token: &str) -> bool {
        self.hashes.contains(&fnv1a(token.as_bytes()))
    }
}

/// Turns `Taken` into `NoQuorum` if the attempt of `claim` may have been refused by the keys of
/// failed attempts.
pub(super) async fn rule_out(
    claim: &Claim,
    refused: LockError,
    progress: &WaitProgress,
) -> LockError {
    let is_unanswered =
        |fault: &Fault| matches!(fault, Fault::Broken { .. } | Fault::TimedOut { .. });
    let has_failed_before = progress.attempts() > 0;
    let is_in_doubt = progress.with_sent_tokens(|sent| {
        let is_in_doubt = has_failed_before || sent.may_be_left;
        let report = refused.report();
        sent.may_be_left |= report.is_some_and(|report| report.has_fault(is_unanswered));
        is_in_doubt
    });
    match refused {
        LockError::Taken {
            resource,
            needed,
            elapsed,
            mut report,
            ..
        } if is_in_doubt && !has_another_holder(claim, progress).await => {
            for master in 0..report.masters().len() {
                if report.masters()[master].vote == Some(Vote::No) {
                    report.set_fault(master, Fault::Leftover);
                }
            }
            LockError::NoQuorum {
                resource,
                needed,
                elapsed,
                report,
            }
        }
        other => other,
    }
}

/// Reads the key, and returns whether another client may hold the lock.
///
/// The answer is no while any master has an earlier token of this request, even beside other tokens.
/// Those may be the leftovers of rivals, which are giving way to this request's token.
async fn has_another_holder(claim: &Claim, progress: &WaitProgress) -> bool {
    let masters = claim.masters();
    let query = Query {
        keys: slice::from_ref(&claim.key),
        all_members: true,
        voting_on: Some(claim.ttl()),
        timeout: progress.round_timeout(masters, claim.ttl().as_duration()),
    };
    let mut reading = Reading::new(masters, masters.every(), query);
    let _ = timeout(query.timeout, reading.decide(Reading::is_decided)).await;
    if !reading.has_quorum() {
        // Masters that forbid scripts can never be read, so their refusal has to stand.
        return reading.faults.iter().any(|(_, fault)| fault.is_permanent());
    }
    reading.views().any(|view| {
        let unanswered = masters.all.len() - view.answers;
        let is_earlier = |copies: &&Copies<'_>| copies.token != claim.token().as_str();
        let (own, others): (Vec<_>, Vec<_>) = view
            .tokens
            .iter()
            .filter(is_earlier)
            .partition(|copies| progress.with_sent_tokens(|sent| sent.contains(copies.token)));
        let may_be_held = others.iter().any(|copies| copies.has_quorum(unanswered));
        view.verdict() == Verdict::Data || own.is_empty() && may_be_held
    })
}
