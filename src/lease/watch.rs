//! The locks whose holders want to hear of it when masters lose the key.

use std::any::Any;
use std::collections::BTreeMap;
use std::mem;
use std::sync::{Arc, Mutex, OnceLock};

use tokio::sync::Notify;

use super::long::Unmonitored;
use super::upkeep::Slots;
use crate::coordinator::{Masters, Subscriber};
use crate::core::MasterSet;
use crate::runtime::mutex::lock;

/// All locks that are watched.
#[derive(Default)]
pub(crate) struct Watches {
    keys: Mutex<BTreeMap<Arc<[u8]>, Watchers>>,
    /// Those that may be watched soon.
    pub(super) unmonitored: Unmonitored,
    pub(super) slots: Slots,
    /// Starts the task that wakes all monitors after a suspension.
    pub(super) suspension: OnceLock<()>,
}

/// Several locks may have one key for a moment, when it is taken again after a loss.
type Watchers = Vec<Arc<Suspects>>;

/// The masters that may have lost the key of one lock.
#[derive(Default)]
struct Suspects {
    masters: Mutex<MasterSet>,
    news: Notify,
}

/// One lock that is watched, until this is dropped.
pub(crate) struct Watch {
    watches: Arc<Watches>,
    key: Arc<[u8]>,
    suspects: Arc<Suspects>,
}

impl Watches {
    /// Watches a key. These masters have not been asked yet.
    pub(crate) fn begin(self: &Arc<Self>, key: &Arc<[u8]>, suspects: MasterSet) -> Watch {
        let watch = Watch {
            watches: self.clone(),
            key: key.clone(),
            suspects: Arc::default(),
        };
        watch.suspects.add(suspects);
        let mut all = lock(&self.keys);
        all.entry(key.clone())
            .or_default()
            .push(watch.suspects.clone());
        drop(all);
        watch
    }

    /// How many keys are watched.
    pub(super) fn len(&self) -> usize {
        lock(&self.keys).len()
    }

    /// This master says that the key has changed.
    pub(crate) fn changed(&self, master: usize, key: &[u8]) {
        for suspects in lock(&self.keys).get(key).into_iter().flatten() {
            suspects.add(MasterSet::only(master));
        }
    }

    /// What this master said before may be true no more.
    pub(crate) fn all_changed(&self, master: usize) {
        for suspects in lock(&self.keys).values().flatten() {
            suspects.add(MasterSet::only(master));
        }
    }
}

impl Subscriber for Watches {
    fn changed(&self, master: usize, key: &[u8]) {
        self.changed(master, key);
    }

    fn connected(&self, master: usize) {
        self.all_changed(master);
    }
}

impl Masters {
    /// The locks that are watched over these connections.
    pub(super) fn watches(&self) -> Arc<Watches> {
        let watches: Arc<dyn Any + Send + Sync> = self.watches.clone();
        watches
            .downcast()
            .expect("every coordinator is built with watches")
    }
}

impl Suspects {
    fn add(&self, masters: MasterSet) {
        let mut suspects = lock(&self.masters);
        *suspects = suspects.union(masters);
        drop(suspects);
        self.news.notify_one();
    }
}

impl Watch {
    /// Puts back suspects that have yet to be checked.
    pub(super) fn put_back(&self, suspects: MasterSet) {
        if !suspects.is_empty() {
            self.suspects.add(suspects);
        }
    }

    /// Waits until there are suspects.
    pub(crate) async fn suspects(&self) -> MasterSet {
        loop {
            let suspects = mem::take(&mut *lock(&self.suspects.masters));
            if !suspects.is_empty() {
                return suspects;
            }
            self.suspects.news.notified().await;
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut all = lock(&self.watches.keys);
        if let Some(watching) = all.get_mut(&self.key) {
            watching.retain(|other| !Arc::ptr_eq(other, &self.suspects));
            if watching.is_empty() {
                all.remove(&self.key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_change_is_heard_by_all_who_watch_the_key_and_nothing_is_kept_after_them() {
        let watches = Arc::new(Watches::default());
        let key: Arc<[u8]> = b"a".as_slice().into();
        let first = watches.begin(&key, MasterSet::first(3));
        let second = watches.begin(&key, MasterSet::EMPTY);
        assert_eq!(first.suspects().now_or_never(), Some(MasterSet::first(3)));
        assert_eq!(first.suspects().now_or_never(), None);
        watches.changed(1, b"b");
        watches.changed(1, &key);
        for watch in [&first, &second] {
            assert_eq!(watch.suspects().now_or_never(), Some(MasterSet::only(1)));
        }
        drop(first);
        watches.all_changed(2);
        assert_eq!(second.suspects().now_or_never(), Some(MasterSet::only(2)));
        drop(second);
        assert!(lock(&watches.keys).is_empty());
    }
}
