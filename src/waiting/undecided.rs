//! A request that does not wait must still get a lock that is free (P2). So it repeats an attempt
//! that decided nothing: its connection broke or was only just being made, or the votes were split
//! and nobody has won.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::Contender;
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

/// The undecided attempts of one request.
#[derive(Default)]
pub(crate) struct UndecidedRetries {
    first_refused_at: Option<Instant>,
    attempts: u32,
}

impl UndecidedRetries {
    /// Whether the request does not wait, and this attempt may have decided nothing.
    pub(crate) fn may_be_undecided(refused: &LockError, progress: &WaitProgress) -> bool {
        progress.limits.is_immediate()
            && match refused {
                // Only a request with some grants retries. If the votes were split, the rivals that
                // have the grants retry, and one of them gets the lock.
                LockError::Taken { report, needed, .. } => {
                    (1..*needed).contains(&report.count(Vote::Yes))
                }
                _ => refused.is_due_to(|fault| {
                    matches!(fault, Fault::Broken { .. } | Fault::TimedOut { .. })
                }),
            }
    }

    /// Returns whether to try again, and if so sleeps for a random time first. Retries end one
    /// master timeout after the first refusal.
    ///
    /// An attempt that began in the request's first timeout may always be repeated. Connections that
    /// died before the request are replaced in that time, and the attempt after that may wait out a
    /// whole timeout for a hung master.
    pub(crate) async fn back_off_if_undecided(
        &mut self,
        contender: &impl Contender,
        refused: &LockError,
        progress: &WaitProgress,
    ) -> bool {
        let first_refused_at = *self.first_refused_at.get_or_insert_with(Instant::now);
        let Target { masters, terms, .. } = contender.target();
        let ttl = terms.ttl().as_duration();
        let limit = masters.long_timeout(ttl).min(ttl);
        let least = match refused {
            LockError::Taken { elapsed, .. } | LockError::NoQuorum { elapsed, .. }
                if progress.elapsed().saturating_sub(*elapsed) < limit =>
            {
                limit / 4
            }
            _ => Duration::ZERO,
        };
        let left = limit.saturating_sub(first_refused_at.elapsed()).max(least);
        let (is_undecided, took) = match refused {
            _ if !Self::may_be_undecided(refused, progress) || left.is_zero() => return false,
            LockError::Taken {
                report, elapsed, ..
            } => {
                let may_succeed_after_split =
                    may_succeed_after_split(contender, report, *elapsed, left);
                (
                    timeout(left, may_succeed_after_split).await == Ok(true),
                    *elapsed,
                )
            }
            LockError::NoQuorum {
                report,
                needed,
                elapsed,
                ..
            } => {
                let began = Instant::now() - *elapsed;
                (
                    may_reach_quorum_now(masters, report, *needed, began).await,
                    Duration::ZERO,
                )
            }
            _ => return false,
        };
        if is_undecided {
            // Rivals that start within one round trip of each other split the votes again.
            let bound = Backoff::default()
                .bound(self.attempts)
                .max(2 * took)
                .min(limit / 4);
            self.attempts += 1;
            sleep(bound / 1024 * (random::number() % 1024) as u32).await;
        }
        is_undecided
    }
}

/// Returns whether a quorum may vote in another attempt. A master that missed the last attempt
/// counts if its connection broke, or was being opened for the first time. It also counts if it
/// timed out before a tie-break, which then left it out, and can vote now.
///
/// Waits for first connections that the quorum needs. The connect timeout limits each of their
/// steps.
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

/// Returns whether another attempt may succeed after a split vote. The rivals in a tie soon release
/// their keys. A token that stays is a leftover, or belongs to a holder whose other masters are
/// unreachable. More attempts would only obstruct that holder's repair.
async fn may_succeed_after_split(
    contender: &impl Contender,
    report: &RoundReport,
    took: Duration,
    limit: Duration,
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
        let reachable = masters.select(|master| masters.all[master].outage().is_none());
        let mut reading = Reading::new(masters, reachable, query);
        // A silent master must not use up the time for the next read and attempt.
        let usual = masters.all.iter().map(|master| master.reply_timeout());
        let usual = usual.fold(took.max(SHORT_TIMEOUT), Duration::max);
        reading.limit_short_timeout(usual.min(limit / 4));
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
            && !has_briefly_silent_master(masters, limit)
        {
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

/// The hashes of the tokens that are on some masters but hold no lock; `None` if all keys are held.
/// The request's `own` token is ignored, because the read may overtake its release.
fn rival_tokens(reading: &Reading<'_>, own: u64) -> Option<BTreeSet<u64>> {
    let hash = |copies: &Copies<'_>| fnv1a(copies.token.as_bytes());
    let is_held = |view: &View<'_>| {
        view.verdict() == Verdict::Data || view.holders().any(|holder| hash(holder) != own)
    };
    let open: Vec<View<'_>> = reading.views().filter(|view| !is_held(view)).collect();
    let tokens = open.iter().flat_map(|view| &view.tokens).map(hash);
    (!open.is_empty()).then(|| tokens.filter(|token| *token != own).collect())
}
