//! Until when a lock may be extended automatically (S12).

use std::time::Duration;

use super::LossReason;
use crate::core::Moment;

/// Automatic extension stops at the earlier of two times: the end of `max_hold`, which is fixed,
/// and the heartbeat's timeout, which each beat restarts.
#[derive(Clone, Copy)]
pub(super) struct ExtensionLimit {
    max_hold_ends: Moment,
    heartbeat_deadline: Moment,
    heartbeat: Duration,
}

impl ExtensionLimit {
    /// No limit, for a lock that is not extended automatically.
    pub(super) const NONE: Self = Self::new(
        Moment::from_origin(Duration::ZERO),
        Duration::MAX,
        Duration::MAX,
    );

    /// Starts both limits at `now`. Pass [`Duration::MAX`] to turn either one off.
    pub(super) const fn new(now: Moment, max_hold: Duration, heartbeat: Duration) -> Self {
        Self {
            max_hold_ends: now.after(max_hold),
            heartbeat_deadline: now.after(heartbeat),
            heartbeat,
        }
    }

    /// Why no extension may be sent at this moment; `None` if one may.
    pub(super) fn reached(&self, at: Moment) -> Option<LossReason> {
        if self.max_hold_ends <= at {
            return Some(LossReason::MaxHold);
        }
        (self.heartbeat_deadline <= at).then_some(LossReason::MissedHeartbeat)
    }

    /// Records a heartbeat. Returns `true` if extensions had stopped for lack of one, and may now
    /// resume.
    pub(super) fn beat(&mut self, now: Moment) -> bool {
        let was_late = self.reached(now) == Some(LossReason::MissedHeartbeat);
        self.heartbeat_deadline = now.after(self.heartbeat);
        was_late
    }
}
