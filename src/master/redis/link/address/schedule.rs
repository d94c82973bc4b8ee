//! Decides when a connection checks its address (S13). There is no I/O.
//!
//! A replica may be promoted long before the address moves to it, and a primary that nobody demotes
//! shows no sign of that but the missing replica. So while the primary lacks a replica, or lists
//! none, the address is checked at intervals. The loss itself, or a hang that may have hidden it,
//! brings the next check forward.

use std::time::Duration;

use tokio::time::Instant;

use crate::master::redis::voter::Replicas;
use crate::settings::timing::{
    ADDRESS_CHECK_SPREAD, ADDRESS_CHECKS_END_AFTER, FIRST_ADDRESS_CHECK_INTERVAL,
    FLEET_CHECKS_PER_SECOND, LAST_ADDRESS_CHECK_INTERVAL, REDIAL_SILENT_AFTER,
    REPLICA_SILENT_AFTER,
};

/// The interval between two checks is the time since the loss, divided by this number.
const INTERVAL_DIVISOR: u32 = 10;

/// A shorter hang brings no check forward. The checks of a fleet often cause such hangs.
const LONG_HANG: Duration = Duration::from_secs(2);

/// How many early checks may follow each other without regard to the size of the fleet.
const EARLY_CHECKS_IN_A_ROW: u32 = 3;

/// This client's part in the checks that all clients of the server make.
#[derive(Clone, Copy)]
pub(super) struct Fleet {
    /// The connections that may belong to clients of this library.
    pub(super) connections: u32,
    /// From 0 to 1: this client's place in each period over which the fleet spreads its checks.
    pub(super) jitter: f64,
}

impl Fleet {
    /// The least time between two checks of one client, on average.
    fn interval(self) -> Duration {
        Duration::from_secs(1) / FLEET_CHECKS_PER_SECOND * self.connections
    }

    /// Lengthens an interval, if the whole fleet would check too often otherwise.
    pub(super) fn lengthen(self, interval: Duration) -> Duration {
        interval.max(self.interval().mul_f64(0.5 + self.jitter))
    }
}

#[derive(Default)]
pub(super) struct Schedule {
    /// All replicas that the server has ever listed, as if they were live.
    seen: Replicas,
    last_count: Replicas,
    /// When a count first showed the latest loss. `None` while all replicas are live.
    lacking_since: Option<Instant>,
    early: Option<EarlyCheck>,
    /// The end of the fleet's intervals that the early checks so far have used up.
    used_up_until: Option<Instant>,
}

/// A check that was brought forward.
#[derive(Clone, Copy)]
struct EarlyCheck {
    /// When the first loss or hang that awaits this check was recorded.
    owed_since: Instant,
    /// The address may have moved until this time, so an earlier dial does not replace this check.
    as_of: Instant,
    deadline: Instant,
}

impl EarlyCheck {
    /// A count from this time on shows whether the check is needed. Before it, a replica that is cut
    /// off seems live, because a server that hung reads its last acknowledgement only on resuming.
    fn counts_from(self) -> Instant {
        self.as_of + REPLICA_SILENT_AFTER
    }
}

impl Schedule {
    /// Records the replicas that an `INFO` has shown, which was `asked` for at that time.
    pub(super) fn record_count(&mut self, now: Instant, asked: Instant, found: &Replicas) {
        self.seen.include(found);
        if found.lack_one_of(&self.last_count) {
            self.lacking_since = Some(now);
            self.bring_forward(now, now + ADDRESS_CHECK_SPREAD);
        } else if found.listed == 0 || found.lack_one_of(&self.seen) {
            self.lacking_since.get_or_insert(now);
        } else {
            self.lacking_since = None;
            self.early.take_if(|early| early.counts_from() <= asked);
        }
        self.last_count.clone_from(found);
    }

    /// Records that the server answers again, after a delay that `began` no earlier than this.
    pub(super) fn record_hang(&mut self, now: Instant, began: Instant, fleet: Fleet) {
        if now - began < LONG_HANG {
            return;
        }
        let counted = now + REPLICA_SILENT_AFTER + REDIAL_SILENT_AFTER;
        let deadline = (began + LAST_ADDRESS_CHECK_INTERVAL).max(counted);
        self.bring_forward(now, self.postpone(deadline, fleet));
    }

    /// The checks of a large fleet can cause the next hang, so they must not follow every hang.
    fn postpone(&self, deadline: Instant, fleet: Fleet) -> Instant {
        let ahead = self
            .used_up_until
            .map_or(Duration::ZERO, |end| end - deadline);
        deadline + ahead.saturating_sub(fleet.interval() * (EARLY_CHECKS_IN_A_ROW - 1))
    }

    fn bring_forward(&mut self, as_of: Instant, deadline: Instant) {
        let (owed_since, deadline) = self.early.map_or((as_of, deadline), |early| {
            (early.owed_since, early.deadline.min(deadline))
        });
        self.early = Some(EarlyCheck {
            owed_since,
            as_of,
            deadline,
        });
    }

    /// Records that a dial which `began` at this time has found the same server.
    pub(super) fn record_check(&mut self, began: Instant, fleet: Fleet) {
        let Some(early) = self.early.take_if(|early| early.owed_since <= began) else {
            return;
        };
        let used_up_until = self.used_up_until.map_or(began, |end| end.max(began));
        self.used_up_until = Some(used_up_until + fleet.interval());
        // The dial has run into another hang, which needs a check of its own.
        if began < early.as_of {
            self.bring_forward(early.as_of, self.postpone(early.deadline, fleet));
        }
    }

    pub(super) fn has_seen_replica(&self) -> bool {
        self.seen.listed > 0
    }

    /// Whether the replicas should be counted now. The last count was `asked` for at that time.
    pub(super) fn wants_count(&self, now: Instant, asked: Instant) -> bool {
        let is_due = |early: EarlyCheck| asked < early.counts_from() && early.counts_from() <= now;
        self.early.is_some_and(is_due)
    }

    /// If an early check is due, returns the time after which its dial must begin.
    pub(super) fn early_check(&self, now: Instant, fleet: Fleet) -> Option<Instant> {
        let (as_of, deadline) = self.early.map(|early| (early.as_of, early.deadline))?;
        let due = match self.lacking_since {
            Some(_) => as_of + (deadline - as_of).mul_f64(fleet.jitter),
            // A count may still make the check needless.
            None => deadline,
        };
        (due <= now).then_some(as_of)
    }

    /// When the next check at intervals is due, if any.
    pub(super) fn next_check(&self, last_dial: Instant, fleet: Fleet) -> Option<Instant> {
        let since = self.lacking_since?;
        let last_dial = last_dial.max(since);
        let alone = ((last_dial - since) / INTERVAL_DIVISOR)
            .clamp(FIRST_ADDRESS_CHECK_INTERVAL, LAST_ADDRESS_CHECK_INTERVAL);
        let due = last_dial + fleet.lengthen(alone);
        (due - since <= ADDRESS_CHECKS_END_AFTER).then_some(due)
    }
}

#[cfg(test)]
mod tests;
