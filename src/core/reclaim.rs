//! Reclaim (S20): a holder keeps a master's vote through a restart or a failover.
//!
//! Say master M grants a lock to A until 12:00:10, and restarts empty at 12:00:03. The old process had A's key until it
//! died, and the new one is in quarantine and grants nothing. So until 12:00:10 M's vote can't be anybody else's: A may put
//! its key back and count M. At 12:00:11 it may not, because A can't rule out that the old process lived on, expired the key
//! and granted the lock to B.

use std::time::Duration;

use super::{Age, Lease, Moment};

/// When the server that now answers for a master took over: after a restart, a promotion or the move of a slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Takeover {
    /// At the latest.
    at: Moment,
    /// Until then, a previous server may still grant locks.
    overlap_ends: Moment,
}

impl Takeover {
    /// The takeover by a server that has this age at `now`. The previous server may go on granting locks for `overlap`.
    pub fn new(age: Age, overlap: Duration, now: Moment) -> Self {
        let before = |time: Moment| {
            Moment::from_origin(time.since(Moment::default()).saturating_sub(age.at(now)))
        };
        Self {
            at: before(now),
            overlap_ends: before(now.after(overlap)),
        }
    }

    /// This takeover followed by another. The second does not cut short the overlap of the first.
    #[must_use]
    pub fn followed_by(self, next: Self) -> Self {
        Self {
            at: self.at.max(next.at),
            overlap_ends: self.overlap_ends.max(next.overlap_ends),
        }
    }
}

/// A master's last grant or extension of one lock that counted as a vote. The default is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Grant {
    arrived: Moment,
    ends: Moment,
}

impl Grant {
    /// Records a yes that counted. `lease` is what a quorum in that round would be worth.
    pub fn record(&mut self, lease: Lease, arrived: Moment) {
        self.arrived = self.arrived.max(arrived);
        self.ends = self.ends.max(lease.deadline());
    }

    /// Whether the holder may put the key back: a previous server made this grant, and it has not ended. A missing key is
    /// then no loss. A key that is missing from the server that granted it was deleted, and is never reclaimed.
    pub fn allows_reclaim(self, takeover: Takeover, now: Moment) -> bool {
        self.arrived <= takeover.at && now < self.ends
    }

    /// Whether a yes to an extension counts although the master is in quarantine: it arrived before this grant ended, and
    /// the grant blocks the previous server for as long as that may grant locks.
    pub fn counts_in_quarantine(self, takeover: Takeover, arrived: Moment) -> bool {
        arrived < self.ends && takeover.overlap_ends < self.ends
    }
}
