//! The acquisitions of each name that were never released, and which of them a call means.

use std::collections::HashMap;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use tokio::task;

use crate::Guard;
use crate::coordinator::{Coordinator, Masters};
use crate::core::Moment;
use crate::lease::Dormant;

/// For this long after a lock has expired, a release of unknown origin counts as its holder's.
const LATE_RELEASE_EXPECTED: Duration = Duration::from_secs(60);

/// The most acquisitions of one name that are remembered.
const MOST_UNRELEASED: usize = 64;

/// The acquisitions of each name, oldest first. All but the last have expired.
#[derive(Default)]
pub(super) struct Table(pub(super) HashMap<Box<[u8]>, Vec<Acquisition>>);

pub(super) struct Acquisition {
    pub(super) storage: Storage,
    /// The task that has called `acquire`.
    task: Option<task::Id>,
    /// Until then, a release of unknown origin may come from this holder.
    expected_until: Moment,
    /// Until then, an extension or release that comes too late is logged as a loss.
    pub(super) forget_at: Moment,
}

/// Where the lock of an acquisition is. No guard may be made or dropped under the table's mutex (S28),
/// so a dormant lock moves into a slot before it is woken.
pub(super) enum Storage {
    /// `None` once the lock is forgotten.
    Slot(Option<Arc<Slot>>),
    Dormant(Dormant),
}

/// The mutex makes a release wait for an extension that is under way. Whoever locks it first wakes a
/// dormant lock.
pub(super) type Slot = tokio::sync::Mutex<Held>;

#[derive(Default)]
pub(super) enum Held {
    #[default]
    Nothing,
    Guard(Guard),
    Dormant(Dormant, Arc<Masters>),
}

impl Held {
    /// Gives a dormant lock its guard again.
    pub(super) fn wake(&mut self, coordinator: &Arc<Coordinator>, name: &[u8]) {
        *self = match mem::take(self) {
            Self::Dormant(dormant, masters) => {
                let mut guard = Guard::new(dormant.wake(coordinator, &masters, name.into()));
                guard.unblock_shutdown();
                Self::Guard(guard)
            }
            other => other,
        };
    }
}

impl Acquisition {
    /// The current task's acquisition of a lock for `ttl` from `now`.
    pub(super) fn new(guard: Guard, ttl: Duration, now: Moment) -> Self {
        let mut acquisition = Self {
            storage: Storage::Slot(Some(Arc::new(Slot::new(Held::Guard(guard))))),
            task: task::try_id(),
            expected_until: now,
            forget_at: now,
        };
        acquisition.record_lease(ttl, now);
        acquisition
    }

    pub(super) fn record_lease(&mut self, ttl: Duration, now: Moment) {
        self.expected_until = now.after(ttl).after(LATE_RELEASE_EXPECTED);
        self.forget_at = self.forget_at.max(now.after(ttl).after(ttl));
    }

    /// The lock's slot, unless the lock is forgotten. A dormant lock will use these `masters`.
    pub(super) fn slot(&mut self, masters: &Arc<Masters>) -> Option<Arc<Slot>> {
        let slot = match mem::replace(&mut self.storage, Storage::Slot(None)) {
            Storage::Slot(slot) => slot,
            Storage::Dormant(lock) => Some(Slot::new(Held::Dormant(lock, masters.clone())).into()),
        };
        self.storage = Storage::Slot(slot.clone());
        slot
    }

    fn has(&self, slot: &Arc<Slot>) -> bool {
        matches!(&self.storage, Storage::Slot(Some(own)) if Arc::ptr_eq(own, slot))
    }
}

impl Table {
    /// Returns the oldest acquisition of the name, if there are too many now.
    pub(super) fn insert(&mut self, name: &[u8], new: Acquisition) -> Option<Acquisition> {
        let all = self.0.entry(name.into()).or_default();
        all.reserve_exact(1);
        all.push(new);
        (all.len() > MOST_UNRELEASED).then(|| all.remove(0))
    }

    pub(super) fn count_dormant(&self) -> usize {
        let is_dormant = |each: &&Acquisition| matches!(each.storage, Storage::Dormant(_));
        self.0.values().flatten().filter(is_dormant).count()
    }

    pub(super) fn find(&mut self, name: &[u8], slot: &Arc<Slot>) -> Option<&mut Acquisition> {
        self.0.get_mut(name)?.iter_mut().find(|each| each.has(slot))
    }

    /// The acquisition that an extension refers to.
    pub(super) fn latest(&mut self, name: &[u8]) -> Option<&mut Acquisition> {
        let all = self.0.get_mut(name)?;
        let position = meant_by_caller(all).pop()?;
        Some(&mut all[position])
    }

    /// Removes the acquisition that a release refers to. In doubt, that is one that has expired.
    pub(super) fn take_released(&mut self, name: &[u8], now: Moment) -> Option<Acquisition> {
        let all = self.0.get_mut(name)?;
        let meant = meant_by_caller(all);
        let latest = *meant.last()?;
        let is_expected = |position: &usize| now < all[*position].expected_until;
        let position = meant.into_iter().find(is_expected).unwrap_or(latest);
        // If the former holder never calls, this was the latest holder's release. Expecting that one
        // for any longer would pass the doubt on from each holder to the next, for ever.
        all[latest].expected_until = all[latest].expected_until.min(all[position].expected_until);
        let taken = all.remove(position);
        if all.is_empty() {
            self.0.remove(name);
        }
        Some(taken)
    }
}

/// The positions of the acquisitions that the current task may mean: its own, or else all.
fn meant_by_caller(all: &[Acquisition]) -> Vec<usize> {
    let caller = task::try_id();
    let has_own = all.iter().any(|each| each.task == caller);
    let is_meant = |position: &usize| !has_own || all[*position].task == caller;
    (0..all.len()).filter(is_meant).collect()
}
