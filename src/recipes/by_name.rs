//! Locks that are acquired, extended and released by name, without a guard.
//!
//! The guard of each lock is in a *slot*. A table leads from the name to its acquisitions that were
//! never released, and each release is matched to one of them. A task on the library's thread empties
//! the slot some time after the lock has expired. That task keeps the guard alive even if the table
//! is dropped.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::task::{self, AbortHandle};
use tokio::time::sleep;

use crate::core::Moment;
use crate::runtime::mutex::lock;
use crate::{ExtendError, Guard, LockError, Redlock, ReleaseError};

/// For this long after a lock has expired, a release of unknown origin counts as its holder's.
const LATE_RELEASE_EXPECTED: Duration = Duration::from_secs(60);

/// For this long after its guard was dropped, a call by the task of an expired lock is recognised.
const TASK_REMEMBERED: Duration = Duration::from_secs(600);

/// The most acquisitions of one name that are remembered.
const MOST_UNRELEASED: usize = 64;

/// Locks that are acquired in one place, and extended or released by name in another. Use this type
/// to [port](crate::guide::migrating) a module that is built on `SET NX EX`. New code is safer with a
/// [`Guard`] or a [section](crate::Request::run).
///
/// ```no_run
/// # use std::time::Duration;
/// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
/// let locks = redquorum::NamedLocks::new(&redlock); // create it once, and share its clones
/// let ttl = Duration::from_secs(30);
///
/// match locks.acquire("import", ttl).await {
///     Err(error) if error.is_busy() => return Ok(()),
///     result => result?,
/// }
/// locks.extend("import", ttl).await?;
/// locks.release("import").await?;
/// # Ok(())
/// # }
/// ```
///
/// As with `SET NX EX`, **a lock lasts for its TTL unless you extend or release it**. Dropping this
/// value or ending the process does not release it, and a [`drain`](Redlock::drain) does not wait
/// for it. A lock that you leave to expire is not logged as lost, unless you extend or release it
/// within one more TTL.
///
/// A task may outlast its lock while another acquires the same name through a clone. A name does not
/// say whose lock is meant, so these rules keep the late call from affecting the new lock:
///
/// - A call from a tokio task that has acquired the name refers to that task's lock. The task is
///   remembered for one TTL and ten minutes after its lock has expired.
/// - Otherwise, or if one task has acquired the name twice, a release refers to the lock that has
///   expired unreleased, if that was less than a minute ago. So after a missing release, **locks of
///   that name can stay for their whole TTL during that minute**. Such an extension refers to the
///   latest lock.
///
/// If several locks in a row expire unreleased, that minute counts from the first. A call that comes
/// later, or a second release of one lock, can affect another task's lock. A guard has no such risk.
#[derive(Clone)]
pub struct NamedLocks {
    redlock: Redlock,
    table: Arc<Table>,
}

/// The acquisitions of each name, oldest first. All but the last have expired.
type Table = Mutex<HashMap<Box<[u8]>, Vec<Acquisition>>>;

struct Acquisition {
    slot: Arc<Slot>,
    /// The task that has called `acquire`.
    task: Option<task::Id>,
    /// Until then, a release of unknown origin may come from this holder.
    expected_until: Moment,
    /// The task that runs [`forget_later`].
    forgetting: AbortHandle,
}

/// The positions of the acquisitions that the current task may mean: its own, or else all.
fn meant_by_caller(all: &[Acquisition]) -> Vec<usize> {
    let caller = task::try_id();
    let has_own = all.iter().any(|each| each.task == caller);
    let is_meant = |position: &usize| !has_own || all[*position].task == caller;
    (0..all.len()).filter(is_meant).collect()
}

/// Removes the acquisition that a release refers to. In doubt, that is one that has expired.
fn take_released(all: &mut Vec<Acquisition>, now: Moment) -> Option<Acquisition> {
    let meant = meant_by_caller(all);
    let latest = *meant.last()?;
    let is_expected = |position: &usize| now < all[*position].expected_until;
    let position = meant.into_iter().find(is_expected).unwrap_or(latest);
    // If the former holder never calls, this was the latest holder's release. Expecting that one
    // for any longer would pass the doubt on from each holder to the next, for ever.
    all[latest].expected_until = all[latest].expected_until.min(all[position].expected_until);
    Some(all.remove(position))
}

/// Empty once the lock is released or forgotten. The mutex makes both wait for an extension that is
/// under way.
type Slot = tokio::sync::Mutex<Option<Held>>;

struct Held {
    guard: Guard,
    /// Until then, an extension or release that comes too late is logged as a loss.
    forget_at: Moment,
}

impl NamedLocks {
    /// Makes a holder that has no locks yet. It uses the connections and settings of `redlock`.
    pub fn new(redlock: &Redlock) -> Self {
        Self {
            redlock: redlock.clone(),
            table: Arc::default(),
        }
    }

    /// Acquires the lock for `ttl`, which has the bounds of [`Request::ttl`](crate::Request::ttl).
    /// Like a request with [`fail_if_busy`](crate::Request::fail_if_busy), the call waits through an
    /// outage, but not for a holder.
    ///
    /// # Errors
    ///
    /// [`LockError::is_busy`] is true if the lock is held, also by this holder. Any other error means
    /// that the masters can't grant the lock, or that the name or the TTL is invalid.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lock is not held, and its keys are released in the background.
    pub async fn acquire(&self, name: impl AsRef<[u8]>, ttl: Duration) -> Result<(), LockError> {
        let name = name.as_ref();
        // With this `max_hold`, a lock may be extended for days or left to expire, without an alert.
        let request = self.redlock.lock(name).ttl(ttl).max_hold(Duration::MAX);
        let mut guard = request.fail_if_busy().await?;
        guard.unblock_shutdown();
        let runtime = guard.lease_state().claim().background_runtime();
        let forget_at = time_to_forget(&guard, ttl);
        let slot = Arc::new(Slot::new(Some(Held { guard, forget_at })));
        let forgetting = forget_later(name.into(), slot.clone(), Arc::downgrade(&self.table));
        // The task must not look for its entry before that exists.
        let mut table = lock(&self.table);
        let all = table.entry(name.into()).or_default();
        all.reserve_exact(1);
        all.push(Acquisition {
            slot,
            task: task::try_id(),
            expected_until: self.now().after(ttl).after(LATE_RELEASE_EXPECTED),
            forgetting: runtime.spawn(forgetting).abort_handle(),
        });
        let oldest = (all.len() > MOST_UNRELEASED).then(|| all.remove(0));
        // No guard may be dropped under the mutex (S28).
        drop(table);
        oldest.inspect(|oldest| oldest.forgetting.abort());
        Ok(())
    }

    /// Extends the lock to `ttl` from now, and returns the time that is then left of its lease. A
    /// `ttl` below the remaining time ends the lease sooner, but unlike with `EXPIRE`, the key keeps
    /// its expiry. See [`Guard::extend`] for details, panics and cancel safety.
    ///
    /// # Errors
    ///
    /// [`ExtendError::Lost`] if this holder does not have the lock, or no longer has it. After
    /// [`ExtendError::Unknown`], the lock is held until its old deadline, so try again before then.
    #[doc(alias("renew", "refresh"))]
    pub async fn extend(
        &self,
        name: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Duration, ExtendError> {
        let name = name.as_ref();
        let latest = |all: &Vec<Acquisition>| Some(all[meant_by_caller(all).pop()?].slot.clone());
        let slot = lock(&self.table).get(name).and_then(latest);
        let slot = slot.unwrap_or_default();
        let Some(held) = &mut *slot.lock().await else {
            let (elapsed, report) = Default::default();
            return Err(ExtendError::Lost { elapsed, report });
        };
        let remaining = held.guard.extend(ttl).await?;
        held.forget_at = held.forget_at.max(time_to_forget(&held.guard, ttl));
        let mut table = lock(&self.table);
        let mut all = table.get_mut(name).into_iter().flatten();
        if let Some(own) = all.find(|each| Arc::ptr_eq(&each.slot, &slot)) {
            own.expected_until = self.now().after(ttl).after(LATE_RELEASE_EXPECTED);
        }
        Ok(remaining)
    }

    /// Releases the lock, and returns whether this holder had it until now. A release that may be that
    /// of a [former holder](Self) frees nothing, and returns `false`. See [`Guard::release`] for details and panics.
    ///
    /// # Errors
    ///
    /// [`ReleaseError::Unconfirmed`] if too few masters have answered. The release then goes on in
    /// the background.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped after its first poll, the lock is released in the background.
    #[doc(alias = "unlock")]
    pub async fn release(&self, name: impl AsRef<[u8]>) -> Result<bool, ReleaseError> {
        let take = |all: &mut _| take_released(all, self.now());
        let Some(entry) = remove(&self.table, name.as_ref(), take) else {
            return Ok(false);
        };
        entry.forgetting.abort();
        let Some(Held { guard, .. }) = entry.slot.lock().await.take() else {
            return Ok(false);
        };
        match guard.release().await {
            Ok(_) => Ok(true),
            Err(ReleaseError::NotHeld { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn now(&self) -> Moment {
        self.redlock.coordinator.clock.now()
    }
}

/// Removes the acquisition that `take` chooses, and the name with its last one.
fn remove(
    table: &Table,
    name: &[u8],
    take: impl FnOnce(&mut Vec<Acquisition>) -> Option<Acquisition>,
) -> Option<Acquisition> {
    let mut table = lock(table);
    let all = table.get_mut(name)?;
    let taken = take(all);
    if all.is_empty() {
        table.remove(name);
    }
    taken
}

impl fmt::Debug for NamedLocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = lock(&self.table).len();
        f.debug_struct("NamedLocks")
            .field("names", &names)
            .finish_non_exhaustive()
    }
}

/// One TTL after the end of a lease that begins now.
fn time_to_forget(guard: &Guard, ttl: Duration) -> Moment {
    now(guard).after(ttl.saturating_mul(2))
}

fn now(guard: &Guard) -> Moment {
    guard.lease_state().masters().clock.now()
}

/// Drops the guard of a lock that is never released, and later removes it from the table.
async fn forget_later(name: Box<[u8]>, slot: Arc<Slot>, table: Weak<Table>) {
    let time_left = |held: &Held| held.forget_at.since(now(&held.guard));
    loop {
        let mut held = slot.lock().await;
        let left = held.as_ref().map_or(Duration::ZERO, time_left);
        if left.is_zero() {
            *held = None;
            break;
        }
        drop(held);
        sleep(left).await;
    }
    if table.strong_count() > 0 {
        sleep(TASK_REMEMBERED).await;
    }
    if let Some(table) = table.upgrade() {
        let is_own = |each: &mut Acquisition| Arc::ptr_eq(&each.slot, &slot);
        remove(&table, &name, |all| all.extract_if(.., is_own).next());
    }
}
