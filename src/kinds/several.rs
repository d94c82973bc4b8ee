//! Several exclusive locks: all or none.
//!
//! Free locks are acquired in parallel, a whole batch in one round trip. A request waits for busy
//! locks in the order of their keys, and meanwhile keeps the locks that are earlier in the order.
//! So two such requests never deadlock, and neither request starves.
//!
//! A program that holds `b` and then asks for `a` can still deadlock with a request that holds `a`
//! and waits for `b`. So a request that makes no progress releases the locks that it holds, and
//! goes on waiting for `b` alone.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::exclusive::Exclusive;
use crate::error::LockError;
use crate::lease::LeaseState;
use crate::lease::target::{MAX_CONCURRENT_ROUNDS, Target};
use crate::runtime::random;
use crate::settings::timing::{LONGEST_TIE, OUT_OF_ORDER_HOLD, PARTIAL_HOLD, TIE_PAUSE};
use crate::waiting::progress::WaitProgress;
use crate::waiting::{
    self, Failure, Trigger, UndecidedRetries, Verdict, admission, explain_refusal,
};

/// Acquires all `locks`, which must not be empty. Returns the leases in the order of `locks`.
pub(crate) async fn acquire(
    locks: &[Exclusive<'_>],
    progress: &WaitProgress,
) -> Result<Vec<Arc<LeaseState>>, Failure> {
    let target = &locks[0].target;
    admission::enter(&target.masters, progress).await?;
    let mut order: Vec<usize> = (0..locks.len()).collect();
    // All requests acquire their locks in the order of the keys, which prevents deadlocks.
    order.sort_unstable_by_key(|index| &locks[*index].target.key);
    let mut partial = PartialLocks {
        locks: order.iter().map(|index| &locks[*index]).collect(),
        held: vec![None; locks.len()],
        max_partial_hold: PARTIAL_HOLD,
        last_age_check: Instant::now(),
    };
    // Only a request's first pass over its locks lets earlier waiters go first. If the request has
    // to start again, it tries all locks at once, which leaves the most time on the leases.
    let is_first_pass = progress.attempts() == 0;
    if let Err((index, error)) = partial.collect(is_first_pass, progress).await {
        // Release the held locks now, because explaining the refusal may take another round trip.
        drop(partial);
        return Err(explain_refusal(&locks[order[index]], progress, *error)
            .await
            .into());
    }
    // The last lock may have taken so long that an earlier lease is over (S2).
    if let Some(error) = partial
        .held
        .iter()
        .flatten()
        .find_map(|lease| lease.refuse_if_used_up())
    {
        return Err(Failure::Retry(error));
    }
    let mut leases = vec![None; locks.len()];
    for (index, held) in order.into_iter().zip(&mut partial.held) {
        leases[index] = held.take();
    }
    Ok(leases.into_iter().flatten().collect())
}

/// The position in key order of a lock that was not acquired, and the reason.
type RefusedLock = (usize, Box<LockError>);

/// A request's locks in the order of their keys, and the leases acquired so far. Dropping this
/// value releases the leases.
struct PartialLocks<'a> {
    locks: Vec<&'a Exclusive<'a>>,
    /// The lease of each lock in `locks`, or `None` if the lock is not held.
    held: Vec<Option<Arc<LeaseState>>>,
    /// How long the request keeps earlier locks while it waits for one busy lock.
    max_partial_hold: Duration,
    /// When `extend_aged_leases` last checked the age of the leases.
    last_age_check: Instant,
}

impl PartialLocks<'_> {
    /// Acquires each lock that is not held yet. In its first pass, a request that may queue does
    /// not try a lock that other requests hold or wait for, but queues for that lock at once.
    async fn collect(
        &mut self,
        is_first_pass: bool,
        progress: &WaitProgress,
    ) -> Result<(), RefusedLock> {
        let count = self.locks.len();
        let mut batch_size = MAX_CONCURRENT_ROUNDS;
        let mut search_from = 0;
        let mut steps = 0;
        let mut tie = None;
        let mut undecided = UndecidedRetries::default();
        while let Some(first) = (search_from..count).find(|index| self.held[*index].is_none()) {
            let end = count.min(first + batch_size);
            let defers_to_waiters = is_first_pass && progress.may_queue_untried();
            let contended =
                (first..end).find(|index| defers_to_waiters && self.is_contended(*index));
            let batch = first..contended.unwrap_or(end);
            // The first lock that the request must wait for, with the error if that lock was tried.
            let blocked = match self.try_batch(batch, progress).await {
                Ok(()) => contended.map(|index| (index, None)),
                Err((index, error)) => Some((index, Some(*error))),
            };
            (search_from, steps) = (first, steps + 1);
            match blocked {
                None => batch_size = MAX_CONCURRENT_ROUNDS.min(2 * batch_size),
                // A `try_once` request never queues. It retries only in a tie with another request,
                // or if the attempt decided nothing, as after a broken connection.
                Some((index, Some(mut error))) if progress.limits.never_queues() => {
                    let lock = self.locks[index];
                    let pause = match self.pause_before_tie_retry(index, &error, &mut tie) {
                        Some(pause) => pause,
                        None => match undecided.verdict(lock, &mut error, progress).await {
                            Verdict::Undecided => {
                                undecided.delay_before_repeat(lock, &error, progress)
                            }
                            _ => return Err((index, error.into())),
                        },
                    };
                    sleep(pause).await;
                }
                Some((index, refused)) => {
                    if refused.is_some() {
                        // Shrink the batch. Otherwise many busy locks would cost a quadratic number
                        // of attempts.
                        batch_size = batch_size.div_ceil(4);
                    }
                    Box::pin(self.wait_for(index, refused, progress)).await?;
                    steps += 1;
                    // If a long wait has released the earlier locks, start again at the first lock.
                    if self.held[0].is_none() {
                        search_from = 0;
                    }
                }
            }
            // If one batch has acquired all the locks, the leases are as fresh as they can be.
            if steps > 1 {
                self.extend_aged_leases().await;
            }
        }
        Ok(())
    }

    /// Whether this request lacks the lock, and would have to queue behind other tasks or
    /// processes.
    fn is_contended(&self, index: usize) -> bool {
        let lock = self.locks[index];
        self.held[index].is_none()
            && lock
                .target
                .masters
                .local_queues
                .is_contended(&lock.target.key)
    }

    /// Tries the locks of `batch` in parallel. If a lock is refused, keeps the earlier locks, and
    /// releases the later locks that this call has acquired.
    async fn try_batch(
        &mut self,
        batch: Range<usize>,
        progress: &WaitProgress,
    ) -> Result<(), RefusedLock> {
        // A request that does not queue has its own rules for a tie.
        let trigger = if progress.may_queue_untried() {
            Trigger::First
        } else {
            Trigger::Repeat
        };
        let mut rounds = Vec::new();
        for (index, held) in batch.clone().zip(&mut self.held[batch]) {
            let lock = self.locks[index];
            if held.is_none() {
                rounds.push(async move {
                    let won = lock.try_acquire(trigger, &mut None, progress, || {}).await;
                    (index, won.map(|lease| *held = Some(lease)))
                });
            }
        }
        let mut outcome = Ok(());
        for (index, result) in join_all(rounds).await {
            match outcome {
                Ok(()) => outcome = result.map_err(|error| (index, error.into())),
                Err(_) => self.release(index..index + 1),
            }
        }
        outcome
    }

    /// Returns the pause before a `try_once` request retries a busy lock, or `None` if the request
    /// should not retry.
    ///
    /// Two such requests are in a *tie* if each has acquired some of the locks. The request that
    /// has the first lock retries, while the other request releases its locks. The retries end
    /// after a few round trips, and at the latest after the long master timeout. `tie` stores when
    /// the tie began, and how long it may last.
    fn pause_before_tie_retry(
        &self,
        index: usize,
        error: &LockError,
        tie: &mut Option<(Instant, Duration)>,
    ) -> Option<Duration> {
        let LockError::Taken { elapsed, .. } = error else {
            return None;
        };
        let Target { masters, terms, .. } = &self.locks[index].target;
        let reply_timeouts = masters.all.iter().map(|master| master.reply_timeout());
        let longest = (3 * (reply_timeouts.max()? + *elapsed))
            .min(masters.long_timeout(terms.ttl().as_duration()));
        let (began, first_estimate) = *tie.get_or_insert((Instant::now(), longest));
        // The first refusal may have sat out a stall. A lock that is still busy after a few normal
        // round trips has a holder, for which the request must not wait.
        let longest = first_estimate.min(LONGEST_TIE + longest);
        let lasted = began.elapsed();
        let left = longest.saturating_sub(lasted);
        (index > 0 && !left.is_zero()).then(|| lasted.max(TIE_PAUSE).min(left))
    }

    /// Waits in the queue of the lock at `index`, and acquires that lock. If the wait takes too
    /// long, the request releases its other locks, but keeps its place in the queue. `refused` is
    /// the error of the previous attempt on this lock, if there was one.
    async fn wait_for(
        &mut self,
        index: usize,
        mut refused: Option<LockError>,
        progress: &WaitProgress,
    ) -> Result<(), RefusedLock> {
        let lock = self.locks[index];
        let began = Instant::now();
        let mut waiting = pin!(async {
            waiting::retry_until_acquired(lock, &mut None, &mut refused, progress).await
        });
        let won = tokio::select! {
            biased;
            won = &mut waiting => won,
            () = self.keep_others_for_a_while(index) => waiting.await,
        };
        // Keep the locks for longer in the next wait. With a fixed limit, holders with long
        // critical sections would starve this request.
        self.max_partial_hold = self.max_partial_hold.max(2 * began.elapsed());
        // The minimum hold of the other locks counts from the end of this wait.
        for earlier in self.held.iter().flatten() {
            earlier.claim().restart_min_hold();
        }
        self.held[index] = Some(won.map_err(|error| (index, error.into()))?);
        Ok(())
    }

    /// Keeps the other locks for a limited time while the request waits for the lock at `index`.
    /// Releases the later locks after [`OUT_OF_ORDER_HOLD`], because holding them breaks the lock
    /// order. Extends the earlier locks, and releases them after at most `max_partial_hold`.
    async fn keep_others_for_a_while(&mut self, index: usize) {
        // Shorten the limit by a random amount of up to a quarter, so that two requests don't give
        // up their locks at the same moment.
        let max_partial_hold =
            self.max_partial_hold - self.max_partial_hold / 1024 * (random::number() % 256) as u32;
        let period = self.locks[index].target.terms.window() / 4;
        sleep(OUT_OF_ORDER_HOLD).await;
        self.release(index..self.locks.len());
        let extending = async {
            loop {
                sleep(period.max(Duration::from_millis(1))).await;
                self.extend_aged_leases().await;
            }
        };
        let _ = timeout(max_partial_hold - OUT_OF_ORDER_HOLD, extending).await;
        self.release(0..index);
    }

    /// Extends each lease that has used more than a twentieth of its spare validity, so that the
    /// leases outlast the next wait and the caller gets most of the TTL.
    async fn extend_aged_leases(&mut self) {
        let target = &self.locks[0].target;
        let max_age = target.terms.window() / 20;
        if self.last_age_check.elapsed() < max_age {
            return;
        }
        let is_aged =
            |lease: &&Arc<LeaseState>| lease.spare_validity() < target.terms.window() - max_age;
        let aged: Vec<_> = self
            .held
            .iter()
            .flatten()
            .filter(is_aged)
            .cloned()
            .collect();
        target.extend_all(&aged).await;
        self.last_age_check = Instant::now();
    }

    fn release(&mut self, positions: Range<usize>) {
        for lease in self.held[positions].iter_mut().filter_map(Option::take) {
            lease.release_in_background();
        }
    }
}

impl Drop for PartialLocks<'_> {
    fn drop(&mut self) {
        self.release(0..self.held.len());
    }
}
