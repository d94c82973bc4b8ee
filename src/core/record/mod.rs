//! The record of one lock: which masters have its key, and which commands each master is sent next.
//!
//! A [`LockRecord`] has a row for each master. Its methods take the masters' replies, the time and
//! the owner's calls. They return votes, verdicts, and plans of what to send. `round/` and `lease/`
//! carry the plans out. This module is public only for the models, and may change.
//!
//! A *grant* is a master's yes to the request or to an extension. It is *standing* until its lease
//! ends, or another server takes over that master. A *repair* sets the key on a master without a
//! standing grant. The *life* of a key is the TTL that is written to Redis.
//!
//! There is one record for each token. A master's row has its last grant, whether it may have the
//! key, over which connections a `SET` may still be on its way, and whether a repair is due.
//!
//! | the record decides | carried out by |
//! |---|---|
//! | where an extension sets the key first, and what each reply counts for | `round/extend.rs`, `lease/extend.rs` |
//! | when a repair is due, whether missing keys are a loss, and where stale keys may be removed | `lease/monitor/`, `lease/stale.rs` |
//! | on which connections a release is retried, and what its owner learns | `round/release.rs` |
//!
//! `invariants.rs` states what is true of a record at all times, and asserts it in debug builds.
//!
//! # A master that was away
//!
//! While a master is silent or disconnected, each round skips it, unless the verdict needs its vote
//! (`round/mod.rs`). Otherwise:
//!
//! | when the lock is | the master is sent | see |
//! |---|---|---|
//! | held, and the master returns or reports a change | `SET NX` and an extension at once, if it has no standing grant. Otherwise it is asked whether it has the key. Only a monitored lock does this | `monitor.rs` |
//! | extended | the extension. `SET NX` goes first if it has no standing grant: it missed the acquisition, its grant has run out, or its server was replaced (S9). In quarantine its vote counts only by S20 | `extend.rs`, `repair.rs`, `reclaim.rs` |
//! | released | the release. If it may have the key, it is not skipped while it is merely silent, and the release is retried until it confirms, behind any `SET` that may still be on its way (S7) | `release.rs` |
//! | lost | the release, with the same retries. After that it gets nothing but the owner's release (S12) | `release.rs` |

pub(crate) mod extend;
mod invariants;
mod monitor;
mod reclaim;
mod release;
mod repair;
mod row;
mod summary;

use std::time::Duration;

pub(crate) use self::extend::{Extension, ExtensionReply};
pub(crate) use self::monitor::REPAIR_PAUSE;
pub(crate) use self::reclaim::{Grant, Takeover};
pub(crate) use self::release::{PendingRelease, ReleaseOutcome, Retries};
pub(crate) use self::repair::{ExtendReply, ExtendStep};
pub(crate) use self::row::TakeStatus;
pub(crate) use self::summary::Summary;

use self::monitor::RepairBackoff;
use self::row::MasterRow;
use super::{Drift, Lease, MasterSet, Moment, Quarantine, Quorum, Refusal, Ttl};

/// One of the two sets of connections that a lock uses. Commands for a master keep their order only
/// within one set (S7).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Via {
    /// The connections over which the lock was requested. They end with the caller's runtime.
    Own,
    /// The connections of the library's thread.
    Background,
}

/// What a [`LockRecord`] needs from its surroundings: the settings, and the state of each master as
/// one set of connections sees it.
pub(crate) trait MastersView {
    /// The quorum that decides.
    fn quorum(&self) -> Quorum;
    /// The allowance for the drift of clocks.
    fn drift(&self) -> Drift;
    /// The quarantine of new servers.
    fn quarantine(&self) -> Quarantine;
    /// When the master's present server took over. `None` without a quarantine, or if no server is
    /// known.
    fn takeover(&self, master: usize) -> Option<Takeover>;
    /// Whether the master is connected or connecting, and not silent.
    fn is_reachable(&self, master: usize) -> bool;
    /// Whether the master is known to refuse all writes, as when it is out of memory.
    fn refuses_writes(&self, master: usize) -> bool;
    /// Whether the master would be asked for a new lock.
    fn can_vote(&self, master: usize) -> bool;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum LockPhase {
    /// The lock is requested or held. Only in this phase may its key be set or extended.
    Active,
    /// The request has failed for this reason.
    Refused(Refusal),
    /// The lock was lost, and its remaining keys were released.
    Lost,
    /// The owner has released the lock.
    Released,
}

/// The state of one token on all masters, from its request to its release.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LockRecord {
    rows: Box<[MasterRow]>,
    phase: LockPhase,
    requested_at: Moment,
    /// The TTL of the request.
    ttl: Ttl,
    /// The TTL that the request wrote to the key. For a resumed ticket it may exceed `ttl`, to
    /// cover a minimum hold.
    first_key_ttl: Ttl,
    /// The longest TTL that any command wrote to the key, not counting the failover margin.
    longest_key_ttl: Ttl,
    /// Whether the key gets extra TTL beyond the lease, the *margin*, on masters that can fail over
    /// (S22).
    has_margin: bool,
    /// The lease that the request won.
    first_lease: Lease,
    /// When the minimum hold begins: at the request, unless `restart_min_hold` has moved it.
    min_hold_from: Moment,
    /// The end of the minimum hold. A release before it leaves the key in place.
    min_hold_until: Moment,
    repair_backoff: RepairBackoff,
}

impl LockRecord {
    /// The record of a request that was sent to all `masters` at `now`, over its [own](Via::Own)
    /// connections.
    pub(crate) fn new(
        masters: usize,
        now: Moment,
        ttl: Ttl,
        key_life: Ttl,
        has_margin: bool,
    ) -> Self {
        let record = Self {
            rows: vec![MasterRow::default(); masters].into(),
            phase: LockPhase::Active,
            requested_at: now,
            ttl,
            first_key_ttl: key_life,
            longest_key_ttl: key_life,
            has_margin,
            first_lease: Lease::until(Moment::default()),
            min_hold_from: now,
            min_hold_until: Moment::default(),
            repair_backoff: RepairBackoff::default(),
        };
        record.assert_ttls_ascend();
        record
    }

    /// Records one master's reply to the request for the lock, or the lack of a reply. Replies may
    /// arrive long after the verdict (S8).
    pub(crate) fn record_take(&mut self, master: usize, take: TakeStatus) {
        self.rows[master].record_take(take);
    }

    /// Records that a quorum has granted the request, for this lease.
    pub(crate) fn record_win(&mut self, lease: Lease) {
        self.assert_active();
        self.first_lease = lease;
    }

    /// Records that the request has failed.
    pub(crate) fn record_refusal(&mut self, refusal: Refusal) {
        self.set_phase(LockPhase::Refused(refusal));
    }

    /// Why the request has failed. `None` if it has not, or after the owner's release.
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        match self.phase {
            LockPhase::Refused(refusal) => Some(refusal),
            _ => None,
        }
    }

    /// Whether the key may still be set or extended (S12).
    pub(crate) fn is_active(&self) -> bool {
        self.phase == LockPhase::Active
    }

    /// Whether the owner has released the lock.
    pub(crate) fn is_released(&self) -> bool {
        self.phase == LockPhase::Released
    }

    /// Sets the minimum hold: the key stays for this long after the request, even if the owner
    /// releases the lock earlier.
    pub(crate) fn set_min_hold(&mut self, min_hold: Duration) {
        self.min_hold_until = self.min_hold_from.after(min_hold);
    }

    /// Lengthens the minimum hold, so that the key stays until `end` even on a master whose clock
    /// runs fast (S17). Does nothing if `end` has passed.
    pub(crate) fn hold_until(&mut self, end: Moment, drift: Drift, now: Moment) {
        if let Ok(left) = Ttl::new(end.since(now)) {
            self.min_hold_until = self.min_hold_until.max(end.after(drift.of(left)));
        }
    }

    /// Makes later calls of `set_min_hold` count from `now`, instead of from the request.
    pub(crate) fn restart_min_hold(&mut self, now: Moment) {
        self.min_hold_from = now;
    }

    fn set_phase(&mut self, next: LockPhase) {
        self.assert_phase_may_become(next);
        self.phase = next;
    }

    fn min_hold_left(&self, now: Moment) -> Option<Ttl> {
        Ttl::new(self.min_hold_until.since(now)).ok()
    }

    fn masters_where(&self, is_wanted: impl Fn(usize, &MasterRow) -> bool) -> MasterSet {
        MasterSet::of(self.rows.len(), |master| {
            is_wanted(master, &self.rows[master])
        })
    }
}
