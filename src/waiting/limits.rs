//! The limits on one request's waiting time and attempts, and its retry loop.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::outage::Outage;
use super::paced::Pause;
use super::recount::{self, recount};
use crate::coordinator::lock_status::LockStatus;
use crate::coordinator::{Coordinator, Masters};
use crate::core::Backoff;
use crate::error::{InvalidRequest, LockError, as_text};
use crate::events::Event;
use crate::master::Fault;
use crate::round::claim::Claim;
use crate::rounded::Rounded;
use crate::runtime::incident::{IncidentKind, NO_QUORUM, Occurrence};
use crate::runtime::mutex::lock;
use crate::runtime::passes::Pass;
use crate::runtime::random;
use crate::settings::{Retry, Wait};
use crate::timing::{AFTER_PAUSE, FOR_EVER};

/// How long and how often one request may try.
pub struct WaitLimits {
    began: Instant,
    wait: Option<Wait>,
    coordinator: Arc<Coordinator>,
    backoff: Backoff,
    most_attempts: Option<u32>,
    is_paced: bool,
    refusals: Mutex<Refusals>,
}

/// What the refused attempts have shown.
#[derive(Default)]
struct Refusals {
    /// Kept from the request's [admission](super::admission) until it is refused or queues.
    pass: Option<Pass>,
    attempts: u32,
    /// How much longer the default wait has become because of a quarantine.
    extension: Duration,
    /// How much longer quarantines rule out a quorum (S13).
    no_quorum_for: Duration,
    outage: Outage,
    /// The pause after the last refusal, if the request is paced.
    pause: Option<Pause>,
    /// Another request was ahead in a queue when this one last looked.
    is_behind: bool,
    has_queued: bool,
    met_half_written: bool,
    /// The previous attempt's error, if it was `Taken` or `HalfWritten`.
    taken: Option<Box<LockError>>,
}

/// Why a request that had acquired its locks, or some of them, has given them up.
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

impl WaitLimits {
    pub(crate) fn begin(
        wait: Option<Wait>,
        retry: Retry,
        max_outage: Option<Duration>,
        coordinator: &Arc<Coordinator>,
    ) -> Result<Self, InvalidRequest> {
        Ok(Self {
            began: Instant::now(),
            wait,
            coordinator: coordinator.clone(),
            backoff: retry.backoff()?,
            most_attempts: retry.attempts,
            is_paced: retry.is_paced(),
            refusals: Mutex::new(Refusals {
                outage: Outage::limited_to(max_outage),
                ..Refusals::default()
            }),
        })
    }

    /// Runs a whole request, and retries it with backoff. A run that fails must release its locks, so that others can try meanwhile.
    pub(crate) async fn retry<T, F>(&self, run: impl Fn() -> F) -> Result<T, LockError>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        loop {
            match run().await {
                Ok(held) => return Ok(held),
                Err(Failure::Final(error)) => return Err(error),
                Err(Failure::Retry(error)) => self.count(error)?,
            }
            let delay = match self.pause() {
                Some(pause) => pause.ends - Instant::now(),
                None => self.retry_delay(),
            };
            sleep(delay.min(self.left())).await;
        }
    }

    /// Counts a refused attempt. Returns an error if the request must give up.
    pub(crate) fn count(&self, refused: LockError) -> Result<(), LockError> {
        self.count_with(refused, LockStatus::default())
    }

    /// Like [`count`](Self::count), with what the other tasks of the request's line know about the lock.
    pub(super) fn count_with(
        &self,
        refused: LockError,
        status: LockStatus,
    ) -> Result<(), LockError> {
        let no_quorum_for = match &refused {
            LockError::NoQuorum { report, needed, .. } => report.no_quorum_for(*needed),
            _ => Duration::ZERO,
        };
        self.extend_default_wait(no_quorum_for);
        let (left, mut refusals) = (self.left(), lock(&self.refusals));
        refusals.attempts = refusals.attempts.saturating_add(1);
        refusals.no_quorum_for = no_quorum_for;
        refusals.pass = None;
        if self.is_single_attempt()
            || refused.is_permanent()
            || self
                .most_attempts
                .is_some_and(|most| refusals.attempts >= most)
        {
            return Err(refused);
        }
        if left.is_zero() {
            // If the last attempt timed out only because the wait ended, report the earlier finding that the lock is taken.
            let is_cut_short = !self.is_immediate()
                && refused.is_due_to(|fault| matches!(fault, Fault::TimedOut { .. }));
            let last = match is_cut_short && status.is_busy(refusals.taken.is_some()) {
                true => still_taken(refusals.taken.take().map_or(refused, |taken| *taken)),
                false => refused,
            };
            return Err(LockError::WaitedTooLong {
                waited: self.began.elapsed(),
                attempts: refusals.attempts,
                last: last.into(),
            });
        }
        if refusals.outage.note(&refused, no_quorum_for) || no_quorum_for > left {
            // The outage exceeds `max_outage`, or a quarantine will outlast the wait.
            return Err(refused);
        }
        refusals.pause = self.is_paced.then(|| Pause {
            ends: Instant::now() + refusals.retry_delay(self.backoff).min(FOR_EVER),
            is_fixed: refused.is_due_to(|fault| matches!(fault, Fault::Rejected { .. })),
            follows_fault: !refused.is_busy(),
        });
        refusals.log(&refused, &self.coordinator);
        self.coordinator
            .settings
            .observer
            .emit(Event::Refused(&refused));
        let is_half_written = matches!(refused, LockError::HalfWritten { .. });
        refusals.met_half_written |= is_half_written;
        refusals.taken = (refused.is_busy() || is_half_written).then(|| refused.into());
        Ok(())
    }

    /// Counts an attempt of a paced request that is not sent, and begins the next pause. `None` if it
    /// must be sent: it is the last, or the one before it found no quorum.
    pub(super) fn count_unsent(&self) -> Option<Pause> {
        let is_over = self.left().is_zero();
        let mut refusals = lock(&self.refusals);
        let is_last = is_over || refusals.attempts + 1 >= self.most_attempts?;
        let has_failed = refusals.attempts > 0 && refusals.pause?.follows_fault;
        if !self.is_paced || is_last || has_failed {
            return None;
        }
        refusals.attempts += 1;
        refusals.is_behind = true;
        refusals.pause = Some(Pause {
            ends: Instant::now() + refusals.retry_delay(self.backoff).min(FOR_EVER),
            is_fixed: false,
            follows_fault: false,
        });
        refusals.pause
    }

    /// Where masters can fail over, extends the default wait to [`AFTER_PAUSE`] past the end of a quarantine, but at most doubles it.
    /// All requests of a client share that end, because those behind the head of a line make no attempt that would reveal it.
    fn extend_default_wait(&self, no_quorum_for: Duration) {
        let overlap = &self.coordinator.settings.longest_overlap;
        if overlap.get().is_zero() {
            return;
        }
        let (default, mut ends) = (overlap.default_wait(), lock(&self.coordinator.pause_ends));
        if !no_quorum_for.is_zero() && no_quorum_for <= default {
            *ends = Some(Instant::now() + no_quorum_for);
        }
        if let Some(ends) = *ends {
            let missing = (ends + AFTER_PAUSE).saturating_duration_since(self.began + default);
            lock(&self.refusals).extension = missing.min(default);
        }
    }

    pub(crate) fn left(&self) -> Duration {
        let overlap = &self.coordinator.settings.longest_overlap;
        let default = || overlap.default_wait() + lock(&self.refusals).extension;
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
    pub(crate) fn attempt_timeout(&self) -> Duration {
        match self.is_immediate() {
            true => Duration::MAX,
            false => self.left(),
        }
    }

    /// How long one more round may wait for masters: the rest of the wait, between the short and the long master timeout.
    pub(crate) fn round_timeout(&self, masters: &Masters, ttl: Duration) -> Duration {
        let longest = masters.verdict_timeout(ttl);
        longest
            .min(self.attempt_timeout())
            .max(masters.short_timeout())
    }

    pub(super) fn outage(&self) -> Outage {
        lock(&self.refusals).outage
    }

    /// Returns the error for a lost claim. May wait for more replies, to distinguish a busy lock from an outage or a permanent fault.
    pub(crate) async fn refusal(&self, claim: &mut Claim, refused: LockError) -> LockError {
        if !recount::is_due(&refused) {
            return refused;
        }
        let limit = self.round_timeout(claim.masters(), claim.ttl().as_duration());
        Box::pin(recount(claim, refused, limit)).await
    }

    /// Ends the current outage: one lock was granted, but the request may go on to wait for others.
    pub(super) fn note_granted(&self) {
        lock(&self.refusals).outage.end();
    }

    /// Returns whether the request has a pass, or gets one from `ask`.
    pub(super) fn admit(&self, ask: impl FnOnce() -> Option<Pass>) -> bool {
        let pass = &mut lock(&self.refusals).pass;
        *pass = pass.take().or_else(ask);
        pass.is_some()
    }

    /// Records that the request has been admitted and has entered the line.
    pub(crate) fn note_queued(&self) {
        let mut refusals = lock(&self.refusals);
        (refusals.has_queued, refusals.pass) = (true, None);
    }

    /// Waits until the request has entered the line. Registers no waker, so poll it in the request's own task, after the request.
    pub(crate) async fn until_queued(&self) {
        poll_fn(|_| match lock(&self.refusals).has_queued {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
    }

    /// Whether the request makes a single attempt and never queues.
    pub(crate) fn is_single_attempt(&self) -> bool {
        self.wait == Some(Wait::No)
    }

    pub(crate) fn counts_attempts(&self) -> bool {
        self.most_attempts.is_some()
    }

    pub(super) fn is_paced(&self) -> bool {
        self.is_paced
    }

    pub(super) fn is_behind(&self) -> bool {
        lock(&self.refusals).is_behind
    }

    pub(super) fn note_behind(&self, is_behind: bool) {
        lock(&self.refusals).is_behind = is_behind;
    }

    pub(super) fn pause(&self) -> Option<Pause> {
        lock(&self.refusals).pause
    }

    /// The delay before the next attempt, for a request that no notification will wake.
    pub(crate) fn retry_delay(&self) -> Duration {
        lock(&self.refusals).retry_delay(self.backoff)
    }

    /// The jittered pause after this many earlier failures.
    pub(crate) fn backoff(&self, failures: u32) -> Duration {
        self.backoff.delay(failures, random::number())
    }

    /// Whether a half-written marker has refused an attempt before the last.
    pub(crate) fn met_half_written(&self) -> bool {
        lock(&self.refusals).met_half_written
    }

    pub(crate) fn attempts(&self) -> u32 {
        lock(&self.refusals).attempts
    }
}

impl Refusals {
    fn retry_delay(&self, backoff: Backoff) -> Duration {
        backoff
            .delay(self.attempts.saturating_sub(1), random::number())
            .max(self.no_quorum_for)
            .min(self.outage.left())
    }

    /// Logs a refusal after which the request waits on.
    fn log(&self, refused: &LockError, coordinator: &Arc<Coordinator>) {
        tracing::trace!(%refused, attempts = self.attempts, "trying again");
        match refused {
            LockError::NoQuorum {
                resource, report, ..
            } => {
                let names_cause = report.quarantine_note.is_some() || report.is_clock_paused;
                let reason = if self.no_quorum_for.is_zero() || names_cause {
                    refused.to_string()
                } else {
                    // The error's text advises a longer wait, but this wait is long enough.
                    let rest = Rounded(self.no_quorum_for);
                    format!("a quarantine of at least another {rest}, after a start or failover")
                };
                coordinator.warn(Occurrence {
                    kind: NO_QUORUM,
                    message: "waiting for a quorum of masters",
                    resource: resource.clone(),
                    reason: Some(reason),
                });
            }
            LockError::HalfWritten { marker, .. } => coordinator.warn(Occurrence {
                kind: IncidentKind("attempts that a half-written marker blocked"),
                message: "waiting for a marker to be committed or removed",
                resource: as_text(marker),
                reason: Some(refused.to_string()),
            }),
            _ => coordinator.log_outcome(&coordinator.activity().incidents, Some(refused)),
        }
    }
}

/// Builds the `Taken` error for a lock that was busy when the masters last replied. If the request itself was never refused,
/// the only report available is that of its attempt that timed out.
fn still_taken(error: LockError) -> LockError {
    let (LockError::Taken {
        resource,
        needed,
        elapsed,
        mut report,
        ..
    }
    | LockError::NoQuorum {
        resource,
        needed,
        elapsed,
        mut report,
    }) = error
    else {
        return error;
    };
    report.is_outdated = true;
    LockError::Taken {
        resource,
        holder: None,
        needed,
        elapsed,
        report,
    }
}
