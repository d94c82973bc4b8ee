//! The permits that tasks of this process are trying to acquire, so that each task tries another.
//! This is only a hint (S19): it decides which permit a request tries, and never who holds one.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use super::Masters;
use crate::runtime::mutex::lock;

#[derive(Default)]
pub(crate) struct TriedPermits {
    keys: Mutex<BTreeSet<Arc<[u8]>>>,
}

/// A permit that other tasks avoid until this is dropped.
pub(crate) struct TriedPermit<'a> {
    masters: &'a Masters,
    key: Arc<[u8]>,
}

impl<'a> TriedPermit<'a> {
    /// Returns `None` if another task holds or tries the permit with this key.
    pub(crate) fn enter(masters: &'a Masters, key: Arc<[u8]>) -> Option<Self> {
        // The holder of a permit is in the permit's own local queue.
        if masters.local_queues.has_queue(&key) {
            return None;
        }
        let is_new = lock(&masters.tried_permits.keys).insert(key.clone());
        is_new.then(|| Self { masters, key })
    }
}

impl Drop for TriedPermit<'_> {
    fn drop(&mut self) {
        // After a fork, a thread of the parent may have had the set locked.
        if !self.masters.is_forked() {
            lock(&self.masters.tried_permits.keys).remove(&self.key);
        }
    }
}
