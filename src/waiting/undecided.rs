//! A request that does not wait, such as `try_once`, must still get a lock that is free (P2). So
//! such a request repeats an *undecided* attempt, which has not shown whether the lock is free: a
//! connection broke or was still being opened, or the votes were split and nobody has won.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::Contender;
use super::leftovers::Doubt;
use super::progress::WaitProgress;
use crate::coordinator::Masters;
use crate::core::{Backoff, Vote, fnv1a};
use crate::error::LockError;
use crate::error::report::RoundReport;
use crate::lease::target::Target;
use crate::master::Fault;
use crate::master::read::Query;
use crate::round::read::{Copies, Reading, Verdict, View};
use crate::runtime::random;
use crate::settings::timing::{LONGEST_TIE, SHORT_TIMEOUT, TIE_PAUSE};

/// Limits and spaces the retries of a request that does not wait for a holder. Such a request
/// repeats only *undecided* attempts, which have not shown whether the lock is free.
#[derive(Default)]
pub(crate) struct UndecidedRetries {
    /// When the first undecided attempt failed. The time limit for retries counts from then.
    first_refused_at: Option<Instant>,
    /// How many retries there have been. The backoff grows with this number.
    attempts: u32,
}

impl UndecidedRetries {
    /// Whether the request does not wait for a holder, and the attempt that ended with `refused`
    /// may have failed although the lock is free. This is a quick check that sends nothing.
    pub(crate) fn may_be_undecided(refused: &LockError, progress: &WaitProgress) -> bool {
        progress.limits.is_immediate()
            && match refused {
                // Retry only if some masters granted the lock, but fewer than a quorum. A request
                // without any grant can leave a split vote to its rivals: they retry, and one of
                // them gets the lock. A connection that broke may have lost a grant.
                LockError::Taken { report, needed, .. } => {
                    let grants = report.count(Vote::Yes);
                    let has_broken =
                        report.has_fault(|fault| matches!(fault, Fault::Broken { .. }));
                    grants < *needed && (grants > 0 || has_broken)
                }
                _ => refused.is_due_to(|fault| {
                    matches!(fault, Fault::Broken { .. } | Fault::TimedOut { .. })
                }),
            }
    }

    /// Returns whether to try again, and if so sleeps for a random time first.
    ///
    /// Retries normally end one timeout (the round timeout, at most the TTL) after the first
    /// refusal. There is one exception: an attempt that began within that timeout of the request's
    /// start may be repeated later. Such an early attempt may have failed only because its
    /// connections were already dead.
    pub(crate) async fn back_off_if_undecided(
        &mut self,
        contender: &impl Contender,
        refused: &LockError,
        progress: &WaitProgress,
    ) -> bool {
        let first_refused_at = *self.first_refused_at.get_or_insert_with(Instant::now);
        let Target { masters, terms, .. } = contender.target();
        let ttl = terms.ttl().as_duration();
        let limit = progress.round_timeout(masters, ttl).min(ttl);
        let (LockError::Taken {
            report, elapsed, ..
        }
        | LockError::NoQuorum {
            report, elapsed, ..
        }) = refused
        else {
            return false;
        };
        let mut left = limit.saturating_sub(first_refused_at.elapsed());
        if progress.elapsed().saturating_sub(*elapsed) < limit {
            left = left.max(limit / 4);
        }
        if !Self::may_be_undecided(refused, progress) {
            return false;
        } else if left.is_zero() {
            progress.record_doubt(Doubt::Tied);
            return false;
        }
        let (is_undecided, took) = if let LockError::NoQuorum { needed, .. } = refused {
            let began = Instant::now() - *elapsed;
            let may_succeed = may_reach_quorum_now(masters, report, *needed, began);
            (may_succeed.await, Duration::ZERO)
        } else {
            let may_succeed = may_succeed_after_split(contender, report, *elapsed, left, progress);
            let may_succeed = timeout(left, may_succeed).await;
            if may_succeed.is_err() {
                progress.record_doubt(Doubt::Tied);
            }
            (may_succeed == Ok(true), *elapsed)
        };
        if is_undecided {
            // Draw the delay from a range of at least twice the time that a split vote took. Rivals
            // that retry within one round trip of each other would split the votes again. The range
            // never exceeds a quarter of the time limit for retries.
            let bound = Backoff::default()
                .bound(self.attempts)
                .max(2 * took)
                .min(limit / 4);
            self.attempts += 1;
            if let Ok(backoff) = Backoff::new(bound, bound) {
                sleep(backoff.delay(0, random::number())).await;
            }
        }
        is_undecided
    }
}

/// Returns whether a quorum may vote in another attempt. `report` is from the last attempt, which
/// started at `began`. A master that failed in that attempt is expected to vote now in these cases:
///
/// - Its connection had broken, or was being opened for the first time.
/// - It timed out early in the attempt, and answers again now. That can happen after a split vote,
///   when the attempt goes on to ask the other masters again (`attempt/tie.rs`).
///
/// If the quorum needs masters that are still connecting for the first time, waits for those
/// connections. The connect timeout limits each step of connecting.
async fn may_reach_quorum_now(
    masters: &Masters,
    report: &RoundReport,
    needed: usize,
    began: Instant,
) -> bool {
    let latencies = report.masters().iter().map(|master| master.latency);
    let last_round_ended = latencies.max().flatten();
    let voters = |counts_connecting: bool| {
        let may_vote = |master: usize| match report.masters()[master].fault {
            Some(Fault::TimedOut { after })
                if Some(after) < last_round_ended && masters.all[master].can_vote() =>
            {
                true
            }
            Some(Fault::TimedOut { .. }) => match masters.all[master].first_connected() {
                Some(at) => at > began,
                None => counts_connecting && masters.all[master].is_connecting(),
            },
            Some(Fault::Broken { .. }) | None => true,
            Some(_) => false,
        };
        masters.select(may_vote).len()
    };
    while voters(false) < needed && voters(true) >= needed {
        sleep(SHORT_TIMEOUT / 5).await;
    }
    voters(false) >= needed
}

/// Returns whether another attempt may succeed after a split vote. Reads the key repeatedly to find
/// out, because the rivals that split the votes soon release their keys. `took` is how long the
/// failed attempt took, and `limit` is the time left for retries.
///
/// Returns `true` once the rivals' tokens are gone, or the key is free on a quorum. Returns `false`
/// if somebody holds the lock, or if a token stays for longer than a rival needs to release it.
/// Such a token is a leftover, or belongs to a holder whose other masters are unreachable. That
/// holder will set its key again on the masters that lack it, and more attempts would only get in
/// its way.
async fn may_succeed_after_split(
    contender: &impl Contender,
    report: &RoundReport,
    took: Duration,
    limit: Duration,
    progress: &WaitProgress,
) -> bool {
    let target = contender.target();
    let began = Instant::now();
    let masters = &target.masters;
    let keys = contender.access().keys(&target.key);
    let query = Query {
        keys: &keys,
        all_members: true,
        voting_on: Some(target.terms.ttl()),
        timeout: limit,
    };
    let mut seen_in_every_read: Option<BTreeSet<u64>> = None;
    loop {
        // Such a master is not read, even if it answers again during the read.
        let skips_a_master = has_briefly_silent_master(masters, limit);
        let reachable = masters.reachable();
        let mut reading = Reading::new(masters, reachable, query);
        // Limit this read to a usual reply time, so that a silent master leaves time for another
        // read and attempt.
        let reply_timeouts = masters.all.iter().map(|master| master.reply_timeout());
        let usual_reply_time = reply_timeouts.fold(took.max(SHORT_TIMEOUT), Duration::max);
        reading.limit_short_timeout(usual_reply_time.min(limit / 4));
        reading.decide(Reading::is_decided).await;
        let Some(mut rivals) = rival_tokens(&reading, report.token_hash) else {
            return false;
        };
        rivals.retain(|token| {
            seen_in_every_read
                .as_ref()
                .is_none_or(|seen_in_every_read| seen_in_every_read.contains(token))
        });
        let is_free = reading.views().any(|view| view.verdict() == Verdict::Free);
        if rivals.is_empty() || is_free {
            return true;
        } else if began.elapsed() >= LONGEST_TIE + 2 * took
            && !skips_a_master
            && !has_briefly_silent_master(masters, limit)
        {
            progress.record_doubt(Doubt::Unchecked);
            return false;
        }
        seen_in_every_read = Some(rivals);
        sleep(began.elapsed().clamp(TIE_PAUSE, LONGEST_TIE / 4)).await;
    }
}

/// Whether a master has been silent for less than `limit`. Such a master may just be slow, and its
/// vote may still complete a quorum.
fn has_briefly_silent_master(masters: &Masters, limit: Duration) -> bool {
    let mut outages = masters.all.iter().filter_map(|master| master.outage());
    outages.any(|outage| matches!(outage, Fault::Silent { since } if since < limit))
}

/// The hashes of the tokens that are on some masters, but on too few to hold the lock. `None` if
/// every key has a holder. The request's `own` token is ignored, because the read may overtake the
/// release of that token.
fn rival_tokens(reading: &Reading<'_>, own: u64) -> Option<BTreeSet<u64>> {
    let hash = |copies: &Copies<'_>| fnv1a(copies.token.as_bytes());
    let is_held = |view: &View<'_>| {
        view.verdict() == Verdict::Data || view.holders().any(|holder| hash(holder) != own)
    };
    let open: Vec<View<'_>> = reading.views().filter(|view| !is_held(view)).collect();
    let tokens = open.iter().flat_map(|view| &view.tokens).map(hash);
    (!open.is_empty()).then(|| tokens.filter(|token| *token != own).collect())
}
