//! Tracks how much time and how many attempts a request has used, and what its attempts have shown.
//! Each refusal is counted here, and compared with the request's [limits](WaitLimits).

use std::future::poll_fn;
use std::mem;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use super::leftovers::SentTokens;
use super::limits::{Patience, WaitLimits};
use super::outage::OutageLimit;
use super::verdict::report_as_away;
use crate::coordinator::events::Event;
use crate::coordinator::lock_status::LockStatus;
use crate::coordinator::{Coordinator, Masters};
use crate::core::Ttl;
use crate::error::{LockError, as_text};
use crate::master::Fault;
use crate::runtime::crowd::Active;
use crate::runtime::incident::{IncidentKind, NO_QUORUM, Occurrence};
use crate::runtime::log::{log, text};
use crate::runtime::mutex::lock;
use crate::settings::Wait;
use crate::settings::timing::{
    FOR_EVER, POLL_INTERVAL, SWITCHOVER_POLL, SWITCHOVER_WAIT, WAIT_AFTER_QUARANTINE,
};
use crate::text::Rounded;

/// The progress of one request, from its start to its result.
///
/// A request for several locks makes its attempts concurrently, so `state` is behind a mutex.
pub struct WaitProgress {
    pub(crate) limits: WaitLimits,
    pub(crate) began: Instant,
    /// The lock's TTL, on which the length of a quarantine depends.
    ttl: Ttl,
    /// The state that all locks of the `Redlock` share. The request needs it for the length of the
    /// default wait, and to report refusals.
    coordinator: Arc<Coordinator>,
    state: Mutex<RetryState>,
}

/// What a request keeps from one attempt to the next.
#[derive(Default)]
struct RetryState {
    /// The request has passed [admission control](super::admission), and no attempt has lacked a
    /// quorum or come too late since.
    is_admitted: bool,
    active: Option<Active>,
    /// How many attempts have failed, or were skipped (`paced.rs`).
    attempts: u32,
    /// How much the default wait was lengthened, to outlast a quarantine.
    extra_wait: Duration,
    /// The least time from the last refusal until a quorum is possible, because restarted masters
    /// may not vote yet (S13). Zero if that was not the cause of the refusal.
    min_time_until_quorum: Duration,
    /// Measures how long the attempts have found no quorum, for the limit `max_outage`.
    outage: OutageLimit,
    /// The backoff since the last failed attempt. Only a paced request has one (`paced.rs`).
    pause: Option<PacedPause>,
    /// Another request was ahead, in the local queue or the master's, when this request last
    /// looked.
    is_behind_others: bool,
    /// The request has entered the local queue at least once.
    has_queued: bool,
    /// Some attempt has failed with `HalfWritten`.
    met_half_written: bool,
    /// The previous attempt's error, if it was `Taken` or `HalfWritten`.
    last_busy_error: Option<Box<LockError>>,
    /// Only a `fail_if_busy` request has these.
    sent_tokens: Option<Box<SentTokens>>,
}

/// The backoff between two attempts of a *paced* request, which is a request whose number of
/// attempts and backoff the user has set (`paced.rs`).
#[derive(Clone, Copy)]
pub(super) struct PacedPause {
    pub(super) ends: Instant,
    /// The request sleeps for the whole pause, even if the lock is released. The masters have
    /// answered the last attempt with an error, so a free lock is no reason to try early.
    pub(super) ignores_wake_ups: bool,
    /// The last attempt failed because of a fault, and not because the lock was held.
    follows_fault: bool,
}

impl WaitProgress {
    /// Starts the clock of the request's wait.
    pub(crate) fn begin(limits: WaitLimits, ttl: Ttl, coordinator: &Arc<Coordinator>) -> Self {
        Self {
            began: Instant::now(),
            ttl,
            coordinator: coordinator.clone(),
            state: Mutex::new(RetryState {
                outage: OutageLimit::limited_to(limits.max_outage),
                ..RetryState::default()
            }),
            limits,
        }
    }

    pub(super) fn with_sent_tokens<T>(&self, access: impl FnOnce(&mut SentTokens) -> T) -> T {
        access(lock(&self.state).sent_tokens.get_or_insert_default())
    }

    /// The connections of the runtime that polls the request.
    pub(super) fn masters(&self) -> Arc<Masters> {
        self.coordinator.masters(&Handle::current())
    }

    /// Counts a refused attempt. Returns an error if the request must give up.
    pub(crate) fn record_refusal(&self, refused: LockError) -> Result<(), LockError> {
        self.record_refusal_with_status(refused, LockStatus::default())
    }

    /// Like [`Self::record_refusal`]. `status` is what the other tasks of the request's local queue
    /// know about the lock, which can make the final error more exact.
    pub(super) fn record_refusal_with_status(
        &self,
        mut refused: LockError,
        status: LockStatus,
    ) -> Result<(), LockError> {
        // An attempt that waits for silent masters until its validity is used up counts towards
        // `max_outage` too.
        if let LockError::ValidityUsedUp { report, needed, .. } = &refused
            && report.voters() < *needed
            && self.limits.max_outage.is_some()
        {
            report_as_away(&mut refused, Vec::new());
        }
        let min_time_until_quorum = match &refused {
            LockError::NoQuorum { report, needed, .. } => report.min_time_until_quorum(*needed),
            _ => Duration::ZERO,
        };
        self.extend_default_wait(min_time_until_quorum);
        let left = self.left();
        let mut state = lock(&self.state);
        state.attempts = state.attempts.saturating_add(1);
        state.min_time_until_quorum = min_time_until_quorum;
        state.is_admitted &= !matches!(
            refused,
            LockError::NoQuorum { .. } | LockError::ValidityUsedUp { .. }
        );
        state.active = None;
        let limits = &self.limits;
        let is_last = limits.wait == Some(Wait::No) || limits.are_used_up_by(state.attempts);
        if is_last || refused.is_permanent() {
            return Err(refused);
        }
        if left.is_zero() {
            // If the last attempt timed out only because the wait ended, report the earlier finding
            // that the lock is taken.
            let was_cut_off_by_wait = !limits.is_immediate()
                && refused.is_due_to(|fault| matches!(fault, Fault::TimedOut { .. }));
            let last = if was_cut_off_by_wait && status.is_busy(state.last_busy_error.is_some()) {
                into_last_known_taken(state.last_busy_error.take().map_or(refused, |taken| *taken))
            } else {
                refused
            };
            return Err(LockError::WaitedTooLong {
                waited: self.began.elapsed(),
                attempts: state.attempts,
                last: last.into(),
            });
        }
        let is_outage_too_long = state.outage.record_refusal(&refused, min_time_until_quorum);
        if is_outage_too_long || min_time_until_quorum > left {
            // The outage exceeds `max_outage`, or a quarantine will outlast the wait.
            return Err(refused);
        }
        state.pause = limits.is_paced.then(|| PacedPause {
            ends: Instant::now() + state.retry_delay(limits).min(FOR_EVER),
            ignores_wake_ups: refused.is_due_to(|fault| matches!(fault, Fault::Rejected { .. })),
            follows_fault: !refused.is_busy(),
        });
        state.log(&refused, &self.coordinator);
        self.coordinator.observer.emit(Event::Refused(&refused));
        let is_half_written = matches!(refused, LockError::HalfWritten { .. });
        state.met_half_written |= is_half_written;
        state.last_busy_error = (refused.is_busy() || is_half_written).then(|| refused.into());
        Ok(())
    }

    /// Uses up one attempt of a paced request without sending it, and returns the backoff that now
    /// begins (`paced.rs`).
    ///
    /// Returns `None` if the attempt must be sent: the request is not paced, this attempt is the
    /// last one, or the previous attempt failed for a reason other than a busy lock.
    pub(super) fn record_skipped_attempt(&self) -> Option<PacedPause> {
        let is_over = self.left().is_zero();
        let mut state = lock(&self.state);
        let is_last = is_over || self.limits.are_used_up_by(state.attempts + 1);
        let has_failed = state.attempts > 0 && state.pause?.follows_fault;
        if !self.limits.is_paced || is_last || has_failed {
            return None;
        }
        state.attempts += 1;
        state.is_behind_others = true;
        state.pause = Some(PacedPause {
            ends: Instant::now() + state.retry_delay(&self.limits).min(FOR_EVER),
            ignores_wake_ups: false,
            follows_fault: false,
        });
        state.pause
    }

    /// Lengthens the default wait if there is no quorum because masters are in quarantine. The wait
    /// then ends [`WAIT_AFTER_QUARANTINE`] after the quarantine, but is doubled at most. This
    /// applies where masters can fail over, and to a `fail_if_busy` request, whose wait serves only
    /// for outages.
    ///
    /// Of the tasks that wait for a lock, normally only the first makes attempts, and so learns of
    /// a quarantine. That task stores the quarantine's end in the coordinator, where the other
    /// requests find it.
    fn extend_default_wait(&self, min_time_until_quorum: Duration) {
        let settings = &self.coordinator.settings;
        if !settings.can_fail_over() && !self.limits.fails_if_busy() {
            return;
        }
        let default = settings.longest_overlap.default_wait();
        let mut ends = lock(&self.coordinator.quarantine_ends);
        if !min_time_until_quorum.is_zero() && min_time_until_quorum <= default {
            *ends = Some(Instant::now() + min_time_until_quorum);
        }
        if let Some(ends) = *ends {
            let missing =
                (ends + WAIT_AFTER_QUARANTINE).saturating_duration_since(self.began + default);
            lock(&self.state).extra_wait = missing.min(default);
        }
    }

    /// The time since the request began.
    pub(super) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// How much longer the request may wait.
    pub(crate) fn left(&self) -> Duration {
        let overlap = &self.coordinator.settings.longest_overlap;
        let default = || overlap.default_wait() + lock(&self.state).extra_wait;
        match self.limits.wait.unwrap_or_else(|| default().into()) {
            Wait::Forever => Duration::MAX,
            Wait::For(longest) => longest.saturating_sub(self.began.elapsed()),
            Wait::No => Duration::ZERO,
        }
    }

    /// Whether the request may queue behind earlier waiters without trying each lock or permit
    /// first. Once its wait is over, it must try the missing locks together: queueing for each of
    /// them would overrun the wait by a round for each lock.
    pub(crate) fn may_queue_untried(&self) -> bool {
        !self.limits.has_attempt_limit() && !self.limits.never_queues() && !self.left().is_zero()
    }

    /// How long an attempt may wait for the masters' replies: the rest of the request's wait. A
    /// request without a wait gets [`Duration::MAX`] and not zero, because it still needs the
    /// replies to know whether the lock is free.
    pub(crate) fn attempt_timeout(&self) -> Duration {
        if self.limits.patience == Patience::TriesOnce {
            Duration::MAX
        } else {
            self.left()
        }
    }

    /// How long one more command to the masters may wait for their replies. That is the rest of the
    /// request's wait, but at least `Masters::short_timeout` and at most `Masters::long_timeout`. A
    /// request without a wait gets the long timeout.
    pub(crate) fn round_timeout(&self, masters: &Masters, ttl: Duration) -> Duration {
        let longest = masters.long_timeout(ttl);
        longest
            .min(self.attempt_timeout())
            .max(masters.short_timeout())
    }

    /// Returns a copy of the request's `max_outage`, with the start of the current outage, if any.
    pub(super) fn outage(&self) -> OutageLimit {
        lock(&self.state).outage
    }

    /// Records that a quorum has granted one lock. That ends an outage, which matters if the
    /// request goes on to wait for further locks.
    pub(super) fn record_granted(&self) {
        lock(&self.state).outage.end();
    }

    /// Returns whether the request must pass admission control now, and counts it as admitted.
    pub(super) fn take_admission(&self) -> bool {
        !mem::replace(&mut lock(&self.state).is_admitted, true)
    }

    /// Counts the request as active, until it is refused, queues or ends.
    pub(super) fn record_active(&self, active: Active) {
        lock(&self.state).active = Some(active);
    }

    /// Records that the request has been admitted and has entered the local queue.
    pub(crate) fn record_queued(&self) {
        let mut state = lock(&self.state);
        state.has_queued = true;
        state.active = None;
    }

    /// Waits until the request has entered the local queue. This future registers no waker, and
    /// relies on the wake-ups of the future that acquires the lock. So poll both futures in the
    /// same task, and this one second.
    pub(crate) async fn until_queued(&self) {
        poll_fn(|_| {
            if lock(&self.state).has_queued {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }

    /// Whether another task or process was ahead in a queue when this request last looked.
    pub(super) fn is_behind_others(&self) -> bool {
        lock(&self.state).is_behind_others
    }

    /// Records whether another process is ahead in the master's queue.
    pub(super) fn record_behind(&self, is_behind: bool) {
        lock(&self.state).is_behind_others = is_behind;
    }

    /// The backoff of a paced request since its last failed attempt. It may be over by now.
    pub(super) fn pause(&self) -> Option<PacedPause> {
        lock(&self.state).pause
    }

    /// Draws the backoff before the next attempt.
    pub(super) fn retry_delay(&self) -> Duration {
        lock(&self.state).retry_delay(&self.limits)
    }

    /// Sleeps for a backoff, but not through a quarantine that has ended early, as it does when a
    /// failover is proved to have lost no write (S27). The check for that sends no command.
    pub(super) async fn sleep_for_backoff(&self, delay: Duration) {
        let began = Instant::now();
        let is_due_to_quarantine = delay <= lock(&self.state).min_time_until_quorum;
        while is_due_to_quarantine && began.elapsed() + POLL_INTERVAL < delay {
            sleep(POLL_INTERVAL).await;
            if !self.masters().is_quorum_quarantined(self.ttl) {
                return;
            }
        }
        sleep(delay.saturating_sub(began.elapsed())).await;
    }

    /// Keeps a request with limited attempts from using them up on the quarantine that refused it.
    /// Its backoff can end before the quarantine does: by a wake-up, or because a master reports
    /// only a short quarantine while it expects the proof of a switchover. This sends no command.
    pub(super) async fn sleep_through_quarantine(&self) {
        if !self.limits.has_attempt_limit() || lock(&self.state).min_time_until_quorum.is_zero() {
            return;
        }
        let masters = self.masters();
        let began = Instant::now();
        let time_left = self.left().min(self.outage().left());
        let quarantine = masters.min_time_until_quorum(self.ttl);
        let longest = if quarantine > time_left {
            // Only a proof can end the quarantine in time.
            SWITCHOVER_WAIT
        } else {
            // Allow for an end that moves a little, but not for a server that keeps restarting.
            quarantine.saturating_add(POLL_INTERVAL)
        };
        loop {
            let allowed = longest.min(time_left).saturating_sub(began.elapsed());
            let rest = masters.min_time_until_quorum(self.ttl).min(allowed);
            if rest.is_zero() {
                return;
            }
            let interval = began.elapsed().clamp(SWITCHOVER_POLL, POLL_INTERVAL);
            sleep(interval.min(rest)).await;
        }
    }

    /// Whether an earlier attempt was refused because of a marker that is not committed.
    pub(crate) fn met_half_written(&self) -> bool {
        lock(&self.state).met_half_written
    }

    /// How many attempts have failed, or were skipped (`paced.rs`).
    pub(crate) fn attempts(&self) -> u32 {
        lock(&self.state).attempts
    }
}

impl RetryState {
    /// Draws a jittered backoff. If there is no quorum until restarted masters may vote again, the
    /// delay lasts at least until then. But the delay never exceeds what is left of `max_outage`.
    fn retry_delay(&self, limits: &WaitLimits) -> Duration {
        let backoff = limits.jittered_backoff(self.attempts.saturating_sub(1));
        backoff
            .max(self.min_time_until_quorum)
            .min(self.outage.left())
    }

    /// Logs a refusal after which the request keeps waiting.
    fn log(&self, refused: &LockError, coordinator: &Coordinator) {
        log!(
            TRACE,
            refused = text(refused),
            attempts = self.attempts,
            "trying again"
        );
        match refused {
            LockError::NoQuorum {
                resource, report, ..
            } => {
                let names_cause = report.quarantine_note.is_some() || report.is_clock_paused;
                let reason = if self.min_time_until_quorum.is_zero() || names_cause {
                    refused.to_string()
                } else {
                    // The error's own text advises a longer wait, which would mislead here: this
                    // request's wait is long enough. So say only how long the masters may not vote.
                    let rest = Rounded(self.min_time_until_quorum);
                    format!(
                        "a quarantine of at least another {rest}, after a start, failover or loss of data"
                    )
                };
                coordinator.warn(Occurrence {
                    kind: NO_QUORUM,
                    message: "waiting for a quorum of masters",
                    resource: resource.clone(),
                    reason: Some(reason),
                });
            }
            LockError::HalfWritten { marker, .. } => coordinator.warn(Occurrence {
                kind: IncidentKind::Other("attempts were blocked by a half-written marker"),
                message: "waiting for a marker to be committed or removed",
                resource: as_text(marker),
                reason: Some(refused.to_string()),
            }),
            _ => coordinator.log_outcome(&coordinator.activity().incidents, Some(refused)),
        }
    }
}

/// Turns `error` into a `Taken` whose report is marked as outdated. This is for a wait whose last
/// attempt timed out, although the lock was busy when the masters last replied.
///
/// `error` is the request's last `Taken`, if it has one. Otherwise only other tasks of this process
/// have found the lock busy, and `error` is the `NoQuorum` of the attempt that timed out. Any other
/// error is returned unchanged.
fn into_last_known_taken(error: LockError) -> LockError {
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
