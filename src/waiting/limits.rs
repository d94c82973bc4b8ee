//! How long one request has waited, how often it has asked, and how long and how
//! often it may.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::core::Backoff;
use crate::error::{InvalidRequest, LockError};
use crate::master::Fault;
use crate::runtime::random;
use crate::settings::{LongestOverlap, Retry, Wait};

/// How long and how often one request may try.
pub(crate) struct WaitLimits {
    began: Instant,
    wait: Option<Wait>,
    overlap: LongestOverlap,
    /// How long the request had waited when it first met a quarantine that outlasts its wait. The default wait starts again then,
    /// if masters can fail over.
    before_pause: Option<Duration>,
    backoff: Backoff,
    attempts: u32,
    most_attempts: Option<u32>,
    /// For how long there can't be a quorum (S13).
    no_quorum_for: Duration,
    /// Whether the wait for masters was told.
    told: bool,
    /// What the previous attempt came to, if the lock was taken.
    taken: Option<Box<LockError>>,
}

impl WaitLimits {
    pub(crate) fn begin(
        wait: Option<Wait>,
        retry: Retry,
        overlap: &LongestOverlap,
    ) -> Result<Self, InvalidRequest> {
        Ok(Self {
            began: Instant::now(),
            wait,
            overlap: overlap.clone(),
            before_pause: None,
            backoff: retry.backoff()?,
            attempts: 0,
            most_attempts: retry.attempts,
            no_quorum_for: Duration::ZERO,
            told: false,
            taken: None,
        })
    }

    /// Counts a refused attempt; gives it back if there is to be no other.
    pub(crate) fn count(&mut self, refused: LockError) -> Result<(), LockError> {
        self.attempts = self.attempts.saturating_add(1);
        self.no_quorum_for = match &refused {
            LockError::NoQuorum { report, needed, .. } => report.no_quorum_for(*needed),
            _ => Duration::ZERO,
        };
        if self.no_quorum_for > self.left() && !self.overlap.get().is_zero() {
            self.before_pause.get_or_insert(self.began.elapsed());
        }
        if self.is_single_attempt()
            || refused.is_permanent()
            || self.most_attempts.is_some_and(|most| self.attempts >= most)
        {
            return Err(refused);
        }
        if self.left().is_zero() {
            return Err(self.over(refused));
        }
        if self.no_quorum_for > self.left() {
            // It would wait in vain.
            return Err(refused);
        }
        self.tell(&refused);
        self.taken = matches!(refused, LockError::Taken { .. }).then(|| refused.into());
        Ok(())
    }

    /// How much of the wait is left.
    pub(crate) fn left(&self) -> Duration {
        let default = || self.overlap.default_wait() + self.before_pause.unwrap_or_default();
        match self.wait.unwrap_or_else(|| default().into()) {
            Wait::Forever => Duration::MAX,
            Wait::For(longest) => longest.saturating_sub(self.began.elapsed()),
            Wait::No => Duration::ZERO,
        }
    }

    /// Whether the request does not wait for a holder.
    pub(crate) fn is_immediate(&self) -> bool {
        matches!(self.wait, Some(Wait::No | Wait::For(Duration::ZERO)))
    }

    /// How long an attempt may wait for masters. A request that does not wait for a holder still wants a verdict.
    pub(crate) fn for_masters(&self) -> Duration {
        match self.is_immediate() {
            true => Duration::MAX,
            false => self.left(),
        }
    }

    /// Whether there is but one attempt, and no waiting.
    pub(crate) fn is_single_attempt(&self) -> bool {
        self.wait == Some(Wait::No)
    }

    /// Whether there is a bound to the attempts.
    pub(crate) fn counts_attempts(&self) -> bool {
        self.most_attempts.is_some()
    }

    /// How long to rest before asking again, where nobody wakes this request.
    pub(crate) fn rest(&self) -> Duration {
        self.backoff(self.attempts.saturating_sub(1))
            .max(self.no_quorum_for)
    }

    /// The jittered pause after this many earlier failures.
    pub(crate) fn backoff(&self, failures: u32) -> Duration {
        self.backoff.delay(failures, random::number())
    }

    pub(crate) fn has_retried(&self) -> bool {
        self.attempts > 1
    }

    pub(crate) fn has_tried(&self) -> bool {
        self.attempts > 0
    }

    /// Rests for that long, within the wait.
    pub(crate) async fn pause(&self) {
        sleep(self.rest().min(self.left())).await;
    }

    /// The wait is over, and this is what the last attempt came to.
    fn over(&mut self, mut refused: LockError) -> LockError {
        // An attempt that the end of the wait cut short says less than the one before.
        if refused.is_due_to(|fault| matches!(fault, Fault::TimedOut { .. }))
            && let Some(taken) = self.taken.take()
        {
            refused = *taken;
            if let LockError::Taken { report, .. } = &mut refused {
                report.is_outdated = true;
            }
        }
        LockError::WaitedTooLong {
            waited: self.began.elapsed(),
            attempts: self.attempts,
            last: Box::new(refused),
        }
    }

    /// Waiting for masters that can't be reached is worth a word, once. The command reads the `refused` field.
    fn tell(&mut self, refused: &LockError) {
        if !self.told && matches!(refused, LockError::NoQuorum { .. }) {
            self.told = true;
            tracing::warn!(%refused, "waiting for a quorum of masters");
        } else {
            tracing::trace!(%refused, attempts = self.attempts, "trying again");
        }
    }
}
