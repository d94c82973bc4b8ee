//! The state of a held lock: its deadline, and the reason once it is lost. Shared by the guard, its
//! handles and the [monitor].

mod auto_extend;
mod check;
mod deadline;
mod extend;
mod faults;
mod limit;
mod loss;
mod min_hold;
mod monitor;
mod monitor_schedule;
mod reserve;
mod stale;
pub(crate) mod target;
mod telemetry;
mod upkeep;

use std::future::{Future, poll_fn};
use std::mem;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::task::Poll;
use std::time::Duration;

use tokio::runtime::{self, Handle};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

pub(crate) use self::deadline::expiring;
pub use self::faults::ExtensionFaults;
use self::faults::ExtensionLog;
use self::limit::ExtensionLimit;
pub use self::loss::LossReason;
use self::monitor_schedule::MonitorSchedule;
pub(crate) use self::reserve::reserve;
use self::telemetry::HoldTelemetry;
#[cfg(feature = "metrics")]
pub(crate) use self::telemetry::count_extension;
use crate::coordinator::Masters;
use crate::core::record::{Extension, LockRecord};
use crate::core::{Lease, MasterSet, Moment, Terms};
use crate::error::{LeaseTooShort, as_text};
use crate::round::claim::Claim;
use crate::round::release::Release;
use crate::runtime::incident::{IncidentKind, Occurrence};
use crate::runtime::log::{self, HoldersSpan};
use crate::runtime::mutex::lock;
use crate::settings::timing::LOSS_MARGIN;

/// The state of an acquired lock.
pub(crate) struct LeaseState {
    claim: Box<Claim>,
    resource: Arc<[u8]>,
    /// The runtime of the request, which is known to have a timer.
    requested_in: Option<runtime::Id>,
    state: Mutex<MutableState>,
    /// Notified when the lease ends, is shortened, or gets the extension that its holder waits for.
    changed: Notify,
    /// Notifies a running extension that a master has reported a change.
    suspect_added: Notify,
    /// The permit's number, if the lock is a semaphore permit.
    permit: OnceLock<usize>,
    repair_hook: OnceLock<RepairHook>,
    /// The guard owns the span, so that the span can close as soon as the guard is gone.
    holders_span: OnceLock<Weak<HoldersSpan>>,
}

/// Called for each master on which the lock was repaired.
type RepairHook = Box<dyn Fn(&Arc<Masters>, usize) + Send + Sync>;

/// The part of a [`LeaseState`] that its mutex protects.
struct MutableState {
    lease: Lease,
    /// Why the lease has ended. Once set, it never changes.
    loss: Option<LossReason>,
    limit: ExtensionLimit,
    /// The terms for automatic extensions. The monitor takes them out at its next run.
    auto_extend: Option<Box<Terms>>,
    /// The holder has called `reserve`, and waits for an extension. Cleared when the lease is
    /// renewed.
    wants_extension: bool,
    is_auto_extended: bool,
    /// The replies to the extensions since the lease was last renewed.
    extension_log: Option<Box<ExtensionLog>>,
    schedule: MonitorSchedule,
    telemetry: HoldTelemetry,
    lost_token: Option<CancellationToken>,
}

impl LeaseState {
    pub(crate) fn new(mut claim: Box<Claim>, resource: Arc<[u8]>, lease: Lease) -> Arc<Self> {
        claim.record_win(lease);
        let lease = Arc::new(Self {
            claim,
            resource,
            requested_in: Handle::try_current().ok().map(|runtime| runtime.id()),
            state: Mutex::new(MutableState {
                lease,
                loss: None,
                limit: ExtensionLimit::NONE,
                auto_extend: None,
                wants_extension: false,
                is_auto_extended: false,
                extension_log: None,
                schedule: MonitorSchedule::default(),
                telemetry: HoldTelemetry::begin(),
                lost_token: None,
            }),
            changed: Notify::new(),
            suspect_added: Notify::new(),
            permit: OnceLock::new(),
            repair_hook: OnceLock::new(),
            holders_span: OnceLock::new(),
        });
        // Some masters refused the lock, as in a tie, so it may be on a bare quorum. One master
        // that forgets it would then allow a second holder. The monitor sets the missing keys.
        if !lease.claim.refused_by().is_empty() {
            lease.start_monitor();
        }
        lease.monitor_if_pause_is_limited();
        lease
    }

    pub(crate) fn claim(&self) -> &Claim {
        &self.claim
    }

    pub(crate) fn resource(&self) -> &[u8] {
        &self.resource
    }

    pub(crate) fn masters(&self) -> &Arc<Masters> {
        self.claim.masters()
    }

    fn now(&self) -> Moment {
        self.masters().clock.now()
    }

    /// The time left of the lease. Zero in a forked child.
    pub(crate) fn remaining(&self) -> Duration {
        if self.masters().is_forked() {
            Duration::ZERO
        } else {
            self.validity()
        }
    }

    /// Like [`remaining`](Self::remaining) without the check for a fork, for a lease that this
    /// process has just acquired.
    pub(crate) fn validity(&self) -> Duration {
        self.lease().validity(self.now())
    }

    pub(crate) fn set_permit(&self, number: usize) {
        self.permit.get_or_init(|| number);
    }

    pub(crate) fn permit(&self) -> Option<usize> {
        self.permit.get().copied()
    }

    /// Sets a hook that restores related keys wherever the lock is repaired. Only the first call
    /// has an effect.
    pub(crate) fn set_repair_hook(
        &self,
        hook: impl Fn(&Arc<Masters>, usize) + Send + Sync + 'static,
    ) {
        self.repair_hook.get_or_init(|| Box::new(hook));
    }

    /// Fails unless the lease is valid, and at least `wanted` is left of it.
    pub(crate) fn ensure(&self, wanted: Duration) -> Result<(), LeaseTooShort> {
        let remaining = self.remaining();
        if remaining < wanted || remaining.is_zero() {
            return Err(LeaseTooShort { remaining, wanted });
        }
        Ok(())
    }

    /// The timeout of a background round. A quarter of the remaining lease leaves time for retries.
    fn background_timeout(&self, masters: &Masters) -> Duration {
        let left = self.lease().validity(self.now());
        masters
            .long_timeout(self.claim.ttl().as_duration())
            .max(left / 4)
            .min(left.saturating_sub(LOSS_MARGIN))
    }

    /// Reads or changes the lock's record, at the present time.
    pub(crate) fn with_record<T>(&self, apply: impl FnOnce(&mut LockRecord, Moment) -> T) -> T {
        self.claim.with_record(|record| apply(record, self.now()))
    }

    /// Makes the monitor set the key on these masters soon.
    fn request_repair(self: &Arc<Self>, lacking: MasterSet) {
        for master in lacking.iter() {
            self.start_monitor();
            let masters = self.claim.background_masters();
            masters.watches.on_changed(master, &self.claim.key);
        }
    }

    /// Why the lease is over, or `None` while it lasts. Ends the lease if its deadline has come. A
    /// forked child always gets `Expired` without locking the mutex, which a thread of the parent
    /// may have held at the fork.
    pub(crate) fn loss(&self) -> Option<LossReason> {
        if self.masters().is_forked() {
            Some(LossReason::Expired)
        } else {
            self.expire_if_due().err()
        }
    }

    /// Starts automatic extension. It runs for `max_hold` from now, while the last beat is more
    /// recent than `heartbeat`.
    pub(crate) fn extend_automatically(
        self: &Arc<Self>,
        terms: Terms,
        max_hold: Duration,
        heartbeat: Duration,
    ) {
        let mut state = self.state();
        state.limit = ExtensionLimit::new(self.now(), max_hold, heartbeat);
        state.auto_extend = Some(Box::new(terms));
        state.is_auto_extended = true;
        drop(state);
        self.wake_monitor();
        self.start_monitor();
    }

    /// Records a heartbeat. After the deadline it has no effect, not even on the reason of the
    /// loss.
    pub(crate) fn beat(self: &Arc<Self>) {
        if self.loss().is_some() {
            return;
        }
        let mut state = self.state();
        // Read the time under the mutex: if the monitor has found the beat overdue, this call does
        // too, and wakes the monitor.
        let resumes = state.limit.beat(self.now());
        drop(state);
        if resumes {
            self.wake_monitor();
        }
    }

    /// Runs `work`, and drops it when the lease has ended. Dropping it cancels those of its
    /// commands that still wait to be sent or retried (S12).
    pub(crate) async fn unless_ended<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.until_ended() => None,
            done = work => Some(done),
        }
    }

    /// Waits until something else has ended the lease. That is checked at each poll.
    async fn until_ended(&self) {
        while self.state().loss.is_none() {
            let mut changed = pin!(self.changed.notified());
            poll_fn(|context| {
                let has_ended = self.state().loss.is_some();
                if has_ended {
                    Poll::Ready(())
                } else {
                    changed.as_mut().poll(context)
                }
            })
            .await;
        }
    }

    /// Spawns a task that outlives the caller's runtime.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.claim.background_runtime().spawn(task);
    }

    /// Returns the time until the loss must be reported. If none is left, ends the lease and
    /// returns the reason as the error.
    fn expire_if_due(&self) -> Result<Duration, LossReason> {
        let now = self.now();
        let left = {
            let state = self.state();
            match &state.loss {
                Some(loss) => return Err(loss.clone()),
                None => state.lease.validity(now).saturating_sub(LOSS_MARGIN),
            }
        };
        if left.is_zero() {
            Err(self.expire())
        } else {
            Ok(left)
        }
    }

    /// A token that is cancelled when the lease is over.
    pub(crate) fn lost_token(self: &Arc<Self>) -> CancellationToken {
        if self.masters().is_forked() {
            let token = CancellationToken::new();
            token.cancel();
            return token;
        }
        let mut state = self.state();
        let is_first_call = state.lost_token.is_none();
        let token = state.lost_token.get_or_insert_default().clone();
        drop(state);
        if self.loss().is_some() {
            token.cancel();
        } else if is_first_call {
            self.start_monitor();
            // Nobody polls a token, so a task ends the lease at its deadline.
            self.deadline_runtime().spawn(self.clone().lost());
        }
        token
    }

    /// The fencing token, if the lock is fenced (S16).
    pub(crate) fn fence(&self) -> Option<u64> {
        self.claim.fence
    }

    /// Ends the lease at the owner's request, and sends the release to all masters.
    pub(crate) fn release(self: &Arc<Self>) -> Release {
        self.lose(LossReason::Released);
        let mut release = self.claim.release();
        release.set_observer(self.clone());
        release
    }

    /// Releases the lock in the background, unless the owner has released it already.
    pub(crate) fn abandon(self: &Arc<Self>) {
        if self.masters().is_forked() {
            // A thread of the parent may have had the state locked when this process was forked.
            return;
        }
        self.lose(LossReason::Released);
        if let Some(mut release) = self.claim.release_once() {
            release.set_observer(self.clone());
        }
    }

    /// Ends the lease because its deadline has come. Returns the reason of the loss.
    fn expire(&self) -> LossReason {
        let state = self.state();
        // A limit that was reached only after the deadline, during a suspension, is not the cause.
        let limit = state.limit.reached(self.now().min(state.lease.deadline()));
        drop(state);
        self.lose(limit.unwrap_or(LossReason::Expired))
    }

    /// Ends the lease and releases the remaining keys, unless the owner is releasing the lock. The
    /// owner's release must come first, because its replies show whether the lock was still held.
    fn lose_and_release(&self, reason: LossReason) {
        let first_reason = self.lose(reason);
        if first_reason != LossReason::Released {
            self.claim.release_lost();
        }
    }

    /// Ends the lease and notifies all who wait for that. Returns `reason`, or the earlier reason
    /// if the lease was already over.
    pub(crate) fn lose(&self, reason: LossReason) -> LossReason {
        // The holder may exit as soon as it sees the loss, and must find the warning announced.
        // It may also drop its guard, so the guard's span is kept for the warning.
        let _kept =
            (reason != LossReason::Released).then(|| (log::announce(), self.holders_span()));
        let (lease, lost_token, schedule) = {
            let mut state = self.state();
            if let Some(before) = &state.loss {
                return before.clone();
            }
            state.loss = Some(reason.clone());
            let lease = mem::replace(&mut state.lease, Lease::until(Moment::default()));
            (
                lease,
                state.lost_token.clone(),
                mem::take(&mut state.schedule),
            )
        };
        self.end_monitoring(schedule);
        if let Some(token) = lost_token {
            token.cancel();
        }
        self.changed.notify_waiters();

        let end = match &reason {
            // The lease had expired unnoticed before the release.
            LossReason::Released if !lease.is_valid(self.now()) => &LossReason::Expired,
            reason => reason,
        };
        if *end != LossReason::Released {
            self.log_loss(end, self.now().since(lease.deadline()));
        }
        self.report_end_of_hold(end);
        reason
    }

    /// Logs a warning about this lock, or counts it if there are many of its kind.
    pub(crate) fn warn(&self, kind: IncidentKind, message: &'static str, reason: Option<String>) {
        let occurrence = Occurrence {
            kind,
            message,
            resource: as_text(self.resource()),
            reason,
        };
        let coordinator = &self.claim.coordinator;
        match self.holders_span() {
            Some(span) => span.around(|| coordinator.warn(occurrence)),
            None => coordinator.warn(occurrence),
        }
    }

    fn holders_span(&self) -> Option<Arc<HoldersSpan>> {
        self.holders_span.get()?.upgrade()
    }

    /// Puts later warnings about this lock into the current span, until the result is dropped.
    pub(crate) fn capture_span(&self) -> Option<Arc<HoldersSpan>> {
        let span = HoldersSpan::capture()?;
        self.holders_span.get_or_init(|| Arc::downgrade(&span));
        Some(span)
    }

    /// Moves the deadline to where a quorum confirmed it. Returns `false` if the lease is over.
    fn renew(self: &Arc<Self>, extension: &Extension, new: Lease) -> bool {
        let mut state = self.state();
        if state.loss.is_some() {
            return false;
        }
        state.extension_log = None;
        if !extension.replaces(state.lease, new) {
            return true;
        }
        let is_shorter = new.deadline() < state.lease.deadline();
        state.lease = new;
        self.schedule_long_hold_warning(&mut state);
        let was_wanted = mem::take(&mut state.wants_extension);
        drop(state);
        if is_shorter || was_wanted {
            self.changed.notify_waiters();
        }
        if is_shorter {
            self.wake_monitor();
        }
        true
    }

    pub(crate) fn lease(&self) -> Lease {
        self.state().lease
    }

    fn state(&self) -> MutexGuard<'_, MutableState> {
        lock(&self.state)
    }
}
