//! Tells the log and the metrics how long a lock is held, and how it ends.

use std::mem;
use std::sync::Arc;
use std::task::Wake;
use std::time::Duration;

use super::{LeaseState, LossReason, State};
use crate::core::record::{PendingRelease, ReleaseOutcome};
use crate::core::{Moment, ReleaseVerdict};
#[cfg(feature = "metrics")]
use crate::metrics::{self, Sample, Sampled, Sampler};
use crate::report::RoundReport;
use crate::round::release::ReleaseObserver;
use crate::round::replies::Replies;
#[cfg(feature = "metrics")]
use crate::runtime::clock::Clock;
use crate::runtime::incident::IncidentKind;
use crate::runtime::scheduler::{Timer, new_timer_id};
use crate::timing::LONG_HOLD;

/// Protected by the lease's mutex.
pub(super) struct Hold {
    /// When the caller got the lock. `None` for a leader, and while the request still waits for
    /// further locks.
    since: Option<Moment>,
    /// It stays set after it has fired, so that a lock is logged once.
    warning: Option<Timer>,
    /// The lock was released, and the replies may yet show that it was lost before.
    awaits_replies: bool,
    /// A ticket replaces the token, so the release is expected to find none.
    is_detached: bool,
    #[cfg(feature = "metrics")]
    counted: Option<metrics::Counted>,
    #[cfg(feature = "metrics")]
    lasted: Duration,
}

impl Hold {
    pub(super) fn begin() -> Self {
        Self {
            since: None,
            warning: None,
            awaits_replies: false,
            is_detached: false,
            #[cfg(feature = "metrics")]
            counted: Some(metrics::Counted::held()),
            #[cfg(feature = "metrics")]
            lasted: Duration::ZERO,
        }
    }
}

impl LeaseState {
    /// Counts the lock's age from now.
    pub(crate) fn start_ageing(self: &Arc<Self>) {
        #[cfg(feature = "metrics")]
        if !self.masters().clock.is_simulated() {
            Sampler::of_process().add(self);
        }
        let mut state = self.state();
        state.hold.since = Some(self.now());
        self.schedule_long_hold_warning(&mut state);
    }

    /// Sets the timer once the lease reaches that far, so that short locks don't pay for one.
    pub(super) fn schedule_long_hold_warning(self: &Arc<Self>, state: &mut State) {
        let Some(due) = state.hold.since.map(|since| since.after(LONG_HOLD)) else {
            return;
        };
        if state.hold.warning.is_none() && due < state.lease.deadline() {
            let timer = *state.hold.warning.insert((due, new_timer_id()));
            self.schedule(timer, Arc::new(LongHoldWarning(self.clone())).into());
        }
    }

    /// Called once, when the lease is over.
    pub(super) fn end_hold(&self, end: &LossReason) {
        let is_released = matches!(end, LossReason::Released);
        let mut state = self.state();
        state.hold.awaits_replies = is_released;
        if let Some(timer) = state.hold.warning {
            self.masters().scheduler.cancel(timer);
        }
        #[cfg(feature = "metrics")]
        {
            let _counted = state.hold.counted.take();
            drop(state);
            let lasted = self.now().since(self.claim.asked_at());
            self.state().hold.lasted = lasted;
            if !is_released {
                metrics::ended(end.label(), lasted);
            }
        }
    }

    pub(crate) fn mark_detached(&self) {
        self.state().hold.is_detached = true;
    }

    /// Reports the end of a released lock: as a loss, if there are replies that show one. Only the
    /// first call has an effect.
    pub(crate) fn report_release(&self, loss: Option<RoundReport>) {
        let end = loss.map_or(LossReason::Released, |report| LossReason::Gone { report });
        if self.count_release(&end) && end != LossReason::Released {
            self.log_loss(&end, Duration::ZERO);
        }
    }

    /// Reports the loss of a lock whose token these swaps have failed to replace with a ticket.
    pub(crate) fn report_failed_detach(&self, swaps: &Replies) {
        let quorum = swaps.masters().settings.quorum;
        if quorum.is_blocked_by(swaps.refused().len()) {
            self.report_release(Some(swaps.report()));
        } else if self.count_release(&LossReason::Expired) {
            let faults = swaps.report().extension_faults();
            let reason = format!("no quorum confirmed its ticket in time: {faults}");
            let kind = IncidentKind("locks lost in `detach`");
            self.warn(kind, "a lock was lost", Some(reason));
        }
    }

    /// Counts how a released lock has ended. Returns `false` if its end was counted before.
    #[cfg_attr(not(feature = "metrics"), expect(unused_variables))]
    fn count_release(&self, end: &LossReason) -> bool {
        let is_first = mem::take(&mut self.state().hold.awaits_replies);
        #[cfg(feature = "metrics")]
        if is_first {
            let lasted = self.state().hold.lasted;
            metrics::ended(end.label(), lasted);
        }
        is_first
    }
}

/// Judges a release that nobody has awaited, such as that of a dropped guard.
impl ReleaseObserver for LeaseState {
    fn on_finished(&self, replies: &Replies, pending: &PendingRelease) {
        let masters = &**replies.masters();
        let is_gone = masters
            .settings
            .quorum
            .is_blocked_by(replies.refused().len())
            && !self.state().hold.is_detached
            && self.with_record(|record, now| {
                let times = (replies.started(), now);
                let verdict = ReleaseVerdict::NotHeld;
                record.release_outcome(masters, times, pending, verdict, true)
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
            let kind = IncidentKind("locks newly held for a minute");
            lease.warn(kind, "a lock has been held for a minute", None);
        }
    }
}

#[cfg(feature = "metrics")]
impl Sampled for LeaseState {
    fn add_to(&self, sample: &mut Sample) {
        // In-memory masters go by the clock of this runtime.
        let _entered = self.masters().runtime.enter();
        let now = self.now();
        let state = self.state();
        if state.lease.is_valid(now) {
            let age = now.since(state.hold.since.unwrap_or(now));
            sample.oldest_lock = sample.oldest_lock.max(age);
        } else if matches!(self.masters().clock, Clock::System) {
            // A holder that hangs would never notice. On a test's clock, this thread only reads.
            drop(state);
            self.expire();
        }
    }
}
