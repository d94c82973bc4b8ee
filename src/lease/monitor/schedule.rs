//! When a lease's [monitor](super) runs. The monitor has a task only while it runs, because a
//! process may hold very many locks. Otherwise the monitor is idle until its timer is due, a master
//! reports a change of the key, or the owner changes the lease.

use std::mem;
use std::sync::{Arc, Mutex};
use std::task::Wake;
use std::time::Duration;

use tokio::sync::Notify;

use super::Monitor;
use crate::coordinator::Masters;
use crate::coordinator::watches::Watcher;
use crate::core::{MasterSet, Moment};
use crate::lease::LeaseState;
use crate::round::claim::Claim;
use crate::runtime::mutex::lock;
use crate::runtime::scheduler::new_timer_id;

/// Makes sure that at most one monitor runs for a lease, and that no reason to run it is missed.
///
/// The schedule stores a reference to the lease in two places, each of which keeps the lease in
/// memory. The scheduler has one in the monitor's timer, while the phase is `IdleUntil`. The table
/// of watched keys has one while `watching_masters` is set. [`stop`](Self::stop) removes both, and
/// no reference is stored after that.
#[derive(Default)]
pub(in crate::lease) struct MonitorSchedule {
    state: Mutex<ScheduleState>,
    /// Notifies a running extension that another master may have lost the key, and was added to
    /// [`ScheduleState::suspects`].
    suspect_added: Notify,
}

#[derive(Default)]
struct ScheduleState {
    phase: Phase,
    /// A unique number that identifies both the monitor's timer in the scheduler and this lease
    /// in the table of watched keys. `None` until [`Self::id`] is first called.
    id: Option<u64>,
    /// The connections on which this lease watches its key: the masters report changes of the key
    /// over them. Set by the monitor's first run.
    watching_masters: Option<Arc<Masters>>,
    /// The monitor's state between runs.
    idle_monitor: Option<Box<Monitor>>,
    /// The *suspects*: masters that may have lost the key, and that the monitor has not asked yet.
    /// A master becomes a suspect when it reports a change of the key, reconnects, or misses a
    /// check.
    suspects: MasterSet,
    /// A suspect was added since [`run_unless_lost`](super::check::run_unless_lost) last checked
    /// the key.
    has_new_suspect: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Phase {
    #[default]
    NotStarted,
    /// The monitor has no task, and its timer is set for this time.
    IdleUntil(Moment),
    Running,
    /// Something changed during the current run, so the monitor must run again.
    RerunRequested,
    /// The lease is over. No other phase follows.
    Stopped,
}

impl ScheduleState {
    /// The number that identifies the monitor's timer in the scheduler, and the lease among the
    /// watched keys. The number also orders timers that are due at the same time, so that a
    /// simulation is repeatable.
    fn id(&mut self) -> u64 {
        *self.id.get_or_insert_with(new_timer_id)
    }

    /// Changes the phase, and cancels the timer of an idle phase, so that no timer is left behind.
    fn enter(&mut self, phase: Phase, claim: &Claim) {
        debug_assert_ne!(self.phase, Phase::Stopped);
        if let Phase::IdleUntil(at) = mem::replace(&mut self.phase, phase) {
            claim.masters().scheduler.cancel((at, self.id()));
        }
    }

    /// Enters the idle phase, and sets a timer that runs the monitor at the time `at`.
    fn idle_until(&mut self, at: Moment, lease: &Arc<LeaseState>) {
        self.enter(Phase::IdleUntil(at), &lease.claim);
        lease.claim.set_timer((at, self.id()), lease.clone().into());
    }
}

impl MonitorSchedule {
    /// Whether a run of the monitor was ever scheduled, or the schedule was stopped.
    pub(in crate::lease) fn is_started(&self) -> bool {
        lock(&self.state).phase != Phase::NotStarted
    }

    /// Whether the monitor is not running, and has no master to ask.
    pub(in crate::lease) fn is_at_rest(&self) -> bool {
        let state = lock(&self.state);
        matches!(state.phase, Phase::NotStarted | Phase::IdleUntil(_)) && state.suspects.is_empty()
    }

    /// Whether the lease is subscribed to changes of its key. That is so from the monitor's first
    /// run until the lease ends.
    pub(in crate::lease) fn is_watching(&self) -> bool {
        lock(&self.state).watching_masters.is_some()
    }

    /// Makes the monitor run at the time `at`, unless an earlier run is scheduled. A monitor that
    /// is running already runs once more instead.
    pub(super) fn run_no_later_than(&self, lease: &Arc<LeaseState>, at: Moment) {
        let mut state = lock(&self.state);
        match state.phase {
            Phase::Stopped => {}
            Phase::IdleUntil(earlier) if earlier <= at => {}
            Phase::Running | Phase::RerunRequested => state.phase = Phase::RerunRequested,
            Phase::NotStarted | Phase::IdleUntil(_) => state.idle_until(at, lease),
        }
    }

    /// Spawns the monitor's task. A monitor that is running already runs once more.
    pub(in crate::lease) fn run_now(&self, lease: &Arc<LeaseState>) {
        let mut state = lock(&self.state);
        match state.phase {
            Phase::Stopped => {}
            Phase::Running | Phase::RerunRequested => state.phase = Phase::RerunRequested,
            Phase::NotStarted | Phase::IdleUntil(_) => {
                state.enter(Phase::Running, &lease.claim);
                let idle_monitor = state.idle_monitor.take();
                drop(state);
                lease.spawn(super::run(lease.clone(), idle_monitor));
            }
        }
    }

    /// Subscribes the lease to the masters' reports that its key has changed. Returns how many
    /// locks are watched now, or `None` if the lease is over.
    pub(super) fn watch(&self, lease: &Arc<LeaseState>, masters: &Arc<Masters>) -> Option<usize> {
        let mut state = lock(&self.state);
        debug_assert!(
            state.watching_masters.is_none(),
            "one monitor for each lease"
        );
        (state.phase != Phase::Stopped).then(|| {
            state.watching_masters = Some(masters.clone());
            // Treat all masters as if they might have lost the key, so that the first run reads the
            // key on them. A master reports changes of the key only after such a read, and the key
            // may be gone already.
            state.suspects = masters.every();
            let watch_id = (lease.claim.key.clone(), state.id());
            masters.watches.insert(watch_id, lease.clone())
        })
    }

    /// Ends a run, and schedules the next one after `pause`. Returns the monitor instead if it must
    /// run again at once.
    pub(super) fn finish_run(
        &self,
        lease: &Arc<LeaseState>,
        monitor: Box<Monitor>,
        pause: Duration,
    ) -> Option<Box<Monitor>> {
        let mut state = lock(&self.state);
        debug_assert!(state.idle_monitor.is_none(), "one monitor for each lease");
        match state.phase {
            Phase::Stopped => None,
            Phase::Running if !pause.is_zero() => {
                state.idle_monitor = Some(monitor);
                state.idle_until(lease.now().after(pause), lease);
                None
            }
            phase => {
                debug_assert!(matches!(phase, Phase::Running | Phase::RerunRequested));
                state.enter(Phase::Running, &lease.claim);
                Some(monitor)
            }
        }
    }

    /// Cancels the timer and stops watching the key, for good.
    pub(in crate::lease) fn stop(&self, claim: &Claim) {
        let mut state = lock(&self.state);
        state.enter(Phase::Stopped, claim);
        state.idle_monitor = None;
        // Forget which masters may have lost the key. A monitor that is still running would
        // otherwise check the key on them, although the lease is over.
        state.suspects = MasterSet::EMPTY;
        state.has_new_suspect = false;
        if let Some(masters) = state.watching_masters.take() {
            masters.watches.remove(&(claim.key.clone(), state.id()));
        }
    }

    /// Returns the *suspects*, the masters that may have lost the key, and clears that set.
    pub(super) fn take_suspects(&self) -> MasterSet {
        mem::take(&mut lock(&self.state).suspects)
    }

    /// Whether a master was reported as a suspect since the last call.
    pub(super) fn take_has_new_suspect(&self) -> bool {
        mem::take(&mut lock(&self.state).has_new_suspect)
    }

    pub(super) async fn until_suspect_added(&self) {
        self.suspect_added.notified().await;
    }
}

/// The lease is itself the waker of its monitor's timer: when the timer fires, the monitor runs.
impl Wake for LeaseState {
    fn wake(self: Arc<Self>) {
        self.schedule.run_now(&self);
    }
}

impl Watcher for LeaseState {
    /// Notes that these masters may have lost the key, and makes the monitor check them.
    fn suspect(self: Arc<Self>, masters: MasterSet) {
        let mut state = lock(&self.schedule.state);
        state.suspects = state.suspects.union(masters);
        state.has_new_suspect = true;
        drop(state);
        self.schedule.suspect_added.notify_one();
        self.schedule.run_now(&self);
    }
}
