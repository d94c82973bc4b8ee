//! Schedules a lease's [monitor](super::monitor). The monitor has a task only while it runs. Otherwise it rests until its timer is
//! due, a master reports a change, or the owner changes the lease.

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
use crate::timing::{DEFAULT_TTL, LONG_LEASE_DELAY, MONITOR_DELAY};

/// The monitor's scheduling state, protected by the lease's mutex.
#[derive(Default)]
pub(super) struct Alarm {
    phase: Phase,
    /// Orders the leases that are due at once, the same way in each run of a simulation. 0 until it is monitored.
    id: u64,
    /// The masters that may have lost the key, and have yet to be asked.
    suspects: MasterSet,
    /// The connections over which the key is watched. Set by the monitor's first run.
    watched: Option<Arc<Masters>>,
    /// The monitor's state between runs.
    resting: Option<Box<Monitor>>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Phase {
    #[default]
    Off,
    RestsUntil(Moment),
    Running,
    /// Something changed during the current run, so the monitor must run again.
    RunsAgain,
}

impl LeaseState {
    /// Starts the monitor after a short delay, because most leases end within a few milliseconds.
    pub(super) fn monitor(self: &Arc<Self>) {
        if self.state().alarm.watched.is_none() {
            self.wake_monitor_within(MONITOR_DELAY);
        }
    }

    /// A lease above the default TTL outlasts the quarantine of other clients, so it must be reclaimed after a restart (S20).
    pub(crate) fn monitor_if_long(self: &Arc<Self>, ttl: Duration) {
        if ttl > DEFAULT_TTL && self.masters().settings.restart_quarantine {
            self.wake_monitor_within(LONG_LEASE_DELAY);
        }
    }

    /// With `max_pause`, any lease may outlast the quarantine. Most of the pause must be left for the reclaim.
    pub(super) fn monitor_if_pause_is_limited(self: &Arc<Self>) {
        if let Some(pause) = self.masters().settings.quarantine().max_pause() {
            self.wake_monitor_within(LONG_LEASE_DELAY.min(pause / 10));
        }
    }

    /// Reruns the monitor, if there is one, after the owner has changed the lease.
    pub(super) fn wake_monitor(self: &Arc<Self>) {
        let state = self.state();
        let (is_watched, phase) = (state.alarm.watched.is_some(), state.alarm.phase);
        drop(state);
        if is_watched {
            self.wake_monitor_within(Duration::ZERO);
        } else if phase != Phase::Off {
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
        match state.alarm.phase {
            _ if state.loss.is_some() => {}
            Phase::RestsUntil(earlier) if earlier <= at => {}
            Phase::Running | Phase::RunsAgain => state.alarm.phase = Phase::RunsAgain,
            Phase::Off | Phase::RestsUntil(_) => self.set_timer(&mut state.alarm, at),
        }
    }

    fn set_timer(self: &Arc<Self>, alarm: &mut Alarm, at: Moment) {
        if alarm.id == 0 {
            alarm.id = new_timer_id();
        }
        self.cancel_timer(alarm);
        alarm.phase = Phase::RestsUntil(at);
        self.schedule((at, alarm.id), self.clone().into());
    }

    pub(super) fn schedule(&self, timer: Timer, waker: Waker) {
        let masters = self.masters();
        if let Some(driver) = masters.scheduler.set(timer, waker) {
            self.claim.coordinator.drive(masters, driver);
        }
    }

    fn cancel_timer(&self, alarm: &Alarm) {
        if let Phase::RestsUntil(at) = alarm.phase {
            self.masters().scheduler.cancel((at, alarm.id));
        }
    }

    /// Starts to watch the key. Returns how many locks are watched; `None` if the lease is over.
    pub(super) fn begin_watching(self: &Arc<Self>, masters: &Arc<Masters>) -> Option<usize> {
        let mut state = self.state();
        state.loss.is_none().then(|| {
            state.alarm.watched = Some(masters.clone());
            state.alarm.suspects = masters.every();
            masters
                .watches
                .insert((self.claim.key.clone(), state.alarm.id), self.clone())
        })
    }

    /// Cancels the timer and stops watching the key.
    pub(super) fn end_monitoring(&self, alarm: Alarm) {
        self.cancel_timer(&alarm);
        if let Some(masters) = alarm.watched {
            masters.watches.remove(&(self.claim.key.clone(), alarm.id));
        }
    }

    pub(super) fn take_suspects(&self) -> MasterSet {
        mem::take(&mut self.state().alarm.suspects)
    }

    /// Schedules the next run after `pause`. Returns the monitor instead if it must run again at once.
    pub(super) fn rest(
        self: &Arc<Self>,
        monitor: Box<Monitor>,
        pause: Duration,
    ) -> Option<Box<Monitor>> {
        let mut state = self.state();
        if state.loss.is_some() {
            return None;
        }
        let alarm = &mut state.alarm;
        if mem::replace(&mut alarm.phase, Phase::Running) == Phase::RunsAgain || pause.is_zero() {
            return Some(monitor);
        }
        alarm.resting = Some(monitor);
        self.set_timer(alarm, self.now().after(pause));
        None
    }
}

impl Wake for LeaseState {
    /// Runs the monitor now.
    fn wake(self: Arc<Self>) {
        let mut state = self.state();
        match state.alarm.phase {
            _ if state.loss.is_some() => {}
            Phase::Running | Phase::RunsAgain => state.alarm.phase = Phase::RunsAgain,
            Phase::Off | Phase::RestsUntil(_) => {
                self.cancel_timer(&state.alarm);
                state.alarm.phase = Phase::Running;
                let resting = state.alarm.resting.take();
                drop(state);
                self.spawn(monitor::run(self.clone(), resting));
            }
        }
    }
}

impl Watcher for LeaseState {
    fn suspect(self: Arc<Self>, masters: MasterSet) {
        let mut state = self.state();
        state.alarm.suspects = state.alarm.suspects.union(masters);
        drop(state);
        self.has_suspects.notify_one();
        self.wake();
    }
}
