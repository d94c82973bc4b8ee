//! Lets one connection ask all others to check whether the master's address has moved.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Counts the requests to check a master's address. All connections to the master share it, because
/// the one that extends locks may never meet a refusal itself.
#[derive(Default)]
pub(crate) struct AddressChecks(AtomicU64);

impl AddressChecks {
    pub(crate) fn request(&self) {
        self.0.fetch_add(1, Relaxed);
    }

    pub(crate) fn requested(&self) -> u64 {
        self.0.load(Relaxed)
    }
}
