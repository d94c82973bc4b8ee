//! The last known status of a lock, shared by the tasks in its line.
//!
//! Only the head of a line talks to the masters. The others learn here whether they are waiting for a holder or through an outage.

use std::mem;
use std::time::Duration;

use tokio::time::Instant;

use crate::timing::POLL_INTERVAL;

#[derive(Clone, Copy, Default)]
pub(crate) struct LockStatus {
    /// Until when the lock counts as busy without a further reply.
    busy_until: Option<Instant>,
    /// The latest attempt found no quorum.
    lacks_quorum: bool,
    /// When an attempt last found a quorum.
    quorum_at: Option<Instant>,
    /// Since `quorum_at`, one task has started an attempt to check for an outage on behalf of all.
    is_checking: bool,
}

impl LockStatus {
    /// Records that a quorum has granted the lock to a task of this line, or has replied that others hold it.
    pub(crate) fn note_quorum(&mut self, now: Instant) {
        *self = Self {
            busy_until: Some(now + 2 * POLL_INTERVAL),
            quorum_at: Some(now),
            ..Self::default()
        };
    }

    /// Records that the lock is busy, and will be polled again within `next_poll`. The reply may take another poll interval.
    pub(crate) fn note_busy(&mut self, next_poll: Duration) {
        self.busy_until = Some(Instant::now() + next_poll + POLL_INTERVAL);
        self.lacks_quorum = false;
    }

    /// Records that the holder has left the line.
    pub(crate) fn note_released(&mut self) {
        self.busy_until = None;
    }

    pub(crate) fn note_no_quorum(&mut self) {
        self.lacks_quorum = true;
    }

    /// Returns when a task that has waited from `since` must call this again, or `None` if it must check for an outage now.
    /// One task checks after a poll interval without a quorum's reply, and all do after two.
    pub(crate) fn next_check(&mut self, since: Instant) -> Option<Instant> {
        let (now, known) = (Instant::now(), self.quorum_at.unwrap_or(since).max(since));
        let (one, all) = (known + POLL_INTERVAL, known + 2 * POLL_INTERVAL);
        if self.lacks_quorum || all <= now {
            None
        } else if now < one {
            Some(one)
        } else {
            mem::replace(&mut self.is_checking, true).then_some(all)
        }
    }

    /// Whether a quorum has granted the lock to a task of this line, or to somebody else.
    pub(crate) fn has_seen_holder(self) -> bool {
        self.quorum_at.is_some()
    }

    /// Whether the lock was busy when the masters last replied. `was_taken`: the request's own previous attempt ended in `Taken`.
    pub(crate) fn is_busy(self, was_taken: bool) -> bool {
        let is_recent = self.busy_until.is_some_and(|until| Instant::now() < until);
        !self.lacks_quorum && (was_taken || is_recent)
    }
}
