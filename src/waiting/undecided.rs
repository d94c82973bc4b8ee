//! A request that does not wait must still get a lock that is free (P2). So it repeats an attempt that decided nothing: its
//! connection broke, or the votes were split and nobody has won.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::Contender;
use super::limits::WaitLimits;
use crate::core::{Backoff, Vote, fold};
use crate::error::LockError;
use crate::master::Fault;
use crate::master::read::Query;
use crate::round::read::{Reading, Verdict};
use crate::runtime::random;

/// The undecided attempts of one request.
#[derive(Default)]
pub(crate) struct Undecided {
    since: Option<Instant>,
    attempts: u32,
}

impl Undecided {
    /// Returns whether to try again, after a random pause. That ends one master timeout after the first refusal.
    pub(crate) async fn retries(
        &mut self,
        contender: &impl Contender,
        refused: &LockError,
        limits: &WaitLimits,
    ) -> bool {
        let since = *self.since.get_or_insert_with(Instant::now);
        let limit = contender.masters().verdict_limit(contender.ttl());
        let left = || limit.saturating_sub(since.elapsed());
        let (is_undecided, took) = match refused {
            _ if !limits.is_immediate() || left().is_zero() => return false,
            // Of a split vote, some rival has a grant too. Those without one can leave the lock to them.
            LockError::Taken {
                report,
                elapsed,
                needed,
                ..
            } => {
                let is_split = (1..*needed).contains(&report.count(Vote::Yes));
                (
                    is_split
                        && timeout(left(), is_held(contender, report.attempt, left())).await
                            == Ok(false),
                    *elapsed,
                )
            }
            _ => (
                refused.is_due_to(|fault| matches!(fault, Fault::Broken { .. })),
                Duration::ZERO,
            ),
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

/// The read may overtake the release of the refused attempt, whose token is no holder.
async fn is_held(contender: &impl Contender, attempt: u64, limit: Duration) -> bool {
    let (masters, keys) = (
        contender.masters(),
        contender.access().keys(contender.key()),
    );
    let query = Query {
        keys: &keys,
        all_members: true,
        voting_on: None,
        timeout: limit,
    };
    let mut reading = Reading::new(masters, masters.every(), query);
    reading.decide(Reading::is_decided).await;
    reading.views().all(|view| {
        view.verdict() == Verdict::Data
            || view
                .holders()
                .any(|holder| fold(holder.token.as_bytes()) != attempt)
    })
}
