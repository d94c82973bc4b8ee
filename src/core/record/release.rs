//! The release (S5 to S7, P4): where it must be retried, and what its replies mean to the owner.
//!
//! A release goes to all masters, over the caller's connections unless their runtime has ended.
//! Three rules say where that is not enough:
//!
//! 1. A master that may have the key, and has not replied, gets the release again over the
//!    background connections.
//! 2. If a `SET` may be on its way over a caller's connection, the release must be confirmed over
//!    that same connection. Say a repair is held up there, and the connection breaks. A release
//!    over the background connection finds no key, and the repair arrives after it.
//! 3. If the background connections have sent a repair, they get a release of their own, to which
//!    rule 1 applies. So they do if the release keeps a reader's share, which a late extension would
//!    lengthen again.
//!
//! A connection retries a release until the master confirms it, or the `Redlock` is gone
//! (`master/unconfirmed.rs`). A late reply to the first copy saves the retry. If a connection breaks
//! while the verdict needs its master, the round itself sends the release on the next connection.

use super::{LockPhase, LockRecord, MastersView, Via};
use crate::core::{MasterSet, Moment, Quorum, ReleaseVerdict, Ttl};

/// A release that is sent to all masters, and their replies so far. It outlives the [`LockRecord`]
/// that it is made from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PendingRelease {
    /// What is left of the minimum hold, if anything. The release then gives the key this TTL
    /// instead of deleting it.
    pub(crate) keep_for: Option<Ttl>,
    /// The longest TTL that was written to the key, not counting the failover margin.
    pub(crate) key_life: Ttl,
    /// The masters that have the key, or may yet get it.
    pub(crate) may_have_key: MasterSet,
    /// The connections over which this release is sent.
    via: Via,
    /// For each set of connections, indexed by [`Via`]: the masters that a `SET` may reach over it.
    /// They must confirm the release over that same set (rules 2 and 3 above).
    pub(super) may_be_set_via: [MasterSet; 2],
    pub(super) replied: MasterSet,
    /// The masters that replied that they did not have the key.
    pub(super) missing: MasterSet,
    /// The masters whose connection broke while the release was in flight.
    broken: MasterSet,
}

/// The masters on which each set of connections must retry a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Retries {
    /// The masters to retry over the connections of the request. If the caller's runtime ends, the
    /// library's thread kills those connections on the server, and takes the retries over.
    pub(crate) own: MasterSet,
    /// The masters to retry over the connections of the library's thread.
    pub(crate) background: MasterSet,
}

/// The result of a release, as it is reported to the lock's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ReleaseOutcome {
    /// A quorum is free of the token.
    Released,
    /// The lease was over before the release.
    Expired,
    /// The lease was valid, but the replies show that the key was deleted.
    Gone,
    /// Too many replies were lost, or came too late to tell whether the lock was still held.
    Unconfirmed,
}

impl LockRecord {
    /// Records that the owner releases the lock, and returns the release to send over `via`. No
    /// command but another release may follow (S12).
    pub(crate) fn release(&mut self, via: Via, now: Moment) -> PendingRelease {
        self.set_phase(LockPhase::Released);
        self.pending_release(via, now)
    }

    /// Records that the lock is lost, and returns the release of its remaining keys. `None` if the
    /// lock is no longer active.
    pub(crate) fn release_lost(&mut self, via: Via, now: Moment) -> Option<PendingRelease> {
        self.is_active().then(|| {
            self.set_phase(LockPhase::Lost);
            self.pending_release(via, now)
        })
    }

    fn pending_release(&self, via: Via, now: Moment) -> PendingRelease {
        let may_be_set = |via| self.masters_where(|_, row| row.may_be_set_via(via));
        let release = PendingRelease {
            keep_for: self.min_hold_left(now),
            may_have_key: self.masters_where(|_, row| row.may_have_key()),
            via,
            may_be_set_via: [may_be_set(Via::Own), may_be_set(Via::Background)],
            ..PendingRelease::of_value(MasterSet::EMPTY, self.longest_key_ttl)
        };
        release.assert_consistent();
        release
    }

    /// Decides what to tell the owner about a release that was sent at `asked`. `was_valid` says
    /// whether the lease was still valid then.
    pub(crate) fn release_outcome(
        &self,
        view: &impl MastersView,
        (asked, now): (Moment, Moment),
        release: &PendingRelease,
        verdict: ReleaseVerdict,
        was_valid: bool,
    ) -> ReleaseOutcome {
        let quorum = view.quorum();
        match verdict {
            ReleaseVerdict::Released => ReleaseOutcome::Released,
            _ if !was_valid => ReleaseOutcome::Expired,
            ReleaseVerdict::Pending | ReleaseVerdict::Unconfirmed => ReleaseOutcome::Unconfirmed,
            // Masters that restarted lack the key, but their quarantine has kept others out (S20).
            // A minimum hold, however, needs the key.
            ReleaseVerdict::NotHeld
                if release.keep_for.is_none()
                    && !self.is_gone(view, now, asked, release.missing) =>
            {
                if release.has_freed(quorum) {
                    ReleaseOutcome::Released
                } else {
                    ReleaseOutcome::Unconfirmed
                }
            }
            // Ignore masters whose connection broke: the release was sent to them twice, and the
            // first one may have deleted the key.
            ReleaseVerdict::NotHeld => {
                if quorum.is_blocked_by(release.missing.without(release.broken).len()) {
                    ReleaseOutcome::Gone
                } else {
                    ReleaseOutcome::Unconfirmed
                }
            }
        }
    }

    /// Like [`release_outcome`](Self::release_outcome), given when each master's reply `arrived`. If
    /// a master says only after the lease that it lacks the key, the key may have expired while the
    /// release was on its way. So that reply counts as none.
    pub(crate) fn timed_release_outcome(
        &self,
        view: &impl MastersView,
        (asked, arrived): (Moment, impl Fn(usize) -> Option<Moment>),
        release: &PendingRelease,
        verdict: ReleaseVerdict,
        was_valid: bool,
    ) -> ReleaseOutcome {
        let arrived = |master| arrived(master).unwrap_or(asked);
        let late = self.masters_where(|master, _| {
            release.missing.contains(master) && self.may_have_expired(view, arrived(master))
        });
        let in_time = PendingRelease {
            replied: release.replied.without(late),
            missing: release.missing.without(late),
            ..*release
        };
        let last = in_time.missing.iter().map(arrived).fold(asked, Moment::max);
        // Whoever has deleted the key there may have done so on the late masters too.
        let deleted = in_time.missing.without(self.without_grant(view, last));
        let quorum = view.quorum();
        let is_confirmed = quorum.is_met_by(in_time.replied.len()) && deleted.is_empty();
        let rests_on_late_replies = verdict == ReleaseVerdict::NotHeld
            && was_valid
            && !quorum.is_blocked_by(in_time.missing.len());
        let verdict = match rests_on_late_replies {
            true if is_confirmed => ReleaseVerdict::Released,
            true => ReleaseVerdict::Unconfirmed,
            false => verdict,
        };
        self.release_outcome(view, (asked, last), &in_time, verdict, was_valid)
    }

    /// Whether fewer than a quorum of grants last beyond `now`, so that the lock may have expired.
    fn may_have_expired(&self, view: &impl MastersView, now: Moment) -> bool {
        let lasting = self.masters_where(|master, _| now < self.grant(view, master).0.ends);
        !view.quorum().is_met_by(lasting.len())
    }
}

impl PendingRelease {
    /// The release of a value that has no record, such as a ticket. `masters` are those that may
    /// have the value, or may yet get it.
    pub(crate) fn of_value(masters: MasterSet, key_life: Ttl) -> Self {
        Self {
            keep_for: None,
            key_life,
            may_have_key: masters,
            via: Via::Own,
            may_be_set_via: [masters, MasterSet::EMPTY],
            replied: MasterSet::EMPTY,
            missing: MasterSet::EMPTY,
            broken: MasterSet::EMPTY,
        }
    }

    /// Records all masters that have removed the key so far, and all that did not have it.
    pub(crate) fn record_replies(&mut self, removed: MasterSet, missing: MasterSet) {
        self.replied = self.replied.union(removed).union(missing);
        self.missing = self.missing.union(missing);
        self.assert_consistent();
    }

    /// Records that these connections broke. Returns those that did so for the first time: if the
    /// verdict needs such a master, the release is sent again on its next connection.
    pub(crate) fn record_broken(&mut self, masters: MasterSet) -> MasterSet {
        let first = masters.without(self.broken);
        self.broken = self.broken.union(masters);
        first
    }

    /// Whether a quorum is known to be free of the token (P4).
    pub(crate) fn has_freed(&self, quorum: Quorum) -> bool {
        !quorum.is_blocked_by(self.unconfirmed().len())
    }

    /// The masters that may have the key and have not replied.
    pub(crate) fn unconfirmed(&self) -> MasterSet {
        self.may_have_key.without(self.replied)
    }

    /// Where the release must be retried, once the round has stopped waiting for replies (rules 1
    /// and 2 above).
    pub(crate) fn retries(&self) -> Retries {
        let own = self.may_be_set_via[Via::Own as usize];
        Retries {
            own: match self.via {
                Via::Own => own.without(self.replied),
                Via::Background => own,
            },
            background: self.unconfirmed(),
        }
    }

    /// Records that this is the release of a read lock. A share that is kept still has its token, so
    /// an extension on its way acts like a repair (rule 3 above).
    pub(crate) fn record_shared(&mut self) {
        if self.keep_for.is_some() {
            self.may_be_set_via[Via::Background as usize] = self.may_have_key;
        }
    }

    /// A second release, for the background connections, if they have sent a repair (rule 3 above).
    /// Send it only after the wait for this release's replies. Otherwise it could delete the key
    /// first, and the lock would seem to have been lost.
    pub(crate) fn follow_up(&self) -> Option<Self> {
        let repaired = self.may_be_set_via[Via::Background as usize];
        (self.via == Via::Own && !repaired.is_empty()).then(|| Self {
            keep_for: self.keep_for,
            may_have_key: repaired,
            ..Self::of_value(MasterSet::EMPTY, self.key_life)
        })
    }
}

impl Retries {
    /// The masters with any retry.
    pub(crate) fn all(self) -> MasterSet {
        self.own.union(self.background)
    }
}
