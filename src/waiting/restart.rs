//! Starts a request again from its beginning, without any of its locks.

use tokio::time::{Instant, timeout};

use super::leftovers;
use super::progress::WaitProgress;
use super::verdict::Verdict;
use crate::error::LockError;

/// Why one try to acquire all locks of a request has failed, and whether the request may start
/// again. The try has given up any locks that it had acquired.
pub(crate) enum Failure {
    /// The request fails with this error.
    Final(LockError),
    /// The request may start again, within its limits.
    Retry(LockError),
}

impl From<LockError> for Failure {
    fn from(error: LockError) -> Self {
        Self::Final(error)
    }
}

impl WaitProgress {
    /// Calls `run`, which acquires all locks of a request. If `run` has had to give its locks up,
    /// calls `run` again after a jittered backoff. A failed call must release its locks, so that
    /// other clients can try meanwhile.
    ///
    /// For a `fail_if_busy` request, each call of `run` is like a `try_once`, and is repeated if it
    /// meets an outage.
    pub(crate) async fn run_with_restarts<T, F>(&self, run: impl Fn() -> F) -> Result<T, LockError>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        loop {
            let (refused, verdict) = match run().await {
                Ok(held) => {
                    self.record_decided();
                    return Ok(held);
                }
                Err(Failure::Retry(error)) => (error, Verdict::Away),
                Err(Failure::Final(error)) if !self.limits.fails_if_busy() => return Err(error),
                Err(Failure::Final(mut error)) => {
                    let verdict = Box::pin(leftovers::verdict(&mut error, self)).await;
                    (error, verdict)
                }
            };
            match verdict {
                Verdict::Undecided => {}
                Verdict::Away => {
                    self.record_refusal(refused)?;
                    Box::pin(self.back_off()).await;
                }
                _ => {
                    if refused.is_busy() {
                        self.record_decided();
                    }
                    return Err(refused);
                }
            }
            self.record_restart(verdict);
        }
    }

    async fn back_off(&self) {
        let delay = match self.pause() {
            Some(pause) => pause.ends - Instant::now(),
            None => self.retry_delay(),
        };
        self.sleep_for_backoff(delay.min(self.left())).await;
        self.sleep_through_quarantine().await;
        if self.limits.fails_if_busy() && !self.limits.has_attempt_limit() {
            self.until_turn_to_retry().await;
        }
    }

    /// Takes turns with the other `fail_if_busy` requests of this process, which have no queue that
    /// would limit their retries in an outage.
    async fn until_turn_to_retry(&self) {
        #[cfg(feature = "metrics")]
        let _waiting_gauge = crate::metrics::GaugeGuard::waiting();
        let masters = self.masters();
        let turn = masters.local_queues.outage_retries.until_turn();
        let _ = timeout(self.left().min(self.outage().left()), turn).await;
    }

    /// If this `fail_if_busy` request has outlasted an outage, lets the others retry at once.
    fn record_decided(&self) {
        if self.limits.fails_if_busy() && self.attempts() > 0 {
            self.masters().local_queues.outage_retries.wake_all();
        }
    }
}
