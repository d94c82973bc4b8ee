//! The state of a held lock: its deadline, and the reason once it is lost. Shared by the guard, its handles and the [monitor].

mod alarm;
mod auto_extend;
mod expiring;
mod extend;
mod faults;
mod hold;
mod limit;
mod loss;
mod min_hold;
mod monitor;
mod reserve;
mod stale;
pub(crate) mod target;
mod upkeep;

use std::future::{Future, poll_fn};
use std::mem;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::Poll;
use std::time::Duration;

use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use self::alarm::Alarm;
pub(crate) use self::expiring::expiring;
pub use self::faults::ExtensionFaults;
use self::faults::Unrenewed;
use self::hold::Hold;
use self::limit::ExtensionLimit;
pub use self::loss::LossReason;
pub(crate) use self::reserve::reserve;
use crate::coordinator::Masters;
use crate::core::record::{Extension, LockRecord};
use crate::core::{Lease, MasterSet, Moment, Terms};
use crate::error::{LeaseTooShort, as_text};
use crate::round::claim::Claim;
use crate::round::release::Release;
use crate::runtime::incident::{IncidentKind, Occurrence};
use crate::runtime::mutex::lock;
use crate::timing::LOSS_MARGIN;

/// The state of an acquired lock.
pub(crate) struct LeaseState {
    claim: Box<Claim>,
    resource: Arc<[u8]>,
    state: Mutex<State>,
    /// Notified when the lease ends, is shortened, or gets the extension that its holder waits for.
    changed: Notify,
    /// Notifies a running extension that a master has reported a change.
    has_suspects: Notify,
    /// The permit's number, if the lock is a semaphore permit.
    permit: OnceLock<usize>,
    on_repair: OnceLock<RepairHook>,
}

/// Called for each master on which the lock was repaired.
type RepairHook = Box<dyn Fn(&Arc<Masters>, usize) + Send + Sync>;

struct State {
    lease: Lease,
    /// Why the lease is over. Once it is, it stays so.
    loss: Option<LossReason>,
    limit: ExtensionLimit,
    /// The terms of automatic extension, until the monitor takes them.
    auto_extend: Option<Box<Terms>>,
    /// The holder waits for an extension, so one is due until the lease is renewed.
    wants_extension: bool,
    is_auto_extended: bool,
    /// The replies to the extensions since the lease was last renewed.
    unrenewed: Option<Box<Unrenewed>>,
    alarm: Alarm,
    hold: Hold,
    lost_token: Option<CancellationToken>,
}

impl LeaseState {
    pub(crate) fn new(mut claim: Box<Claim>, resource: Arc<[u8]>, lease: Lease) -> Arc<Self> {
        claim.record_win(lease);
        let lease = Arc::new(Self {
            claim,
            resource,
            state: Mutex::new(State {
                lease,
                loss: None,
                limit: ExtensionLimit::NONE,
                auto_extend: None,
                wants_extension: false,
                is_auto_extended: false,
                unrenewed: None,
                alarm: Alarm::default(),
                hold: Hold::begin(),
                lost_token: None,
            }),
            changed: Notify::new(),
            has_suspects: Notify::new(),
            permit: OnceLock::new(),
            on_repair: OnceLock::new(),
        });
        // After a tie the lock is on a bare quorum, where one master that forgets it allows a second holder.
        if !lease.claim.refused_by().is_empty() {
            lease.monitor();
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
        match self.masters().is_forked() {
            true => Duration::ZERO,
            false => self.lease().validity(self.now()),
        }
    }

    pub(crate) fn set_permit(&self, number: usize) {
        self.permit.get_or_init(|| number);
    }

    pub(crate) fn permit(&self) -> Option<usize> {
        self.permit.get().copied()
    }

    /// Sets a hook that restores related keys wherever the lock is repaired. Only the first call has an effect.
    pub(crate) fn on_repair(&self, hook: impl Fn(&Arc<Masters>, usize) + Send + Sync + 'static) {
        self.on_repair.get_or_init(|| Box::new(hook));
    }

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
            .verdict_timeout(self.claim.ttl().as_duration())
            .max(left / 4)
            .min(left.saturating_sub(LOSS_MARGIN))
    }

    /// Reads or changes the lock's record, at the present time.
    pub(crate) fn with_record<T>(&self, apply: impl FnOnce(&mut LockRecord, Moment) -> T) -> T {
        self.claim.with_record(|record| apply(record, self.now()))
    }

    /// Makes the monitor set the key on these masters soon.
    fn request_repair(self: &Arc<Self>, some: MasterSet) {
        for master in some.iter() {
            self.monitor();
            let masters = self.claim.background_masters();
            masters.watches.on_changed(master, &self.claim.key);
        }
    }

    /// Why the lease is over, if it is. In a forked child it always is; a thread of the parent may have had the state locked.
    pub(crate) fn loss(&self) -> Option<LossReason> {
        match self.masters().is_forked() {
            true => Some(LossReason::Expired),
            false => self.expire_if_due().err(),
        }
    }

    /// Starts automatic extension. It runs for `max_hold` from now, while the last beat is more recent than `heartbeat`.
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
        self.monitor();
    }

    /// Records a heartbeat. After the deadline it has no effect, not even on the reason of the loss.
    pub(crate) fn beat(self: &Arc<Self>) {
        if self.loss().is_some() {
            return;
        }
        let mut state = self.state();
        // Read the time under the mutex: if the monitor has found the beat overdue, this call does too, and wakes the monitor.
        let resumes = state.limit.beat(self.now());
        drop(state);
        if resumes {
            self.wake_monitor();
        }
    }

    /// Waits until the lease is over (S11). The monitor detects the loss, so it does not matter how often this is polled.
    pub(crate) async fn lost(self: Arc<Self>) -> LossReason {
        if let Some(loss) = self.loss() {
            return loss;
        }
        self.monitor();
        self.until(|| self.expire_if_due().err()).await
    }

    /// Runs `work`, and drops it when the lease has ended. That cancels its commands that are queued or were refused (S12).
    pub(crate) async fn unless_ended<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.until(|| self.state().loss.as_ref().map(drop)) => None,
            done = work => Some(done),
        }
    }

    /// Waits until `find` returns something. It is called at each poll.
    async fn until<T>(&self, find: impl Fn() -> Option<T>) -> T {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            let found = poll_fn(|context| match find() {
                None => changed.as_mut().poll(context).map(|()| None),
                found => Poll::Ready(found),
            });
            if let Some(found) = found.await {
                return found;
            }
        }
    }

    /// Spawns a task that outlives the caller's runtime.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.claim.background_runtime().spawn(task);
    }

    /// Returns the time until the loss must be reported. If none is left, ends the lease and returns the reason as the error.
    fn expire_if_due(&self) -> Result<Duration, LossReason> {
        let now = self.now();
        let left = {
            let state = self.state();
            match &state.loss {
                Some(loss) => return Err(loss.clone()),
                None => state.lease.validity(now).saturating_sub(LOSS_MARGIN),
            }
        };
        match left.is_zero() {
            true => Err(self.expire()),
            false => Ok(left),
        }
    }

    /// A token that is cancelled when the lease is over.
    pub(crate) fn lost_token(self: &Arc<Self>) -> CancellationToken {
        let token = match self.masters().is_forked() {
            true => CancellationToken::new(),
            false => self.state().lost_token.get_or_insert_default().clone(),
        };
        match self.loss() {
            None => self.monitor(),
            Some(_) => token.cancel(),
        }
        token
    }

    /// The fencing token, if the lock is fenced (S16).
    pub(crate) fn fence(&self) -> Option<u64> {
        self.claim.fence
    }

    /// The owner's release.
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

    /// Ends the lease and releases the remaining keys, unless the owner is releasing the lock. The owner's release must come first,
    /// because its replies show whether the lock was still held.
    fn lose_and_release(&self, reason: LossReason) {
        if self.lose(reason) != LossReason::Released {
            self.claim.release_lost();
        }
    }

    /// Ends the lease and notifies all who wait for that. Returns `reason`, or the earlier reason if the lease was already over.
    pub(crate) fn lose(&self, reason: LossReason) -> LossReason {
        let (lease, lost_token, alarm) = {
            let mut state = self.state();
            if let Some(before) = &state.loss {
                return before.clone();
            }
            state.loss = Some(reason.clone());
            let lease = mem::replace(&mut state.lease, Lease::until(Moment::default()));
            (lease, state.lost_token.clone(), mem::take(&mut state.alarm))
        };
        self.end_monitoring(alarm);
        let end = match &reason {
            // The lease had expired unnoticed before the release.
            LossReason::Released if !lease.is_valid(self.now()) => &LossReason::Expired,
            reason => reason,
        };
        if *end != LossReason::Released {
            self.log_loss(end, self.now().since(lease.deadline()));
        }
        self.end_hold(end);
        if let Some(token) = lost_token {
            token.cancel();
        }
        self.changed.notify_waiters();
        reason
    }

    /// Logs a warning about this lock, or counts it if there are many of its kind.
    pub(crate) fn warn(&self, kind: IncidentKind, message: &'static str, reason: Option<String>) {
        self.claim.coordinator.warn(Occurrence {
            kind,
            message,
            resource: as_text(self.resource()),
            reason,
        });
    }

    /// Moves the deadline to where a quorum confirmed it. Returns `false` if the lease is over.
    fn renew(self: &Arc<Self>, extension: &Extension, new: Lease) -> bool {
        let mut state = self.state();
        if state.loss.is_some() {
            return false;
        }
        state.unrenewed = None;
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

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}
