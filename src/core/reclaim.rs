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
    pub(super) at: Moment,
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
    pub(super) arrived: Moment,
    pub(super) ends: Moment,
}

impl Grant {
    /// The grant of an acquisition. A server grants nothing during its overlap, so one that arrived then is the previous server's.
    pub fn acquired(lease: Lease, arrived: Moment, takeover: Takeover) -> Self {
        let arrived = match arrived <= takeover.overlap_ends {
            true => arrived.min(takeover.at),
            false => arrived,
        };
        Self {
            arrived,
            ends: lease.deadline(),
        }
    }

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

    /// Whether it is no loss that a command sent at `asked` found no key: the key may be reclaimed, or has been since.
    pub fn excuses_missing_key(self, takeover: Takeover, asked: Moment, now: Moment) -> bool {
        self.allows_reclaim(takeover, now) || asked < self.arrived
    }

    /// Whether a yes to an extension counts although the master is in quarantine: it arrived before this grant ended, and
    /// the grant blocks the previous server for as long as that may grant locks.
    pub fn counts_in_quarantine(self, takeover: Takeover, arrived: Moment) -> bool {
        arrived < self.ends && takeover.overlap_ends < self.ends
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Moment {
        Moment::from_origin(Duration::from_secs(seconds))
    }

    fn failover(when: u64, overlap: u64) -> Takeover {
        Takeover::new(
            Age::since(at(when)),
            Duration::from_secs(overlap),
            at(when + 1),
        )
    }

    #[test]
    fn s20_a_grant_of_the_old_primary_during_the_overlap_is_reclaimed_once() {
        let takeover = failover(100, 10);
        let mut grant = Grant::acquired(Lease::until(at(131)), at(101), takeover);
        assert!(grant.allows_reclaim(takeover, at(102)));
        grant.record(Lease::until(at(133)), at(103));
        assert!(!grant.allows_reclaim(takeover, at(104)));
        assert!(grant.excuses_missing_key(takeover, at(102), at(104)));
        assert!(!grant.excuses_missing_key(takeover, at(103), at(104)));
        assert!(
            !Grant::acquired(Lease::until(at(170)), at(140), takeover)
                .allows_reclaim(takeover, at(141))
        );
    }

    #[test]
    fn s20_a_grant_must_outlast_the_overlap_of_each_failover() {
        let takeover = failover(100, 25).followed_by(failover(102, 10));
        let counts = |ends| {
            Grant::acquired(Lease::until(at(ends)), at(99), takeover)
                .counts_in_quarantine(takeover, at(104))
        };
        assert_eq!([113, 125, 126].map(counts), [false, false, true]);
    }
}
