//! Until when a lock may be extended automatically (S12).

use std::sync::Mutex;
use std::time::Duration;

use super::LossReason;
use crate::core::Moment;
use crate::runtime::clock::Clock;
use crate::runtime::mutex::lock;

/// Automatic extension stops at the earlier of two times: the end of `max_hold`, which is fixed,
/// and the heartbeat's timeout, which each beat restarts. The value is `None` for a lock without
/// automatic extension, which has no limits.
#[derive(Default)]
pub(super) struct ExtensionLimits(Mutex<Option<Deadlines>>);

struct Deadlines {
    max_hold_ends: Moment,
    heartbeat_deadline: Moment,
    /// The heartbeat's timeout. Each beat moves `heartbeat_deadline` to this long after the beat.
    heartbeat: Duration,
}

impl Deadlines {
    /// The limit that has been reached by the time `at`, if any. `max_hold` takes precedence.
    fn reached(&self, at: Moment) -> Option<LossReason> {
        if self.max_hold_ends <= at {
            return Some(LossReason::MaxHold);
        }
        (self.heartbeat_deadline <= at).then_some(LossReason::MissedHeartbeat)
    }
}

impl ExtensionLimits {
    /// Starts both limits at `now`. Pass [`Duration::MAX`] to turn either one off.
    pub(super) fn start(&self, now: Moment, max_hold: Duration, heartbeat: Duration) {
        let earlier = lock(&self.0).replace(Deadlines {
            max_hold_ends: now.after(max_hold),
            heartbeat_deadline: now.after(heartbeat),
            heartbeat,
        });
        debug_assert!(earlier.is_none(), "nothing may move the end of `max_hold`");
    }

    pub(super) fn is_auto_extended(&self) -> bool {
        lock(&self.0).is_some()
    }

    /// Which limit forbids an extension at the moment `at`. `None` if an extension is allowed.
    pub(super) fn reached(&self, at: Moment) -> Option<LossReason> {
        lock(&self.0).as_ref()?.reached(at)
    }

    /// Records a heartbeat. Returns `true` if the heartbeat was overdue, so that the caller must
    /// wake the monitor to resume the extensions.
    pub(super) fn beat(&self, clock: Clock) -> bool {
        lock(&self.0).as_mut().is_some_and(|deadlines| {
            // Read the time under the mutex, so that it is no earlier than the time of the
            // monitor's last check. If the monitor has found the heartbeat overdue and gone to
            // sleep, this call then finds the heartbeat overdue too, and has the monitor woken.
            let now = clock.now();
            let was_late = deadlines.reached(now) == Some(LossReason::MissedHeartbeat);
            deadlines.heartbeat_deadline = now.after(deadlines.heartbeat);
            was_late
        })
    }
}
