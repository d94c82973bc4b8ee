//! The held locks to notify when a master may have lost their key.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tokio::sync::Semaphore;

use crate::core::MasterSet;
use crate::runtime::mutex::lock;

/// How many rounds the monitors may have in flight; see `lease/monitor/slot.rs`.
const MOST_MONITOR_ROUNDS: usize = 2_048;

/// A held lock that receives the invalidations of `CLIENT TRACKING`.
pub(crate) trait Watcher: Send + Sync {
    /// Tells the lock that these masters may have lost its key.
    fn suspect(self: Arc<Self>, masters: MasterSet);
}

/// All locks that are watched over the connections of one runtime.
pub(crate) struct Watches {
    watchers: Mutex<BTreeMap<WatchId, Arc<dyn Watcher>>>,
    pub(crate) slots: Semaphore,
}

/// A key, and a unique id of its watcher. One key can have several watchers: read locks, or a lost
/// lock and the next holder.
type WatchId = (Arc<[u8]>, u64);

impl Default for Watches {
    fn default() -> Self {
        Self {
            watchers: Mutex::default(),
            slots: Semaphore::new(MOST_MONITOR_ROUNDS),
        }
    }
}

impl Watches {
    /// Adds a watcher, and returns how many locks are watched now.
    pub(crate) fn insert(&self, id: WatchId, watcher: Arc<dyn Watcher>) -> usize {
        let mut watchers = lock(&self.watchers);
        watchers.insert(id, watcher);
        watchers.len()
    }

    pub(crate) fn remove(&self, id: &WatchId) {
        let removed = lock(&self.watchers).remove(id);
        drop(removed);
    }

    /// Notifies the key's watchers that it may have changed on this master.
    pub(crate) fn on_changed(&self, master: usize, key: &[u8]) {
        let key: Arc<[u8]> = key.into();
        self.notify(master, (key.clone(), 0)..=(key, u64::MAX));
    }

    /// Notifies all watchers, because invalidations from this master may have been missed.
    pub(crate) fn on_all_changed(&self, master: usize) {
        self.notify(master, ..);
    }

    /// Watchers are called outside of the mutex, because they may remove themselves.
    fn notify(&self, master: usize, ids: impl std::ops::RangeBounds<WatchId>) {
        let watchers = Vec::from_iter(
            lock(&self.watchers)
                .range(ids)
                .map(|(_, each)| each.clone()),
        );
        for watcher in watchers {
            watcher.suspect(MasterSet::only(master));
        }
    }
}
