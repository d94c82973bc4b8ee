//! Tells the log and the metrics how long a lock is held, and how it ends.

use std::mem;
use std::sync::Arc;
use std::task::Wake;
use std::time::Duration;

use super::{LeaseState, LossReason, MutableState};
use crate::core::record::{PendingRelease, ReleaseOutcome};
use crate::core::{Moment, ReleaseVerdict};
use crate::error::report::RoundReport;
#[cfg(feature = "metrics")]
use crate::metrics::{self, Measurement, Sample, Sampled};
use crate::round::release::ReleaseObserver;
use crate::round::replies::Replies;
#[cfg(feature = "metrics")]
use crate::runtime::clock::Clock;
use crate::runtime::incident::IncidentKind;
use crate::runtime::scheduler::{Timer, new_timer_id};
use crate::settings::timing::LONG_HOLD;

/// What the log and the metrics need to know about one held lock. Protected by the lease's mutex.
pub(super) struct HoldTelemetry {
    /// When the caller got the lock. `None` for a leader, and while the request still waits for
    /// further locks.
    held_since: Option<Moment>,
    /// The timer for the warning about a long hold. It stays set after it has fired, so that each
    /// lock is logged only once.
    long_hold_timer: Option<Timer>,
    /// The lock was released, and the replies may yet show that it was lost before.
    awaits_release_replies: bool,
    /// The lock is being handed over: a ticket replaces its token, so a release that finds no token
    /// is not a loss.
    is_detached: bool,
    /// Counts this lock in the gauge of held locks until it is dropped.
    #[cfg(feature = "metrics")]
    held_gauge: Option<metrics::GaugeGuard>,
    #[cfg(feature = "metrics")]
    held_for: Duration,
}

impl HoldTelemetry {
    pub(super) fn begin() -> Self {
        Self {
            held_since: None,
            long_hold_timer: None,
            awaits_release_replies: false,
            is_detached: false,
            #[cfg(feature = "metrics")]
            held_gauge: Some(metrics::GaugeGuard::held()),
            #[cfg(feature = "metrics")]
            held_for: Duration::ZERO,
        }
    }
}

impl LeaseState {
    /// A sample keeps the lease alive for a moment of real time, which is long on a test's clock.
    /// A leak detector would take that for a leak.
    #[cfg(feature = "metrics")]
    fn may_be_sampled(&self) -> bool {
        let clock = self.masters().clock;
        #[cfg(feature = "testing")]
        if !matches!(clock, Clock::System) && crate::LeakDetector::is_active() {
            return false;
        }
        !clock.is_simulated()
    }

    /// Starts measuring how long the lock is held, for the metrics and the warning about a long
    /// hold.
    pub(crate) fn start_hold_timer(self: &Arc<Self>) {
        #[cfg(feature = "metrics")]
        if self.may_be_sampled() {
            metrics::sample(self);
        }
        let mut state = self.state();
        state.telemetry.held_since = Some(self.now());
        self.schedule_long_hold_warning(&mut state);
    }

    /// Sets the timer for the warning about a long hold, but only once the lease lasts beyond that
    /// time. Short locks thus avoid the cost of a timer.
    pub(super) fn schedule_long_hold_warning(self: &Arc<Self>, state: &mut MutableState) {
        let Some(due) = state
            .telemetry
            .held_since
            .map(|held_since| held_since.after(LONG_HOLD))
        else {
            return;
        };
        if state.telemetry.long_hold_timer.is_none() && due < state.lease.deadline() {
            let timer = *state
                .telemetry
                .long_hold_timer
                .insert((due, new_timer_id()));
            self.wake_at(timer, Arc::new(LongHoldWarning(self.clone())).into());
        }
    }

    /// Cancels the warning about a long hold, and updates the metrics. Called once, when the lease
    /// ends. A release is counted later, by `report_release`.
    pub(super) fn report_end_of_hold(&self, end: &LossReason) {
        let is_released = matches!(end, LossReason::Released);
        let mut state = self.state();
        state.telemetry.awaits_release_replies = is_released;
        if let Some(timer) = state.telemetry.long_hold_timer {
            self.masters().scheduler.cancel(timer);
        }
        #[cfg(feature = "metrics")]
        {
            let _held_gauge = state.telemetry.held_gauge.take();
            drop(state);
            let held_for = self.now().since(self.claim.asked_at());
            self.state().telemetry.held_for = held_for;
            if !is_released {
                count_lease_end(end, held_for);
            }
        }
    }

    pub(crate) fn set_detached(&self) {
        self.state().telemetry.is_detached = true;
    }

    /// Reports the end of a released lock: as a loss, if there are replies that show one. Only the
    /// first call has an effect.
    pub(crate) fn report_release(&self, loss: Option<RoundReport>) {
        let end = loss.map_or(LossReason::Released, |report| LossReason::Gone { report });
        let is_first_report = self.count_release(&end);
        if is_first_report && end != LossReason::Released {
            self.log_loss(&end, Duration::ZERO);
        }
    }

    /// Logs and counts a lock that was lost in `detach`. `swaps` are the replies to the command
    /// that should have replaced its token.
    pub(crate) fn report_failed_detach(&self, swaps: &Replies) {
        let quorum = swaps.masters().settings.quorum;
        if quorum.is_blocked_by(swaps.refused().len()) {
            self.report_release(Some(swaps.report()));
            return;
        }
        let is_first_report = self.count_release(&LossReason::Expired);
        if is_first_report {
            let faults = swaps.report().extension_faults();
            let reason = format!("no quorum confirmed its ticket in time: {faults}");
            let kind = IncidentKind::Loss("locks were lost in `detach`");
            self.warn(kind, "a lock was lost", Some(reason));
        }
    }

    /// Counts how a released lock has ended. Returns `false` if its end was counted before.
    #[cfg_attr(not(feature = "metrics"), expect(unused_variables))]
    fn count_release(&self, end: &LossReason) -> bool {
        let is_first = mem::take(&mut self.state().telemetry.awaits_release_replies);
        #[cfg(feature = "metrics")]
        if is_first {
            let held_for = self.state().telemetry.held_for;
            count_lease_end(end, held_for);
        }
        is_first
    }
}

#[cfg(feature = "metrics")]
fn count_lease_end(end: &LossReason, held: Duration) {
    let reason = end.label();
    metrics::record(Measurement::LeaseEnd { reason, held });
}

#[cfg(feature = "metrics")]
pub(crate) fn count_extension(result: &Result<Duration, crate::ExtendError>) {
    let outcome = crate::ExtendError::label(result);
    metrics::record(Measurement::Extension { outcome });
}

/// Reports a loss that shows in the replies to a release that nobody awaits, such as that of a
/// dropped guard.
impl ReleaseObserver for LeaseState {
    fn on_finished(&self, replies: &Replies, pending: &PendingRelease) {
        let masters = &**replies.masters();
        let is_gone = masters
            .settings
            .quorum
            .is_blocked_by(replies.refused().len())
            && !self.state().telemetry.is_detached
            && self.with_record(|record, _| {
                let times = (replies.started(), |master| replies.arrived(master));
                let verdict = ReleaseVerdict::NotHeld;
                record.timed_release_outcome(masters, times, pending, verdict, true)
                    == ReleaseOutcome::Gone
            });
        self.report_release(is_gone.then(|| replies.report()));
    }
}

struct LongHoldWarning(Arc<LeaseState>);

impl Wake for LongHoldWarning {
    fn wake(self: Arc<Self>) {
        let Self(lease) = &*self;
        if !lease.remaining().is_zero() {
            let kind = IncidentKind::Other("locks have been held for a minute");
            lease.warn(kind, "a lock has been held for a minute", None);
        }
    }
}

#[cfg(feature = "metrics")]
impl Sampled for LeaseState {
    fn add_to(&self, sample: &mut Sample) {
        // Enter the lock's runtime, because with in-memory masters the time comes from that
        // runtime's clock.
        let _entered = self.masters().runtime.enter();
        let now = self.now();
        let state = self.state();
        if state.lease.is_valid(now) {
            let age = now.since(state.telemetry.held_since.unwrap_or(now));
            sample.oldest_lock = sample.oldest_lock.max(age);
        } else if matches!(self.masters().clock, Clock::System) {
            // End the expired lease here, because a holder that hangs would never report it. With a
            // test's clock, the sampler's thread must not change anything.
            drop(state);
            self.expire();
        }
    }
}
