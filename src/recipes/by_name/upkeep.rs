//! The one task that looks after all locks of a table: it forgets those that have expired, makes
//! the others dormant if there are many, and wakes them when a master needs their keys again (S20).

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::consume_budget;
use tokio::time::timeout;

use super::Shared;
use super::table::{Held, Slot, Storage};
use crate::coordinator::Masters;
use crate::coordinator::watches::Watcher;
use crate::core::MasterSet;
use crate::runtime::mutex::lock;
use crate::runtime::scheduler::new_timer_id;

const INTERVAL: Duration = Duration::from_secs(1);

/// Each pass reads the whole table.
const CROWDED_INTERVAL: Duration = Duration::from_secs(10);

/// For this long after its lock was forgotten, a call by the task of an acquisition is recognised.
const TASK_REMEMBERED: Duration = Duration::from_secs(600);

/// A table with more names is *crowded*, and makes its locks dormant.
const MOST_WATCHED: usize = 1_000;

/// Is notified when a master has reconnected, or may have lost its keys.
#[derive(Default)]
struct MasterChange(Notify);

impl Watcher for MasterChange {
    fn suspect(self: Arc<Self>, _: MasterSet) {
        self.0.notify_one();
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Chore {
    Forget,
    MakeDormant,
    Wake,
}

/// Runs until the table is empty. So the guards stay alive even if their `NamedLocks` is dropped.
pub(super) async fn run(shared: Arc<Shared>, mut masters: Arc<Masters>) {
    let change = Arc::<MasterChange>::default();
    // No lock has the empty key.
    let watch_id = (Arc::default(), new_timer_id());
    let mut interval = INTERVAL;
    loop {
        let has_changed = timeout(interval, change.0.notified()).await.is_ok();
        let is_crowded = lock(&shared.state).table.0.len() > MOST_WATCHED;
        interval = if is_crowded {
            CROWDED_INTERVAL
        } else {
            INTERVAL
        };
        if is_crowded {
            masters = shared.redlock.coordinator.background_masters(&masters);
            masters.watches.insert(watch_id.clone(), change.clone());
        }
        let wanted = match has_changed {
            true => Chore::Wake,
            false if is_crowded => Chore::MakeDormant,
            false => Chore::Forget,
        };
        for (name, slot, chore) in find_chores(&shared, &masters, wanted) {
            do_chore(&shared, &masters, &name, slot, chore);
            consume_budget().await;
        }
        let mut state = lock(&shared.state);
        if state.table.0.is_empty() {
            state.upkeep = None;
            break;
        }
    }
    masters.watches.remove(&watch_id);
}

/// Finds the locks to forget, and those for the `wanted` chore. Also removes the acquisitions that
/// need no longer be remembered.
fn find_chores(
    shared: &Arc<Shared>,
    masters: &Arc<Masters>,
    wanted: Chore,
) -> Vec<(Box<[u8]>, Arc<Slot>, Chore)> {
    let (now, has_callers) = (masters.clock.now(), Arc::strong_count(shared) > 1);
    let names = &mut lock(&shared.state).table.0;
    let mut chores = Vec::new();
    names.retain(|name, all| {
        all.retain_mut(|each| {
            let is_over = each.forget_at <= now;
            let is_wanted = match &each.storage {
                Storage::Slot(_) => wanted == Chore::MakeDormant,
                Storage::Dormant(lock) => wanted == Chore::Wake && lock.needs_repair(masters, now),
            };
            if is_over || is_wanted {
                let chore = if is_over { Chore::Forget } else { wanted };
                chores.extend(each.slot(masters).map(|slot| (name.clone(), slot, chore)));
            }
            if is_over {
                each.storage = Storage::Slot(None);
            }
            !is_over || has_callers && now < each.forget_at.after(TASK_REMEMBERED)
        });
        !all.is_empty()
    });
    names.shrink_to(2 * names.len());
    chores
}

fn do_chore(shared: &Shared, masters: &Arc<Masters>, name: &[u8], slot: Arc<Slot>, chore: Chore) {
    // Otherwise a call is using the lock, and has woken it.
    let Ok(mut held) = slot.try_lock() else {
        return;
    };
    match (chore, &*held) {
        (Chore::Forget, _) => *held = Held::Nothing,
        (Chore::MakeDormant, Held::Guard(guard)) => {
            let Some(dormant) = guard.lease_state().make_dormant() else {
                return;
            };
            *held = Held::Nothing;
            let mut state = lock(&shared.state);
            // Only the table and this function may have the slot, or a call is waiting for it.
            match state.table.find(name, &slot) {
                Some(own) if Arc::strong_count(&slot) == 2 => {
                    own.storage = Storage::Dormant(dormant)
                }
                _ => {
                    drop(state);
                    *held = Held::Dormant(dormant, masters.clone());
                    held.wake(&shared.redlock.coordinator, name);
                }
            }
        }
        (Chore::MakeDormant | Chore::Wake, _) => held.wake(&shared.redlock.coordinator, name),
    }
}
