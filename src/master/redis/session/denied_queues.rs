//! Remembers which locks' wait queues the ACL has refused on one connection. The handshake can't
//! check the queues in advance, because the names of the locks are not known then.
//!
//! A forbidden command rules out all queues. A forbidden key rules out only the queue of that lock.
//! A refused release is sent again without the queue. If refusals were not remembered, the next
//! request for the lock could overtake each such release (S7).

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::core::fnv1a;
use crate::runtime::recent::RecentCache;

/// A denied queue is tried again after this time, in case the ACL was corrected.
const RETRY_AFTER: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct DeniedQueues {
    all: AtomicBool,
    /// The locks whose queue was denied. Unset until the first denial, so that the usual case needs
    /// neither a hash nor a mutex.
    locks: OnceLock<RecentCache<()>>,
}

impl DeniedQueues {
    pub(super) fn deny_all(&self) {
        self.all.store(true, Ordering::Relaxed);
    }

    pub(super) fn deny(&self, lock: &[u8]) {
        self.locks
            .get_or_init(RecentCache::default)
            .insert(fnv1a(lock), ());
    }

    pub(super) fn are_all_denied(&self) -> bool {
        self.all.load(Ordering::Relaxed)
    }

    pub(super) fn is_denied(&self, lock: &[u8]) -> bool {
        let is_among = |locks: &RecentCache<()>| locks.get(fnv1a(lock), RETRY_AFTER).is_some();
        self.are_all_denied() || self.locks.get().is_some_and(is_among)
    }
}
