//! Reclaim (S20): a holder keeps a master's vote through a restart or a failover.
//!
//! Say master M grants a lock to A until 12:00:10, and restarts empty at 12:00:03. The old server
//! instance had A's key until it died, and the new one is in quarantine and grants nothing. So
//! until 12:00:10 M's vote can't be anybody else's: A may put its key back and count M. At 12:00:11
//! it may not, because A can't rule out that the old instance lived on, expired the key and granted
//! the lock to B.
//!
//! After a failover the old primary does live on, for the overlap. A's key must keep others out
//! there until that ends. So on a master that can fail over, keys outlive their lease by a *margin*
//! (S22).
//!
//! The margin helps only on the server right before the new one. Say A's key is on P, which fails
//! over to Q, and Q to R. Q never had the key. Its quarantine covers A's grant but not the margin,
//! so it may grant the lock to B during R's overlap.

use std::time::Duration;

use crate::core::{Age, Drift, Lease, Moment, Ttl};

/// When the server that now answers for a master took over: after a restart, a promotion or the
/// move of a slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Takeover {
    /// The latest time at which the current server can have taken over.
    pub(in crate::core) at: Moment,
    /// Until this time, a replaced server may still grant locks.
    overlap_ends: Moment,
    /// When the previous server took over, or the clock's origin if that is unknown.
    pub(in crate::core) previous_at: Moment,
    /// Whether a replaced server had an overlap, even if a proof has ended that overlap (S27).
    is_failover: bool,
}

impl Takeover {
    /// The takeover by a server that has this age at `now`. The previous server may go on granting
    /// locks for `overlap`.
    pub(crate) fn new(age: Age, overlap: Duration, now: Moment) -> Self {
        let before = |time: Moment| {
            Moment::from_origin(time.since(Moment::default()).saturating_sub(age.at(now)))
        };
        Self {
            at: before(now),
            overlap_ends: before(now.after(overlap)),
            previous_at: Moment::default(),
            is_failover: !overlap.is_zero(),
        }
    }

    /// Whether this takeover is a failover (a takeover with an overlap) that happened after `time`.
    /// If so, a round that began at `time` may have been answered by the old primary, so the extra
    /// TTL (the *margin*) that the round gave the key won't count in the next failover.
    pub(crate) fn is_failover_after(self, time: Moment) -> bool {
        time < self.at && self.is_failover
    }

    /// A copy whose overlap ends at `by` at the latest, for when the previous server is known to
    /// have stopped granting locks by then (S27).
    pub(in crate::core) fn with_overlap_ended(self, by: Moment) -> Self {
        let overlap_ends = self.overlap_ends.min(by);
        Self {
            overlap_ends,
            ..self
        }
    }

    /// Merges this takeover with the next takeover. The result keeps whichever overlap ends later.
    #[must_use]
    pub(crate) fn followed_by(self, next: Self) -> Self {
        Self {
            at: self.at.max(next.at),
            overlap_ends: self.overlap_ends.max(next.overlap_ends),
            previous_at: self.previous_at.max(next.previous_at),
            is_failover: self.is_failover || next.is_failover,
        }
    }
}

/// A master's last grant or extension of one lock that counted as a vote. The default value stands
/// for no grant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Grant {
    /// When the master's yes arrived.
    pub(super) arrived: Moment,
    /// The deadline of the lease that the master agreed to.
    pub(super) ends: Moment,
    /// The earliest time at which the key expires, including its failover margin (S22). It matters
    /// only if it is later than `ends`.
    key_expires: Moment,
    /// Identifies the server that has the key: the one that was the master at this time, or a later
    /// one.
    key_server_at: Moment,
    /// The time of a takeover for which we have already established that our key blocks the old
    /// server until that stops granting locks.
    pub(super) outlasted_takeover: Option<Moment>,
}

impl Grant {
    /// The grant for a master's yes to the original request. A new server grants nothing during the
    /// *overlap*, the time in which the previous server may still grant locks. So a yes that
    /// arrived in that time is attributed to the previous server.
    ///
    /// With a [limited pause](crate::core::Quarantine::with_max_pause) the yes may come from the
    /// new server after all. The key is then reclaimed needlessly, once, from a server that votes
    /// anyway. To mistake an old primary's grant for the new server's would be worse: the key would
    /// never reach the new server.
    pub(crate) fn acquired(lease: Lease, arrived: Moment, takeover: Takeover) -> Self {
        let arrived = if arrived <= takeover.overlap_ends {
            arrived.min(takeover.at)
        } else {
            arrived
        };
        Self {
            arrived,
            ends: lease.deadline(),
            key_server_at: arrived.min(takeover.at),
            ..Self::default()
        }
    }

    /// Records a yes that counted as a vote. `lease` is the lease that the vote's round wins if a
    /// quorum agrees.
    pub(crate) fn record(&mut self, lease: Lease, arrived: Moment) {
        self.arrived = self.arrived.max(arrived);
        self.ends = self.ends.max(lease.deadline());
    }

    /// Records which server has the key after a yes to a command sent at `asked`. A margin on
    /// another server no longer counts.
    pub(super) fn record_server(&mut self, takeover: Takeover, asked: Moment) {
        let server = asked.min(takeover.at);
        if server != self.key_server_at {
            self.key_server_at = server;
            self.key_expires = Moment::default();
        }
    }

    /// Records that the master wrote the key with `margin` of extra TTL beyond this lease (S22).
    pub(crate) fn record_margin(&mut self, lease: Lease, margin: Duration, drift: Drift) {
        let drift = Ttl::new(margin).map_or(margin, |margin| drift.of(margin));
        self.key_expires = self
            .key_expires
            .max(lease.deadline().after(margin.saturating_sub(drift)));
    }

    /// Whether the holder may put the key back: a previous server made this grant, and the grant
    /// has not ended. A missing key is then not a loss. If the key is missing from the same server
    /// that granted the lock, the key was deleted, and is never put back.
    pub(crate) fn allows_reclaim(self, takeover: Takeover, now: Moment) -> bool {
        self.arrived <= takeover.at && now < self.ends
    }

    /// Whether it is harmless that a command sent at `asked` found no key: the holder may still put
    /// the key back, or has done so after `asked`.
    pub(crate) fn excuses_missing_key(
        self,
        takeover: Takeover,
        asked: Moment,
        now: Moment,
    ) -> bool {
        self.allows_reclaim(takeover, now) || asked < self.arrived
    }

    /// Whether a yes to an extension counts although the master is in quarantine: the yes must
    /// arrive before this grant ends, and the key on the previous server must last for as long as
    /// that server may grant locks.
    pub(crate) fn counts_in_quarantine(self, takeover: Takeover, arrived: Moment) -> bool {
        let blocks_until = if takeover.previous_at <= self.key_server_at {
            self.ends.max(self.key_expires)
        } else {
            self.ends
        };
        let outlasts = takeover.overlap_ends < blocks_until;
        arrived < self.ends && (outlasts || self.outlasted_takeover == Some(takeover.at))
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
    fn p1_a_switchover_is_a_failover_whenever_it_was_proved() {
        for proved in [99, 100, 101] {
            let takeover = failover(100, 10).with_overlap_ended(at(proved));
            assert!(takeover.is_failover_after(at(98)), "{proved}");
        }
    }

    #[test]
    fn a_restart_before_or_after_a_failover_does_not_hide_it() {
        let restart = |when| failover(when, 0);
        let is_failover = |first: Takeover, next| first.followed_by(next).is_failover_after(at(98));
        assert!(is_failover(restart(99), failover(100, 10)));
        assert!(is_failover(failover(100, 10), restart(102)));
        assert!(!is_failover(restart(99), restart(102)));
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
