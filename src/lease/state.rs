//! The deadline of a held lock, and the end of its lease.

use std::future::{Future, poll_fn};
use std::mem;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::Poll;
use std::time::Duration;

use tokio::runtime::{self, Handle};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio_util::sync::CancellationToken;

use super::extension_log::{ExtensionFaults, ExtensionLog};
use super::limits::ExtensionLimits;
use super::loss::LossReason;
use super::monitor::{self, MonitorSchedule};
use super::streak::TokenUse;
use super::telemetry::{HoldTelemetry, log_loss};
use crate::coordinator::Masters;
use crate::core::record::{Extension, LockRecord};
use crate::core::{Lease, Moment, Refusal, Terms};
use crate::error::report::RoundReport;
use crate::error::{LeaseTooShort, LockError};
use crate::round::claim::Claim;
use crate::round::release::Release;
use crate::round::replies::Replies;
use crate::runtime::log;
use crate::runtime::mutex::lock;
use crate::settings::timing::LOSS_MARGIN;

/// A lock that this process has acquired. The guard, its handles and the monitor share one
/// `LeaseState`.
///
/// `status`, `limits`, `schedule` and `telemetry` have a mutex each. No code locks two of them at a
/// time, so they need no lock order.
pub(crate) struct LeaseState {
    /// The lock's key and token, and what is known about them on each master. Commands for the lock
    /// are sent through the claim.
    pub(super) claim: Box<Claim>,
    resource: Arc<[u8]>,
    /// The tokio runtime on which the lock was requested. The request has used timers, so this
    /// runtime is known to have them enabled.
    pub(super) request_runtime: Option<runtime::Id>,
    status: Mutex<Status>,
    /// Notified when the lease ends, is shortened, or gets the extension that its holder waits for.
    changed: Notify,
    /// The `max_hold` and heartbeat limits of automatic extension.
    pub(super) limits: ExtensionLimits,
    /// When the monitor, which does the lock's background work, runs next.
    pub(super) schedule: MonitorSchedule,
    pub(crate) telemetry: HoldTelemetry,
    /// The permit's number, if the lock is a semaphore permit.
    permit: OnceLock<u16>,
    repair_hook: OnceLock<RepairHook>,
    pub(super) token_use: TokenUse,
}

/// Called with the index of each master on which the lock's key was put back.
type RepairHook = Box<dyn Fn(&Arc<Masters>, usize) + Send + Sync>;

/// The deadline, and the facts that must change together with the deadline.
struct Status {
    /// The time until which the holder may rely on the lock. When `end` sets `loss`, it also moves
    /// this time into the past.
    lease: Lease,
    /// Why the lease has ended. Once set, the reason never changes.
    loss: Option<LossReason>,
    /// The holder has called `reserve`, and waits for an extension. Cleared when the lease is
    /// renewed.
    wants_extension: bool,
    /// The end of the time for which the holder has called `reserve`.
    reserved_until: Moment,
    /// The replies to the extensions since the lease was last renewed.
    extension_log: Option<Box<ExtensionLog>>,
    /// The token of `Guard::lost_token`, once somebody has asked for it. `end` cancels the token.
    cancel_on_end: Option<CancellationToken>,
}

// Creating the state, and access to the parts that stay the same while the lock is held.
impl LeaseState {
    /// Creates the state of a lock that was just acquired. `claim` has the lock's key and token,
    /// and `lease` has its first deadline.
    pub(crate) fn new(mut claim: Box<Claim>, resource: Arc<[u8]>, lease: Lease) -> Arc<Self> {
        claim.record_win(lease);
        let lease = Arc::new(Self {
            claim,
            resource,
            request_runtime: Handle::try_current().ok().map(|runtime| runtime.id()),
            status: Mutex::new(Status {
                lease,
                loss: None,
                wants_extension: false,
                reserved_until: Moment::default(),
                extension_log: None,
                cancel_on_end: None,
            }),
            changed: Notify::new(),
            limits: ExtensionLimits::default(),
            schedule: MonitorSchedule::default(),
            telemetry: HoldTelemetry::begin(),
            permit: OnceLock::new(),
            repair_hook: OnceLock::new(),
            token_use: TokenUse::default(),
        });
        monitor::start_if_at_risk(&lease);
        lease
    }

    /// The lock's key and token, and what is known about them on each master.
    pub(crate) fn claim(&self) -> &Claim {
        &self.claim
    }

    pub(crate) fn resource(&self) -> &[u8] {
        &self.resource
    }

    pub(crate) fn masters(&self) -> &Arc<Masters> {
        self.claim.masters()
    }

    pub(super) fn now(&self) -> Moment {
        self.masters().clock.now()
    }

    /// The TTL, drift and minimum validity with which the lock was acquired.
    pub(super) fn terms(&self) -> Terms {
        let ttl = self.claim.ttl().as_duration();
        let terms = self.masters().settings.terms(ttl);
        terms.expect("the request has checked its TTL")
    }

    /// The fencing token, if the lock is fenced (S16).
    pub(crate) fn fence(&self) -> Option<u64> {
        self.claim.fence
    }

    /// Stores which permit of a semaphore this lock is. Only the first call has an effect.
    pub(crate) fn set_permit(&self, number: u16) {
        self.permit.get_or_init(|| number);
    }

    pub(crate) fn permit(&self) -> Option<u16> {
        self.permit.get().copied()
    }

    /// Sets a hook that is called for each master on which the lock's key is put back, for example
    /// after a restart. The hook restores related keys there, such as the key with which `once`
    /// records that a job has run. Only the first call has an effect.
    pub(crate) fn set_repair_hook(
        &self,
        hook: impl Fn(&Arc<Masters>, usize) + Send + Sync + 'static,
    ) {
        self.repair_hook.get_or_init(|| Box::new(hook));
    }

    pub(super) fn repair_hook(&self) -> Option<&RepairHook> {
        self.repair_hook.get()
    }

    /// Calls `apply` with the lock's record and the current time. The record stores what is known
    /// about the key on each master.
    pub(crate) fn with_record<T>(&self, apply: impl FnOnce(&mut LockRecord, Moment) -> T) -> T {
        self.claim.with_record(|record| apply(record, self.now()))
    }

    /// Spawns a task on the library's background runtime, so that the task goes on even if the
    /// caller's runtime ends.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.claim.background_runtime().spawn(task);
    }

    fn status(&self) -> MutexGuard<'_, Status> {
        lock(&self.status)
    }
}

// The deadline, and how extensions move it.
impl LeaseState {
    /// The current lease, which is only a deadline. That deadline is in the past once `end` has
    /// run.
    pub(crate) fn lease(&self) -> Lease {
        self.status().lease
    }

    /// The time until the deadline. Zero in a forked child, because the lock belongs to the parent
    /// (S17).
    pub(crate) fn remaining(&self) -> Duration {
        if self.masters().is_forked() {
            Duration::ZERO
        } else {
            self.validity()
        }
    }

    /// The time until only the setting `min_validity` is left of the lease. For a new lease, that is
    /// [`Terms::window`] minus the time that its round took.
    pub(crate) fn spare_validity(&self) -> Duration {
        let min_validity = self.masters().settings.min_validity;
        self.validity().saturating_sub(min_validity)
    }

    /// Like [`remaining`](Self::remaining), but saves the system call that checks for a fork. Use
    /// this only where the lease is known to belong to this process.
    pub(crate) fn validity(&self) -> Duration {
        self.lease().validity(self.now())
    }

    /// Fails unless the lease is valid, and lasts for at least `wanted` from now.
    pub(crate) fn ensure(&self, wanted: Duration) -> Result<(), LeaseTooShort> {
        let remaining = self.remaining();
        if remaining < wanted || remaining.is_zero() {
            return Err(LeaseTooShort { remaining, wanted });
        }
        Ok(())
    }

    /// Marks the lock request as failed, and returns its error. Call this if the lease has run out
    /// before the caller got the lock, for example while the request waited for further locks.
    pub(crate) fn refuse_as_too_late(&self) -> LockError {
        let (claim, terms) = (&self.claim, self.terms());
        claim.refused(Refusal::TooLate, claim.report(), &self.resource, terms)
    }

    /// Fails the lock request, and returns its error, if no more than the setting `min_validity` is
    /// left of the lease. Returns `None` if enough is left.
    pub(crate) fn refuse_if_used_up(&self) -> Option<LockError> {
        let is_used_up = self.spare_validity().is_zero();
        is_used_up.then(|| self.refuse_as_too_late())
    }

    /// Starts automatic extension, which goes on for `max_hold` from now. Extensions pause while
    /// the holder has not called `beat` within the timeout `heartbeat`.
    pub(crate) fn extend_automatically(self: &Arc<Self>, max_hold: Duration, heartbeat: Duration) {
        self.limits.start(self.now(), max_hold, heartbeat);
        monitor::run_soon(self);
    }

    /// Records a heartbeat, and resumes automatic extension if the heartbeat was overdue. After the
    /// deadline a heartbeat changes nothing, not even the reason for the loss.
    pub(crate) fn beat(self: &Arc<Self>) {
        if self.loss().is_none() && self.limits.beat(self.masters().clock) {
            monitor::run_soon(self);
        }
    }

    /// Whether `max_hold` and the heartbeat allow another extension (S12).
    pub(super) fn may_extend(&self) -> bool {
        self.limits.reached(self.now()).is_none()
    }

    /// Asks the monitor for an extension, unless the lease lasts until `deadline` already. Returns
    /// whether the caller has to wait for that extension.
    pub(super) fn request_extension(self: &Arc<Self>, deadline: Moment) -> bool {
        let mut status = self.status();
        if status.lease.deadline() >= deadline {
            return false;
        }
        let has_asked = mem::replace(&mut status.wants_extension, true);
        drop(status);
        if !has_asked {
            self.schedule.run_now(self);
        }
        true
    }

    /// Notes that the holder has been promised this much time for its next step.
    pub(super) fn record_reservation(&self, reserved: Duration) {
        let end = self.now().after(reserved);
        let mut status = self.status();
        status.reserved_until = status.reserved_until.max(end);
    }

    /// Notes that the steps for which time was reserved are over.
    pub(crate) fn end_reservation(&self) {
        if !self.masters().is_forked() {
            self.status().reserved_until = Moment::default();
        }
    }

    /// Makes the release leave the key in place until the reserved time is over, because a write of
    /// the holder may still be under way (S17). Does nothing if the lock is lost.
    fn keep_reserved(&self) {
        let status = self.status();
        let end = status.reserved_until.min(status.lease.deadline());
        drop(status);
        let drift = self.masters().settings.drift;
        self.with_record(|record, now| record.hold_until(end, drift, now));
    }

    /// Whether the holder has called `reserve`, and still waits for the extension.
    pub(super) fn wants_extension(&self) -> bool {
        self.status().wants_extension
    }

    /// Applies a successful `extension`: replaces the lease with `new`, which a quorum has
    /// confirmed. Returns `false` if the lease is over, because no extension revives a lease.
    pub(super) fn renew(self: &Arc<Self>, extension: &Extension, new: Lease) -> bool {
        let mut status = self.status();
        if status.loss.is_some() {
            return false;
        }
        status.extension_log = None;
        // Keep the current lease if a concurrent extension has renewed it to a later deadline.
        if !extension.replaces(status.lease, new) {
            return true;
        }
        let is_shorter = new.deadline() < status.lease.deadline();
        status.lease = new;
        let was_wanted = mem::take(&mut status.wants_extension);
        drop(status);
        // Wake a waiting holder only if necessary. Its timer is set to the old deadline, which is
        // too late if the lease got shorter. If the lease got longer, the timer merely fires early.
        // A holder in `reserve` waits for this very renewal.
        if is_shorter || was_wanted {
            self.changed.notify_waiters();
        }
        self.telemetry.schedule_long_hold_warning(self, new);
        if is_shorter && self.schedule.is_started() {
            monitor::run_soon(self);
        }
        true
    }

    /// Adds the replies that an extension has received so far to the extension log. `sets` are the
    /// replies to the `SET`s that were sent first, to put missing keys back. `window` is the time that
    /// the extension may take.
    pub(super) fn record_extension_replies(
        &self,
        replies: &Replies,
        sets: Option<&Replies>,
        window: Duration,
    ) {
        let faults = ExtensionLog::faults_of(replies, sets);
        let mut status = self.status();
        if status.loss.is_none() {
            let deadline = status.lease.deadline();
            let log = &mut status.extension_log;
            log.get_or_insert_with(|| ExtensionLog::new(deadline, faults.len()).into())
                .record(replies, faults, window);
        }
    }

    /// Stops counting unanswered extensions as faults of the masters. Call this after the process
    /// was paused: it could not read replies then, so the masters may not be to blame.
    pub(super) fn forget_silence(&self) {
        if let Some(log) = &mut self.status().extension_log {
            log.forget_silence();
        }
    }

    /// Why each master has failed to extend the lock. `None` if no master has failed an extension
    /// since the lease was last renewed.
    pub(crate) fn extension_faults(&self) -> Option<ExtensionFaults> {
        if self.masters().is_forked() {
            return None;
        }
        let status = self.status();
        let (log, has_ended) = (status.extension_log.clone()?, status.loss.is_some());
        // The report is built outside of the mutex.
        drop(status);
        log.report(&self.claim, has_ended)
    }

    /// Adds the faults of the extensions to `report`, so that an error about the loss can name its
    /// cause.
    pub(crate) fn explain_loss(&self, mut report: RoundReport) -> RoundReport {
        report.extensions = self.extension_faults().map(|faults| faults.report.into());
        report
    }
}

// The end of a lease.
impl LeaseState {
    /// Ends the lease, wakes all who wait for that, and stops the background work. Returns `reason`,
    /// or the earlier reason if the lease was already over.
    pub(crate) fn end(&self, reason: LossReason) -> LossReason {
        // The holder can see the loss before `log_loss` is called below, and may exit the process
        // at once. `announce` makes an exit wait for the warning.
        let _announced = (reason != LossReason::Released).then(log::announce);
        let mut status = self.status();
        if let Some(earlier) = &status.loss {
            return earlier.clone();
        }
        status.loss = Some(reason.clone());
        let lease = mem::replace(&mut status.lease, Lease::until(Moment::default()));
        let cancel_on_end = status.cancel_on_end.clone();
        drop(status);

        self.schedule.stop(&self.claim);
        if let Some(token) = cancel_on_end {
            token.cancel();
        }
        self.changed.notify_waiters();

        let is_left_to_expire = || self.telemetry.may_expire() && self.extension_faults().is_none();
        let reported = match &reason {
            LossReason::Expired if is_left_to_expire() => &LossReason::Released,
            // The lease had expired unnoticed before the release, so log and count a loss.
            LossReason::Released if !lease.is_valid(self.now()) && !is_left_to_expire() => {
                &LossReason::Expired
            }
            reason => reason,
        };
        if *reported != LossReason::Released {
            log_loss(self, reported, self.now().since(lease.deadline()));
        }
        self.telemetry.end(&self.claim, reported);
        reason
    }

    /// Ends the lease at the owner's request, and sends the release to all masters.
    pub(crate) fn release(self: &Arc<Self>) -> Release {
        self.end(LossReason::Released);
        let mut release = self.claim.release();
        release.set_observer(self.clone());
        release.delay_exit();
        release
    }

    /// Ends the lease and releases the lock without waiting for the replies, as when the guard is
    /// dropped. The key stays for any reserved time. Does nothing if the owner has released the lock.
    pub(crate) fn release_in_background(self: &Arc<Self>) {
        if self.masters().is_forked() {
            // The lock belongs to the parent. Besides, a thread of the parent may have held one of
            // our mutexes at the fork, and nobody would unlock that mutex here.
            return;
        }
        self.keep_reserved();
        self.end(LossReason::Released);
        if let Some(mut release) = self.claim.release_once() {
            release.set_observer(self.clone());
            release.delay_exit();
        }
    }

    /// Ends the lease of a lost lock, and deletes the key from the masters that still have it.
    ///
    /// Sends nothing if the owner is already releasing the lock. The replies to the owner's release
    /// show whether the lock was still held. If this call deleted the key first, those replies
    /// would wrongly show a loss.
    pub(super) fn end_and_release(&self, reason: LossReason) {
        if self.end(reason) != LossReason::Released {
            self.claim.release_lost();
        }
    }

    /// Ends the lease if its deadline is at most [`LOSS_MARGIN`] away, so that the holder stops in
    /// time. While the lease lasts, returns `Ok` with the time left, minus that margin. Once the
    /// lease is over, returns `Err` with the reason.
    pub(super) fn expire_if_due(&self) -> Result<Duration, LossReason> {
        let now = self.now();
        let status = self.status();
        if let Some(loss) = &status.loss {
            return Err(loss.clone());
        }
        let left = status.lease.validity(now).saturating_sub(LOSS_MARGIN);
        drop(status);
        if left.is_zero() {
            Err(self.end(self.reason_for_expiry()))
        } else {
            Ok(left)
        }
    }

    /// The reason to report for a lease that has come to its deadline. That is `MaxHold` or
    /// `MissedHeartbeat` if such a limit has stopped the extensions, and otherwise `Expired`.
    pub(super) fn reason_for_expiry(&self) -> LossReason {
        // Check the limits as of the deadline, if that has passed. A suspended process gets here
        // late, and a limit that was reached only after the deadline did not cause the loss.
        let expired_at = self.now().min(self.lease().deadline());
        self.limits
            .reached(expired_at)
            .unwrap_or(LossReason::Expired)
    }

    /// Why the lease is over, or `None` while the lease lasts. If the deadline is a few
    /// milliseconds away or past, this call ends the lease, through [`Self::expire_if_due`]. A
    /// forked child always gets `Expired` without locking the mutex, which a thread of the parent
    /// may have held at the fork.
    pub(crate) fn loss(&self) -> Option<LossReason> {
        if self.masters().is_forked() {
            Some(LossReason::Expired)
        } else {
            self.expire_if_due().err()
        }
    }

    /// Completes when the lease ends, is shortened, or gets the extension that its holder waits for.
    pub(super) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// Returns the cancellation token that `end` cancels, and whether this call has created the
    /// token.
    pub(super) fn cancel_on_end_token(&self) -> (CancellationToken, bool) {
        let token = &mut self.status().cancel_on_end;
        let is_new = token.is_none();
        (token.get_or_insert_default().clone(), is_new)
    }

    /// Runs `work`, but drops it and returns `None` as soon as the lease has ended. If `work` is an
    /// extension, dropping it cancels its unsent commands, so that no key is extended after the end
    /// (S12).
    pub(crate) async fn unless_ended<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.until_ended() => None,
            done = work => Some(done),
        }
    }

    /// Waits until the lease has ended, but never ends the lease itself. `loss` is read at each
    /// poll, because `end` sets `loss` a moment before it notifies.
    async fn until_ended(&self) {
        while self.status().loss.is_none() {
            let mut changed = pin!(self.changed());
            poll_fn(|context| {
                if self.status().loss.is_some() {
                    return Poll::Ready(());
                }
                changed.as_mut().poll(context)
            })
            .await;
        }
    }
}
