//! A request that does not wait, such as `try_once`, must still get a lock that is free (P2). So
//! such a request repeats an *undecided* attempt, which has not shown whether the lock is free: a
//! connection broke or was still being opened, or the votes were split and nobody has won.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::Contender;
use super::progress::WaitProgress;
use super::verdict::{Evidence, Question, Verdict, judge, refusers_as_leftovers, report_as_away};
use crate::coordinator::Masters;
use crate::core::{Backoff, fnv1a};
use crate::error::LockError;
use crate::error::report::RoundReport;
use crate::lease::target::Target;
use crate::master::Fault;
use crate::master::read::Query;
use crate::round::read::{self, Copies, Reading, View};
use crate::runtime::random;
use crate::settings::timing::{LONGEST_TIE, SHORT_TIMEOUT, TIE_PAUSE};

/// Limits and spaces the repeats of undecided attempts, for a request that does not wait.
#[derive(Default)]
pub(crate) struct UndecidedRetries {
    /// When the first undecided attempt failed. The time limit for retries counts from then.
    first_refused_at: Option<Instant>,
    /// How many retries there have been. The backoff grows with this number.
    attempts: u32,
}

impl UndecidedRetries {
    /// Returns the verdict on a failed attempt, after finding any evidence that it needs.
    pub(crate) async fn verdict(
        &mut self,
        contender: &impl Contender,
        refused: &mut LockError,
        progress: &WaitProgress,
    ) -> Verdict {
        let patience = progress.limits.patience;
        let evidence = match judge(refused, Evidence::FinalVotes, patience) {
            Verdict::Ask(question) => {
                Box::pin(self.answer(question, contender, refused, progress)).await
            }
            verdict => return verdict,
        };
        if evidence == Evidence::RivalStays {
            progress.record_doubt();
        }
        let verdict = judge(refused, evidence, patience);
        if verdict == Verdict::Away && matches!(refused, LockError::Taken { .. }) {
            let faults = refusers_as_leftovers(refused);
            report_as_away(refused, faults);
        }
        verdict
    }

    async fn answer(
        &mut self,
        question: Question,
        contender: &impl Contender,
        refused: &LockError,
        progress: &WaitProgress,
    ) -> Evidence {
        let (LockError::Taken {
            report, elapsed, ..
        }
        | LockError::NoQuorum {
            report, elapsed, ..
        }) = refused
        else {
            unreachable!("only these errors raise a question");
        };
        let limit = time_for_retries(contender, progress);
        let first_refused_at = self.first_refused_at.get_or_insert_with(Instant::now);
        let mut left = limit.saturating_sub(first_refused_at.elapsed());
        // An attempt that began early in the request may be repeated even after the limit. It may
        // have failed only because its connections were already dead.
        if progress.elapsed().saturating_sub(*elapsed) < limit {
            left = left.max(limit / 4);
        }
        if left.is_zero() {
            Evidence::OutOfTime
        } else if question == Question::Rivals {
            let watching = watch_rivals(contender, report, *elapsed, left);
            timeout(left, watching).await.unwrap_or(Evidence::OutOfTime)
        } else {
            let began = Instant::now() - *elapsed;
            let connecting = may_reach_quorum_now(&contender.target().masters, report, began);
            let has_quorum = timeout(progress.attempt_timeout(), connecting).await == Ok(true);
            Evidence::Connections { has_quorum }
        }
    }

    /// Draws the delay before an undecided attempt is repeated.
    ///
    /// Its range is at least twice the time that a split vote took, because rivals that retry within
    /// one round trip of each other would split the votes again. But the range never exceeds a
    /// quarter of the time for retries.
    pub(crate) fn delay_before_repeat(
        &mut self,
        contender: &impl Contender,
        refused: &LockError,
        progress: &WaitProgress,
    ) -> Duration {
        let mut bound = Backoff::default().bound(self.attempts);
        if let LockError::Taken { elapsed, .. } = refused {
            bound = bound.max(2 * *elapsed);
        }
        bound = bound.min(time_for_retries(contender, progress) / 4);
        self.attempts += 1;
        Backoff::new(bound, bound)
            .map_or(Duration::ZERO, |backoff| backoff.delay(0, random::number()))
    }
}

/// For how long after the first refusal undecided attempts are repeated.
fn time_for_retries(contender: &impl Contender, progress: &WaitProgress) -> Duration {
    let Target { masters, terms, .. } = contender.target();
    let ttl = terms.ttl().as_duration();
    progress.round_timeout(masters, ttl).min(ttl)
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
async fn may_reach_quorum_now(masters: &Masters, report: &RoundReport, began: Instant) -> bool {
    let needed = masters.settings.quorum.needed();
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

/// Reads the key repeatedly after a split vote, until one rival has won, or all have had the time to
/// release their keys. `took` is how long the failed attempt took, and `limit` is the time left for
/// retries.
async fn watch_rivals(
    contender: &impl Contender,
    report: &RoundReport,
    took: Duration,
    limit: Duration,
) -> Evidence {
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
    let mut seen_in_every_read: Option<BTreeSet<u32>> = None;
    loop {
        // A silent master is not read, even if it answers again during the read.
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
            return Evidence::RivalHasWon;
        };
        rivals.retain(|token| {
            seen_in_every_read
                .as_ref()
                .is_none_or(|seen_in_every_read| seen_in_every_read.contains(token))
        });
        let is_free = reading
            .views()
            .any(|view| view.verdict() == read::Verdict::Free);
        if rivals.is_empty() || is_free {
            return Evidence::RivalsHaveLeft;
        } else if began.elapsed() >= LONGEST_TIE + 2 * took
            && !skips_a_master
            && !has_briefly_silent_master(masters, limit)
        {
            return Evidence::RivalStays;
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
fn rival_tokens(reading: &Reading<'_>, own: u32) -> Option<BTreeSet<u32>> {
    let hash = |copies: &Copies<'_>| fnv1a(copies.token.as_bytes()) as u32;
    let is_held = |view: &View<'_>| {
        view.verdict() == read::Verdict::Data || view.holders().any(|holder| hash(holder) != own)
    };
    let open: Vec<View<'_>> = reading.views().filter(|view| !is_held(view)).collect();
    // An ACL without `PTTL` lets only free keys be read. Any other key counts as one more rival's.
    let unreadable = reading
        .faults
        .iter()
        .filter(|(_, fault)| fault.is_permanent());
    let unreadable = unreadable.map(|(master, _)| *master as u32);
    let tokens = open
        .iter()
        .flat_map(|view| &view.tokens)
        .map(hash)
        .chain(unreadable);
    (!open.is_empty()).then(|| tokens.filter(|token| *token != own).collect())
}
