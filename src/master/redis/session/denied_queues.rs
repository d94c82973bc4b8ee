//! The queues that the ACL has refused on one connection, which the handshake can't foresee.
//!
//! A forbidden command rules out all queues. A forbidden key says nothing about other names.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::core::fnv1a;
use crate::runtime::recent::Recent;

/// When a lock's queue is tried again, in case the ACL was corrected.
const RETRY_AFTER: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct DeniedQueues {
    all: AtomicBool,
    /// Unset until the first refusal, so that other connections neither hash keys nor lock.
    locks: OnceLock<Recent<()>>,
}

impl DeniedQueues {
    pub(super) fn add_all(&self) {
        self.all.store(true, Ordering::Relaxed);
    }

    pub(super) fn add(&self, lock: &[u8]) {
        self.locks
            .get_or_init(Recent::default)
            .insert(fnv1a(lock), ());
    }

    pub(super) fn has_all(&self) -> bool {
        self.all.load(Ordering::Relaxed)
    }

    pub(super) fn has(&self, lock: &[u8]) -> bool {
        let is_among = |locks: &Recent<()>| locks.get(fnv1a(lock), RETRY_AFTER).is_some();
        self.has_all() || self.locks.get().is_some_and(is_among)
    }
}
