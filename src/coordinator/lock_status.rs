//! The last known status of a lock, shared by the tasks in its local queue.
//!
//! Only the head of a local queue talks to the masters. The other tasks learn here whether they are
//! waiting because the lock is held, or because there is no quorum.

use std::time::Duration;

use tokio::time::Instant;

use crate::settings::timing::{POLL_INTERVAL, WAKE_REACTION};

#[derive(Clone, Copy, Default)]
pub(crate) struct LockStatus {
    /// Until when the lock counts as busy without a further reply.
    busy_until: Option<Instant>,
    /// The latest attempt found no quorum.
    lacks_quorum: bool,
    /// When an attempt last found a quorum.
    quorum_at: Option<Instant>,
    /// Since `quorum_at`, one task has started an attempt to check for an outage on behalf of all.
    is_checking_for_outage: bool,
}

/// What a refused attempt tells the other tasks of the local queue.
#[derive(Clone, Copy)]
pub(crate) enum RefusalKind {
    /// A quorum voted, and the lock is taken.
    Taken,
    /// The lock is taken on some masters, but the round ended before a quorum had voted.
    TakenOnSome,
    NoQuorum,
}

impl LockStatus {
    /// Records that a quorum has granted the lock to a task of this local queue, or has replied
    /// that others hold it.
    pub(super) fn record_quorum(&mut self, now: Instant) {
        *self = Self {
            busy_until: Some(now + 2 * POLL_INTERVAL),
            quorum_at: Some(now),
            ..Self::default()
        };
    }

    /// Records that the lock is busy, and will be polled again within `next_poll`. The reply may
    /// take another poll interval.
    pub(super) fn record_busy(&mut self, next_poll: Duration) {
        self.busy_until = Some(Instant::now() + next_poll + POLL_INTERVAL);
        self.lacks_quorum = false;
    }

    /// Records that the holder has left the local queue.
    pub(super) fn record_released(&mut self) {
        self.busy_until = None;
    }

    pub(super) fn record_refusal(&mut self, kind: RefusalKind) {
        match kind {
            RefusalKind::Taken => self.record_quorum(Instant::now()),
            RefusalKind::TakenOnSome => self.record_busy(POLL_INTERVAL),
            RefusalKind::NoQuorum => self.lacks_quorum = true,
        }
    }

    /// Decides whether a task that began to wait at `since` must make an attempt, to check for an
    /// outage. Returns `None` if it must do so now, and otherwise when to ask again. After one poll
    /// interval without a reply from a quorum, the first task to ask is chosen. Within two
    /// intervals every task makes its attempt, also a fair one, which first asks whether others are ahead.
    pub(super) fn schedule_outage_check(&mut self, since: Instant) -> Option<Instant> {
        let now = Instant::now();
        let known = self.quorum_at.unwrap_or(since).max(since);
        let one_checks_at = known + POLL_INTERVAL;
        let all_check_at = known + 2 * POLL_INTERVAL - WAKE_REACTION;
        if self.lacks_quorum || all_check_at <= now {
            None
        } else if now < one_checks_at {
            Some(one_checks_at)
        } else if self.is_checking_for_outage {
            Some(all_check_at)
        } else {
            self.is_checking_for_outage = true;
            None
        }
    }

    /// Whether a quorum has granted the lock to a task of this local queue, or to somebody else.
    pub(crate) fn has_seen_holder(self) -> bool {
        self.quorum_at.is_some()
    }

    /// Whether the lock was busy when the masters last replied. `was_taken`: the request's own
    /// previous attempt ended in `Taken`.
    pub(crate) fn is_busy(self, was_taken: bool) -> bool {
        let is_recent = self.busy_until.is_some_and(|until| Instant::now() < until);
        !self.lacks_quorum && (was_taken || is_recent)
    }
}
