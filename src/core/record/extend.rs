//! Extensions (S9, S10): what is sent to each master, and what the replies do to its grant.

use std::mem;
use std::time::Duration;

use super::{ExtendReply, ExtendStep, LockRecord, MastersView, Via};
use crate::core::{ExtendRound, Lease, MasterSet, Moment, Quorum, Terms, Ttl, Vote};

/// One round that extends a lock. Several may run at a time, because none shortens a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extension {
    /// The TTL, drift and minimum validity of the new lease.
    pub(crate) terms: Terms,
    /// When the round began.
    pub(crate) asked: Moment,
    /// The lease before this extension.
    pub(crate) old: Lease,
    /// These masters are sent `SET NX` before the extension.
    pub(crate) set_first: MasterSet,
    /// The TTL of that `SET NX`.
    pub(crate) set_life: Ttl,
    /// The TTL to write on a server that can't compare the new TTL with the key's current one.
    /// `None` if that could shorten the key; such a server then refuses the extension.
    pub(crate) fixed_life: Option<Ttl>,
    /// The TTL from which a master's quarantine is computed. It is at least the lock's original
    /// TTL, so that a short extension does not let a restarted master vote early (S13).
    pub(crate) voting_on: Ttl,
    /// The masters that have voted no since the last call of [`LockRecord::drop_denied_grants`].
    pub(crate) voted_no: MasterSet,
}

/// One master's reply to an [`Extension`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExtensionReply {
    /// Whether the key was extended.
    pub(crate) reply: ExtendReply,
    /// When the reply arrived.
    pub(crate) arrived: Moment,
    /// By how much the key outlives its lease on that server (S22).
    pub(crate) margin: Duration,
}

/// The commands that make a key last for a minimum hold above its TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lengthening {
    /// These masters missed the request, and are first sent `SET NX` with the request's TTL.
    pub(crate) set_first: MasterSet,
    /// The new TTL of the key.
    pub(crate) life: Ttl,
}

impl Extension {
    /// The round that counts the votes.
    pub(crate) fn round(&self, quorum: Quorum) -> ExtendRound {
        ExtendRound::new(quorum, self.terms, self.asked, self.old)
    }

    /// Whether the lease that a quorum has confirmed replaces the `present` one. If another
    /// extension has moved the deadline meanwhile, the later deadline stands.
    pub(crate) fn replaces(&self, present: Lease, confirmed: Lease) -> bool {
        present == self.old || present.deadline() <= confirmed.deadline()
    }
}

impl LockRecord {
    /// Begins an extension of the lease `old`. `None` if that has run out, or a release was sent
    /// (S9, S12).
    pub(crate) fn extend(
        &mut self,
        view: &impl MastersView,
        now: Moment,
        terms: Terms,
        old: Lease,
    ) -> Option<Extension> {
        if !self.is_active() || !old.is_valid(now) {
            return None;
        }
        let or_min_hold = |ttl: Ttl| self.min_hold_left(now).map_or(ttl, |hold| hold.max(ttl));
        let set_life = or_min_hold(terms.ttl());
        let fixed_life = or_min_hold(self.ttl);
        // A server that can't compare TTLs overwrites the key's TTL with `fixed_life`. That must
        // outlast both the old and the new lease, and be the same in each extension (S10). The
        // failover margin grows with the requested TTL, so with a margin that TTL must not exceed
        // the lock's first TTL, even under a longer minimum hold.
        let covered = if self.has_margin {
            self.ttl
        } else {
            fixed_life
        };
        let is_covered = Terms::new(covered, view.drift(), Duration::ZERO)
            .is_ok_and(|fixed| fixed.covers(terms.ttl(), old, now));
        self.longest_key_ttl = self.longest_key_ttl.max(set_life);
        let extension = Extension {
            terms,
            asked: now,
            old,
            set_first: self.without_grant(view, now),
            set_life,
            fixed_life: is_covered.then_some(fixed_life),
            voting_on: terms.ttl().max(self.ttl),
            voted_no: MasterSet::EMPTY,
        };
        self.assert_extension_allowed(&extension);
        Some(extension)
    }

    /// Plans the commands that make the key last for a minimum hold. `None` if the hold is already
    /// over, or the key's first TTL covers it.
    pub(crate) fn lengthen(&mut self, now: Moment, min_hold: Duration) -> Option<Lengthening> {
        let is_covered = Ttl::new(min_hold).is_ok_and(|hold| hold <= self.first_key_ttl);
        if is_covered && self.min_hold_from == self.requested_at {
            return None;
        }
        let left = Ttl::new(min_hold.saturating_sub(now.since(self.min_hold_from))).ok()?;
        self.longest_key_ttl = self.longest_key_ttl.max(left);
        self.assert_ttls_ascend();
        Some(Lengthening {
            set_first: self.masters_where(|_, row| row.missed_request && self.is_active()),
            life: self.longest_key_ttl,
        })
    }

    /// Records that a `SET NX` of an extension or a lengthening went to these masters, so that the
    /// release follows it.
    pub(crate) fn record_sets(&mut self, via: Via, masters: MasterSet) {
        for master in masters.iter() {
            self.assert_active();
            self.rows[master].record_repair(via);
        }
    }

    /// Turns a master's reply to an extension into its vote. A yes is stored as the master's new
    /// grant, and a no is added to `extension.voted_no`.
    pub(crate) fn count(
        &mut self,
        view: &impl MastersView,
        extension: &mut Extension,
        master: usize,
        reply: ExtensionReply,
    ) -> Vote {
        let (mut grant, takeover) = self.grant(view, master);
        let asked = extension.asked;
        let lease = extension.terms.lease(extension.asked);
        let vote = grant.count(reply.reply, takeover, lease, asked, reply.arrived);
        match vote {
            Vote::Yes => {
                grant.record_margin(lease, reply.margin, view.drift());
                self.set_grant(master, grant);
            }
            Vote::No => _ = extension.voted_no.insert(master),
            Vote::Absent => {}
        }
        vote
    }

    /// Call this only after a quorum has confirmed the lock in this extension (S9). Drops the
    /// grants of the masters that voted no, and returns these masters, which are due for repair.
    pub(crate) fn drop_denied_grants(
        &mut self,
        view: &impl MastersView,
        extension: &mut Extension,
    ) -> MasterSet {
        let denied = mem::take(&mut extension.voted_no);
        for master in denied.iter() {
            let (before, _) = self.grant(view, master);
            let mut grant = before;
            grant.forget(extension.asked);
            if grant != before {
                self.set_grant(master, grant);
            }
        }
        denied
    }

    /// The masters that have no valid grant: they never gave one, it has run out or was dropped, or
    /// their server was replaced since.
    pub(crate) fn without_grant(&self, view: &impl MastersView, now: Moment) -> MasterSet {
        self.masters_where(|master, _| {
            let (grant, takeover) = self.grant(view, master);
            grant.step(takeover, now) == ExtendStep::SetAndExtend
        })
    }
}
