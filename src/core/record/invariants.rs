//! What is true of a lock's record at all times. Debug builds and the simulation assert it in each
//! transition that could break it.
//!
//! 1. The requested TTL, the key's first TTL and its longest TTL are in ascending order, and no
//!    extension plans a TTL above the longest. Writing the longest TTL therefore never shortens the
//!    key (S10).
//! 2. A lock never becomes active again, and the owner's release is final (S12).
//! 3. Only an active lock wins a lease, is extended, or has its key set (S12).
//! 4. A release covers each master that a `SET` may still reach, and counts a key as missing only
//!    where the master has replied (S5).

use super::{Extension, LockPhase, LockRecord, PendingRelease};

/// Like `debug_assert!`, but silent during a panic. Unwinding releases the lock, which would fail
/// the same assertion again and abort the process, before the simulation has printed its seed.
macro_rules! invariant {
    ($holds:expr, $($message:tt)+) => {
        debug_assert!($holds || std::thread::panicking(), $($message)+)
    };
}

impl LockRecord {
    pub(super) fn assert_ttls_ascend(&self) {
        invariant!(
            self.ttl <= self.first_key_ttl && self.first_key_ttl <= self.longest_key_ttl,
            "S10: the TTLs are out of order: {self:?}"
        );
    }

    /// Asserts that the lock is active, and that its longest TTL covers this extension (invariants
    /// 1 and 3).
    pub(super) fn assert_extension_allowed(&self, extension: &Extension) {
        self.assert_active();
        self.assert_ttls_ascend();
        let longest = self.longest_key_ttl;
        invariant!(
            extension.terms.ttl() <= longest
                && extension.set_life <= longest
                && extension.fixed_life.is_none_or(|ttl| ttl <= longest),
            "S10: {extension:?} exceeds the longest recorded TTL, {longest:?}"
        );
    }

    pub(super) fn assert_phase_may_become(&self, next: LockPhase) {
        let is_allowed = match next {
            LockPhase::Active => false,
            LockPhase::Lost => self.is_active(),
            // A request can still fail after it has won and lost the lock, for example while it
            // waits for further locks.
            LockPhase::Refused(_) => !self.is_released(),
            LockPhase::Released => true,
        };
        invariant!(is_allowed, "S12: {next:?} must not follow {:?}", self.phase);
    }

    pub(super) fn assert_active(&self) {
        invariant!(self.is_active(), "S12: the lock is not active: {self:?}");
    }
}

impl PendingRelease {
    /// Asserts that the release's sets of masters agree with each other (invariant 4).
    pub(super) fn assert_consistent(&self) {
        let [own, background] = self.may_be_set_via;
        invariant!(
            own.union(background).without(self.may_have_key).is_empty(),
            "S5: the release ignores a master that a SET may still reach: {self:?}"
        );
        invariant!(
            self.missing.without(self.replied).is_empty(),
            "S5: a key counts as missing without a reply: {self:?}"
        );
    }
}
