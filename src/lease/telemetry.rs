//! Tells the log and the metrics how long a lock is held, and how it ends.

use std::mem;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::Wake;
use std::time::Duration;

use super::{LeaseState, LossReason, loss};
use crate::core::record::{PendingRelease, ReleaseOutcome};
use crate::core::{Lease, Moment, ReleaseVerdict};
use crate::error::as_text;
use crate::error::report::RoundReport;
#[cfg(feature = "metrics")]
use crate::metrics::{self, Measurement, Sample, Sampled};
use crate::round::claim::Claim;
use crate::round::release::ReleaseObserver;
use crate::round::replies::Replies;
#[cfg(feature = "metrics")]
use crate::runtime::clock::Clock;
use crate::runtime::incident::{IncidentKind, Occurrence};
use crate::runtime::log::SpanSlot;
use crate::runtime::mutex::lock;
use crate::runtime::scheduler::{Timer, new_timer_id};
use crate::settings::timing::{LONG_HOLD, SUSPENSION_POLL, VERY_LONG_HOLD};
use crate::text::Rounded;

/// The message of the warning about a lost lock.
const LOST: &str = "a lock was lost";

/// A warning about a lock that is still held after some time.
struct LongHold {
    after: Duration,
    message: &'static str,
    /// The text that follows the count, if many such warnings are logged as one line.
    summary: &'static str,
}

/// Each lock gets each of these warnings at most once, in this order.
const LONG_HOLDS: [LongHold; 2] = [
    LongHold {
        after: LONG_HOLD,
        message: "a lock has been held for a minute",
        summary: "locks have been held for a minute",
    },
    LongHold {
        after: VERY_LONG_HOLD,
        message: "a lock has been held for an hour; if its holder can hang, set `heartbeat` or \
                  `max_hold`",
        summary: "locks have been held for an hour",
    },
];

/// What the log and the metrics need to know about one lock. The phases make sure that the lock's
/// end is counted exactly once.
pub(crate) struct HoldTelemetry {
    phase: Mutex<Phase>,
    /// The caller's tracing span, while a section runs under the lock.
    section_span: OnceLock<SpanSlot>,
}

/// What a holder means to do with its lock, which decides what is worth an alert.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Intent {
    /// Release it after some work. A long hold may mean that the work hangs.
    Release,
    /// Keep it for any length of time.
    Keep,
    /// Keep it by manual extensions, or let it expire.
    KeepOrLetExpire,
}

/// The phases come in this order. A lock that is lost skips `Releasing`.
enum Phase {
    Held {
        /// When the caller got the lock. `None` while the request still waits for further locks.
        /// Always `None` for a holder that means to keep its lock.
        since: Option<Moment>,
        /// The holder may let the lock expire.
        may_expire: bool,
        /// How many of the [`LONG_HOLDS`] have been logged.
        long_holds: u8,
        /// The timer for the next of those warnings.
        long_hold_timer: Option<Timer>,
        /// Counts the lock in the gauge of held locks, until this value is dropped.
        #[cfg(feature = "metrics")]
        _held_gauge: metrics::GaugeGuard,
    },
    /// The owner has released the lock or let it expire. The replies to the release, or a late call
    /// of the owner, may yet show that the lock was lost.
    Releasing {
        #[cfg(feature = "metrics")]
        held_for: Duration,
        /// The lock is being handed to another process by `detach`, which replaces the token in the
        /// key with a *ticket*. The release then finds no token, but that is no loss.
        is_detached: bool,
    },
    /// The end of the lock has been counted, as a release or as a loss.
    Counted,
}

impl HoldTelemetry {
    pub(super) fn begin() -> Self {
        Self {
            phase: Mutex::new(Phase::Held {
                since: None,
                may_expire: false,
                long_holds: 0,
                long_hold_timer: None,
                #[cfg(feature = "metrics")]
                _held_gauge: metrics::GaugeGuard::held(),
            }),
            section_span: OnceLock::new(),
        }
    }

    /// Later warnings about this lock are logged inside the span, for as long as it is in the slot.
    pub(crate) fn set_section_span(&self, span: &SpanSlot) {
        self.section_span.get_or_init(|| span.clone());
    }

    /// Sets the timer for the next warning about a long hold. Does nothing if the lease `current` ends
    /// before the warning is due, so that short locks don't pay for a timer. Each renewal calls
    /// this again.
    pub(super) fn schedule_long_hold_warning(&self, lease: &Arc<LeaseState>, current: Lease) {
        if let Phase::Held {
            since: Some(since),
            long_holds,
            long_hold_timer: long_hold_timer @ None,
            ..
        } = &mut *lock(&self.phase)
            && let Some(next) = LONG_HOLDS.get(usize::from(*long_holds))
            && since.after(next.after) < current.deadline()
        {
            let timer = *long_hold_timer.insert((since.after(next.after), new_timer_id()));
            let warning = Arc::new(LongHoldWarning(lease.clone()));
            lease.claim.set_timer(timer, warning.into());
        }
    }

    /// Notes that the timer for a long hold has fired, and returns the warning that is due.
    fn take_long_hold(&self) -> Option<&'static LongHold> {
        let Phase::Held {
            long_holds,
            long_hold_timer,
            ..
        } = &mut *lock(&self.phase)
        else {
            return None;
        };
        *long_hold_timer = None;
        *long_holds += 1;
        LONG_HOLDS.get(usize::from(*long_holds - 1))
    }

    /// Records that the lease has ended, and cancels the warning about a long hold. A loss is
    /// counted in the metrics now. A release is counted later, by [`report_release`], because the
    /// replies to the release may still show a loss.
    pub(super) fn end(&self, claim: &Claim, reason: &LossReason) {
        #[cfg(feature = "metrics")]
        let held_for = claim.masters().clock.now().since(claim.asked_at());
        let next = match reason {
            LossReason::Released => Phase::Releasing {
                #[cfg(feature = "metrics")]
                held_for,
                is_detached: false,
            },
            _ => Phase::Counted,
        };
        // Keep the old phase in `before`, so that it is dropped only after the mutex is unlocked.
        // Dropping it lowers the gauge of held locks. That may run the program's metrics recorder,
        // which must not run under our mutex (S28).
        let before = mem::replace(&mut *lock(&self.phase), next);
        debug_assert!(matches!(before, Phase::Held { .. }), "a lease ends once");
        if let Phase::Held {
            long_hold_timer: Some(timer),
            ..
        } = before
        {
            claim.masters().scheduler.cancel(timer);
        }
        #[cfg(feature = "metrics")]
        if *reason != LossReason::Released {
            count_end(reason, held_for);
        }
    }

    /// Counts the end of a released lock in the metrics, under `reason`. Returns `false`, and
    /// counts nothing, if the end was counted before: by an earlier call, or as a loss before the
    /// release.
    #[cfg_attr(not(feature = "metrics"), expect(unused_variables))]
    fn count_release(&self, reason: &LossReason) -> bool {
        let mut phase = lock(&self.phase);
        if !matches!(*phase, Phase::Releasing { .. }) {
            return false;
        }
        let releasing = mem::replace(&mut *phase, Phase::Counted);
        drop(phase);
        #[cfg(feature = "metrics")]
        if let Phase::Releasing { held_for, .. } = releasing {
            count_end(reason, held_for);
        }
        true
    }

    /// Notes that `detach` is handing the lock to another process, so that a release that finds no
    /// token is not reported as a loss. Call this after the lease has ended.
    pub(crate) fn set_detached(&self) {
        if let Phase::Releasing { is_detached, .. } = &mut *lock(&self.phase) {
            *is_detached = true;
        }
    }

    pub(super) fn may_expire(&self) -> bool {
        matches!(*lock(&self.phase), Phase::Held { may_expire, .. } if may_expire)
    }

    fn is_detached(&self) -> bool {
        matches!(*lock(&self.phase), Phase::Releasing { is_detached, .. } if is_detached)
    }
}

/// Starts measuring how long the lock is held, for the metrics and the warning about a long hold.
pub(crate) fn start_hold(lease: &Arc<LeaseState>, intent: Intent) {
    #[cfg(feature = "metrics")]
    if may_be_sampled(lease.masters().clock) {
        metrics::sample(lease);
    }
    if let Phase::Held {
        since, may_expire, ..
    } = &mut *lock(&lease.telemetry.phase)
    {
        *since = (intent == Intent::Release).then(|| lease.now());
        *may_expire = intent == Intent::KeepOrLetExpire;
    }
    lease
        .telemetry
        .schedule_long_hold_warning(lease, lease.lease());
}

/// Logs a warning about this lock, inside the tracing span of its section. If many warnings of the same
/// `kind` come at once, the later ones are only counted, and the count is logged.
pub(crate) fn warn(
    lease: &LeaseState,
    kind: IncidentKind,
    message: &'static str,
    reason: Option<String>,
) {
    let occurrence = Occurrence {
        kind,
        message,
        resource: as_text(lease.resource()),
        reason,
    };
    let coordinator = &lease.claim.coordinator;
    match lease.telemetry.section_span.get() {
        Some(span) => span.around(|| coordinator.warn(occurrence)),
        None => coordinator.warn(occurrence),
    }
}

/// Logs a loss that was noticed `late_by` after the deadline.
pub(super) fn log_loss(lease: &LeaseState, reason: &LossReason, late_by: Duration) {
    let is_auto_extended = lease.limits.is_auto_extended();
    // The monitor of an auto-extended lock notices the deadline on time, unless the process was
    // paused or overloaded.
    let paused_for = (is_auto_extended && late_by > SUSPENSION_POLL).then_some(late_by);
    if paused_for.is_some() {
        lease.forget_silence();
    }
    let faults = lease.extension_faults();
    let (summary, mut cause) = loss::describe(reason, faults, is_auto_extended, paused_for);
    if *reason == LossReason::Expired {
        let ttl = Rounded(lease.claim.ttl().as_duration());
        cause = format!("it was acquired with a TTL of {ttl}, and {cause}");
    }
    warn(lease, IncidentKind::Loss(summary), LOST, Some(cause));
}

/// Counts the end of a released lock in the metrics. If the replies to the release show that the
/// lock was already lost, pass them as `loss`, and the loss is logged too. Only the first call has
/// an effect.
pub(crate) fn report_release(lease: &LeaseState, loss: Option<RoundReport>) {
    let reason = loss.map_or(LossReason::Released, |report| LossReason::Gone { report });
    if lease.telemetry.count_release(&reason) && reason != LossReason::Released {
        log_loss(lease, &reason, Duration::ZERO);
    }
}

/// Logs and counts a lock that seemed to be left to expire, but that its holder still relies on.
/// Does nothing if the lock's end was counted already.
pub(crate) fn report_late_use(lease: &LeaseState) {
    if lease.telemetry.count_release(&LossReason::Expired) {
        log_loss(lease, &LossReason::Expired, Duration::ZERO);
    }
}

/// Logs and counts a lock that was lost in `detach`. `swaps` are the masters' replies to it.
pub(crate) fn report_failed_detach(lease: &LeaseState, swaps: &Replies) {
    let quorum = swaps.masters().settings.quorum;
    if quorum.is_blocked_by(swaps.refused().len()) {
        report_release(lease, Some(swaps.report()));
    } else if lease.telemetry.count_release(&LossReason::Expired) {
        let faults = swaps.report().extension_faults();
        let reason = format!("no quorum confirmed its ticket in time: {faults}");
        let kind = IncidentKind::Loss("locks were lost in `detach`");
        warn(lease, kind, LOST, Some(reason));
    }
}

/// Records in the metrics why a lease has ended, and how long the lock was held. Call this outside
/// of any mutex, because a thread-local recorder of the program runs within this call (S28).
#[cfg(feature = "metrics")]
fn count_end(reason: &LossReason, held: Duration) {
    let reason = reason.label();
    metrics::record(Measurement::LeaseEnd { reason, held });
}

#[cfg(feature = "metrics")]
pub(crate) fn count_extension(result: &Result<Duration, crate::ExtendError>) {
    let outcome = crate::ExtendError::label(result);
    metrics::record(Measurement::Extension { outcome });
}

/// Counts a release once its replies are in, and logs a loss if they show that the lock was already
/// lost. This matters if nobody awaits the release, as when a guard is dropped. `Guard::release`
/// normally reports first, and this report then has no effect.
impl ReleaseObserver for LeaseState {
    fn on_finished(&self, replies: &Replies, pending: &PendingRelease) {
        let masters = &**replies.masters();
        let quorum = masters.settings.quorum;
        let is_gone = quorum.is_blocked_by(replies.refused().len())
            && !self.telemetry.is_detached()
            && self.with_record(|record, _| {
                let times = (replies.started(), |master| replies.arrived(master));
                let verdict = ReleaseVerdict::NotHeld;
                record.timed_release_outcome(masters, times, pending, verdict, true)
                    == ReleaseOutcome::Gone
            });
        report_release(self, is_gone.then(|| replies.report()));
    }
}

/// The waker of the timer that logs the warning about a long hold.
struct LongHoldWarning(Arc<LeaseState>);

impl Wake for LongHoldWarning {
    fn wake(self: Arc<Self>) {
        let Self(lease) = &*self;
        let telemetry = &lease.telemetry;
        if !lease.remaining().is_zero()
            && let Some(due) = telemetry.take_long_hold()
        {
            warn(lease, IncidentKind::Other(due.summary), due.message, None);
            telemetry.schedule_long_hold_warning(lease, lease.lease());
        }
    }
}

/// Whether the metrics thread may read the lock's age. The answer is no in a simulation, and on a
/// test's clock while a `LeakDetector` is active. To read the age, the thread keeps the lease in
/// memory for a moment of real time. A test's paused clock can advance far in that moment, so the
/// detector would report the lease as leaked.
#[cfg(feature = "metrics")]
fn may_be_sampled(clock: Clock) -> bool {
    #[cfg(feature = "testing")]
    if !matches!(clock, Clock::System) && crate::LeakDetector::is_active() {
        return false;
    }
    !clock.is_simulated()
}

#[cfg(feature = "metrics")]
impl Sampled for LeaseState {
    /// Updates the age of the oldest held lock in `sample`, or ends this lease if it has expired.
    /// The metrics thread calls this periodically.
    fn add_to(&self, sample: &mut Sample) {
        // Enter the lock's runtime, because with in-memory masters the time comes from that
        // runtime's clock.
        let _entered = self.masters().runtime.enter();
        let now = self.now();
        if self.lease().is_valid(now) {
            if let Phase::Held { since, .. } = *lock(&self.telemetry.phase) {
                sample.oldest_lock = sample.oldest_lock.max(now.since(since.unwrap_or(now)));
            }
        } else if matches!(self.masters().clock, Clock::System) {
            // End the expired lease here, because a holder that hangs would never report the loss.
            // With a test's clock this thread changes nothing, so that the test stays repeatable.
            self.end(self.reason_for_expiry());
        }
    }
}
