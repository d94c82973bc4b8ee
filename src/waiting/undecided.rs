//! A request that does not wait must still get a lock that is free (P2). So it repeats an attempt that decided nothing: its
//! connection broke or was only just being made, or the votes were split and nobody has won.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::Contender;
use super::limits::WaitLimits;
use crate::coordinator::Masters;
use crate::core::{Backoff, Vote, fnv1a};
use crate::error::LockError;
use crate::lease::target::Target;
use crate::master::Fault;
use crate::master::read::Query;
use crate::report::RoundReport;
use crate::round::read::{Copies, Reading, Verdict, View};
use crate::runtime::random;
use crate::timing::{LONGEST_TIE, SHORT_TIMEOUT, TIE_PAUSE};

/// The undecided attempts of one request.
#[derive(Default)]
pub(crate) struct Undecided {
    since: Option<Instant>,
    attempts: u32,
}

impl Undecided {
    /// Whether the request does not wait, and this attempt may have decided nothing.
    pub(crate) fn applies(refused: &LockError, limits: &WaitLimits) -> bool {
        limits.is_immediate()
            && match refused {
                // In a split vote, some rival has a grant too and retries. So a request without any grant need not retry.
                LockError::Taken { report, needed, .. } => {
                    (1..*needed).contains(&report.count(Vote::Yes))
                }
                _ => refused.is_due_to(|fault| {
                    matches!(fault, Fault::Broken { .. } | Fault::TimedOut { .. })
                }),
            }
    }

    /// Returns whether to try again, and if so sleeps for a random time first. Retries end one master timeout after the first refusal.
    pub(crate) async fn should_retry(
        &mut self,
        contender: &impl Contender,
        refused: &LockError,
        limits: &WaitLimits,
    ) -> bool {
        let since = *self.since.get_or_insert_with(Instant::now);
        let Target { masters, terms, .. } = contender.target();
        let ttl = terms.ttl().as_duration();
        let limit = masters.verdict_timeout(ttl).min(ttl);
        let left = || limit.saturating_sub(since.elapsed());
        let (is_undecided, took) = match refused {
            _ if !Self::applies(refused, limits) || left().is_zero() => return false,
            LockError::Taken {
                report, elapsed, ..
            } => {
                let may_succeed = may_succeed(contender, report, *elapsed, left());
                (timeout(left(), may_succeed).await == Ok(true), *elapsed)
            }
            LockError::NoQuorum {
                report,
                needed,
                elapsed,
                ..
            } => {
                let began = Instant::now() - *elapsed;
                (
                    may_vote_now(masters, report, *needed, began).await,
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

/// Returns whether a quorum missed the attempt only because its connections broke, or were being opened for the first time.
/// Waits for those first connections; each of their steps is limited by the connect timeout.
/// A master that missed a split vote counts too if it answers now, since the tie-break left it out.
async fn may_vote_now(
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

/// Returns whether another attempt may succeed after a split vote. The rivals in a tie soon release their keys. A token that stays
/// is a leftover, or belongs to a holder whose other masters are unreachable. More attempts would only obstruct that holder's repair.
async fn may_succeed(
    contender: &impl Contender,
    report: &RoundReport,
    took: Duration,
    limit: Duration,
) -> bool {
    let (target, began) = (contender.target(), Instant::now());
    let (masters, keys) = (&target.masters, contender.access().keys(&target.key));
    let query = Query {
        keys: &keys,
        all_members: true,
        voting_on: Some(target.terms.ttl()),
        timeout: limit,
    };
    let mut persistent: Option<BTreeSet<u64>> = None;
    loop {
        let reachable = masters.select(|master| masters.all[master].outage().is_none());
        let mut reading = Reading::new(masters, reachable, query);
        // A silent master must not use up the time for the next read and attempt.
        let usual = masters.all.iter().map(|master| master.reply_timeout());
        let usual = usual.fold(took.max(SHORT_TIMEOUT), Duration::max);
        reading.limit_short_timeout(usual.min(limit / 4));
        reading.decide(Reading::is_decided).await;
        let Some(mut rivals) = rivals(&reading, report.attempt) else {
            return false;
        };
        rivals.retain(|token| {
            persistent
                .as_ref()
                .is_none_or(|persistent| persistent.contains(token))
        });
        let is_free = reading.views().any(|view| view.verdict() == Verdict::Free);
        if rivals.is_empty() || is_free {
            return true;
        } else if began.elapsed() >= LONGEST_TIE + 2 * took && !may_be_slow(masters, limit) {
            return false;
        }
        persistent = Some(rivals);
        sleep(began.elapsed().clamp(TIE_PAUSE, LONGEST_TIE / 4)).await;
    }
}

/// Whether a master has been silent for less than `limit`. It may only have become slower, and then completes a quorum.
fn may_be_slow(masters: &Masters, limit: Duration) -> bool {
    let mut outages = masters.all.iter().filter_map(|master| master.outage());
    outages.any(|outage| matches!(outage, Fault::Silent { since } if since < limit))
}

/// The hashes of the tokens on keys that nobody holds; `None` if all keys are held. The request's `own` token is ignored, because
/// the read may overtake its release.
fn rivals(reading: &Reading<'_>, own: u64) -> Option<BTreeSet<u64>> {
    let hash = |copies: &Copies<'_>| fnv1a(copies.token.as_bytes());
    let is_held = |view: &View<'_>| {
        view.verdict() == Verdict::Data || view.holders().any(|holder| hash(holder) != own)
    };
    let open: Vec<View<'_>> = reading.views().filter(|view| !is_held(view)).collect();
    let tokens = open.iter().flat_map(|view| &view.tokens).map(hash);
    (!open.is_empty()).then(|| tokens.filter(|token| *token != own).collect())
}
