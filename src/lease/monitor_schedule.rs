//! Schedules a lease's [monitor](super::monitor). The monitor has a task only while it runs.
//! Otherwise it is idle until its timer is due, a master reports a change, or the owner changes the
//! lease.

use std::mem;
use std::sync::Arc;
use std::task::{Wake, Waker};
use std::time::Duration;

use super::LeaseState;
use super::monitor::{self, Monitor};
use crate::coordinator::Masters;
use crate::coordinator::watches::Watcher;
use crate::core::{MasterSet, Moment};
use crate::runtime::scheduler::{Timer, new_timer_id};
use crate::settings::timing::{DEFAULT_TTL, LONG_LEASE_DELAY, MONITOR_DELAY};

/// The monitor's scheduling state, protected by the lease's mutex.
#[derive(Default)]
pub(super) struct MonitorSchedule {
    phase: MonitorPhase,
    /// Identifies the monitor's timer and its watch. It also orders timers that are due at the same
    /// time, so that a simulation is repeatable. 0 until the first of the two is set.
    id: u64,
    /// The masters that may have lost the key, and have yet to be asked.
    suspects: MasterSet,
    /// A master has reported a change since a slow round last looked; see
    /// [`while_watching`](super::check::while_watching).
    has_reported_change: bool,
    /// The connections over which the key is watched. Set by the monitor's first run.
    watched_over: Option<Arc<Masters>>,
    /// The monitor's state between runs.
    idle_monitor: Option<Box<Monitor>>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum MonitorPhase {
    #[default]
    Off,
    IdleUntil(Moment),
    Running,
    /// Something changed during the current run, so the monitor must run again.
    RerunRequested,
}

impl MonitorSchedule {
    fn assign_id(&mut self) {
        if self.id == 0 {
            self.id = new_timer_id();
        }
    }
}

impl LeaseState {
    /// Starts the monitor after a short delay, because most leases end within a few milliseconds.
    pub(super) fn start_monitor(self: &Arc<Self>) {
        if self.state().schedule.watched_over.is_none() {
            self.wake_monitor_within(MONITOR_DELAY);
        }
    }

    /// Starts the monitor if `ttl` exceeds the default TTL. Such a lease outlasts the quarantine
    /// that other clients apply to a restarted master, so the monitor must put the key back there
    /// (S20).
    pub(crate) fn monitor_if_long(self: &Arc<Self>, ttl: Duration) {
        if ttl > DEFAULT_TTL && self.masters().settings.restart_quarantine {
            self.wake_monitor_within(LONG_LEASE_DELAY);
        }
    }

    /// Starts the monitor if `max_pause` is set, because any lease may then outlast the quarantine.
    /// It starts within a tenth of the pause, which leaves the rest for putting the key back.
    pub(super) fn monitor_if_pause_is_limited(self: &Arc<Self>) {
        if let Some(pause) = self.masters().settings.quarantine().max_pause() {
            self.wake_monitor_within(LONG_LEASE_DELAY.min(pause / 10));
        }
    }

    /// Reruns the monitor, if there is one, after the owner has changed the lease.
    pub(super) fn wake_monitor(self: &Arc<Self>) {
        let state = self.state();
        let is_watched = state.schedule.watched_over.is_some();
        let phase = state.schedule.phase;
        drop(state);
        if is_watched {
            self.wake_monitor_within(Duration::ZERO);
        } else if phase != MonitorPhase::Off {
            self.wake_monitor_within(MONITOR_DELAY);
        }
    }

    fn wake_monitor_within(self: &Arc<Self>, delay: Duration) {
        let Ok(left) = self.expire_if_due() else {
            return;
        };
        // A short lease must still have time for its first extension.
        let at = self.now().after(delay.min(left / 3));
        let mut state = self.state();
        match state.schedule.phase {
            _ if state.loss.is_some() => {}
            MonitorPhase::IdleUntil(earlier) if earlier <= at => {}
            MonitorPhase::Running | MonitorPhase::RerunRequested => {
                state.schedule.phase = MonitorPhase::RerunRequested
            }
            MonitorPhase::Off | MonitorPhase::IdleUntil(_) => {
                self.set_timer(&mut state.schedule, at)
            }
        }
    }

    fn set_timer(self: &Arc<Self>, schedule: &mut MonitorSchedule, at: Moment) {
        schedule.assign_id();
        self.cancel_timer(schedule);
        schedule.phase = MonitorPhase::IdleUntil(at);
        self.wake_at((at, schedule.id), self.clone().into());
    }

    pub(super) fn wake_at(&self, timer: Timer, waker: Waker) {
        let masters = self.masters();
        if let Some(driver) = masters.scheduler.set(timer, waker) {
            self.claim.coordinator.spawn_scheduler(masters, driver);
        }
    }

    fn cancel_timer(&self, schedule: &MonitorSchedule) {
        if let MonitorPhase::IdleUntil(at) = schedule.phase {
            self.masters().scheduler.cancel((at, schedule.id));
        }
    }

    /// Starts to watch the key. Returns how many locks are watched; `None` if the lease is over.
    pub(super) fn begin_watching(self: &Arc<Self>, masters: &Arc<Masters>) -> Option<usize> {
        let mut state = self.state();
        state.loss.is_none().then(|| {
            // `reserve` runs the monitor without setting a timer first.
            state.schedule.assign_id();
            state.schedule.watched_over = Some(masters.clone());
            state.schedule.suspects = masters.every();
            masters
                .watches
                .insert((self.claim.key.clone(), state.schedule.id), self.clone())
        })
    }

    /// Cancels the timer and stops watching the key.
    pub(super) fn end_monitoring(&self, schedule: MonitorSchedule) {
        self.cancel_timer(&schedule);
        if let Some(masters) = schedule.watched_over {
            masters
                .watches
                .remove(&(self.claim.key.clone(), schedule.id));
        }
    }

    pub(super) fn take_suspects(&self) -> MasterSet {
        mem::take(&mut self.state().schedule.suspects)
    }

    pub(super) fn take_reported_change(&self) -> bool {
        mem::take(&mut self.state().schedule.has_reported_change)
    }

    /// Schedules the next run after `pause`. Returns the monitor instead if it must run again at
    /// once.
    pub(super) fn sleep_or_rerun(
        self: &Arc<Self>,
        monitor: Box<Monitor>,
        pause: Duration,
    ) -> Option<Box<Monitor>> {
        let mut state = self.state();
        if state.loss.is_some() {
            return None;
        }
        let schedule = &mut state.schedule;
        let must_rerun = schedule.phase == MonitorPhase::RerunRequested;
        schedule.phase = MonitorPhase::Running;
        if must_rerun || pause.is_zero() {
            return Some(monitor);
        }
        schedule.idle_monitor = Some(monitor);
        self.set_timer(schedule, self.now().after(pause));
        None
    }
}

impl Wake for LeaseState {
    /// Runs the monitor now.
    fn wake(self: Arc<Self>) {
        let mut state = self.state();
        match state.schedule.phase {
            _ if state.loss.is_some() => {}
            MonitorPhase::Running | MonitorPhase::RerunRequested => {
                state.schedule.phase = MonitorPhase::RerunRequested
            }
            MonitorPhase::Off | MonitorPhase::IdleUntil(_) => {
                self.cancel_timer(&state.schedule);
                state.schedule.phase = MonitorPhase::Running;
                let idle_monitor = state.schedule.idle_monitor.take();
                drop(state);
                self.spawn(monitor::run(self.clone(), idle_monitor));
            }
        }
    }
}

impl Watcher for LeaseState {
    fn suspect(self: Arc<Self>, masters: MasterSet) {
        let mut state = self.state();
        state.schedule.suspects = state.schedule.suspects.union(masters);
        state.schedule.has_reported_change = true;
        drop(state);
        self.suspect_added.notify_one();
        self.wake();
    }
}
