//! Locks that are acquired, extended and released by name, without a guard.
//!
//! The guard of each lock is in a *slot*. A table leads from the name to the slot, and a task on the
//! library's thread empties the slot some time after the lock has expired. That task keeps the guard
//! alive even if the table is dropped.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::sleep;

use crate::core::Moment;
use crate::runtime::mutex::lock;
use crate::{ExtendError, Guard, LockError, Redlock, ReleaseError};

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
/// within one more TTL. After that time, its name is forgotten.
///
/// All clones are one holder, and another `NamedLocks` is another holder. So if a task outlasts its
/// lock, and another task then acquires that name through a clone, **the first task's `release`
/// frees the second task's lock**. A guard has no such risk.
#[derive(Clone)]
pub struct NamedLocks {
    redlock: Redlock,
    table: Arc<Table>,
}

type Table = Mutex<HashMap<Box<[u8]>, Entry>>;

struct Entry {
    slot: Arc<Slot>,
    /// The task that runs [`forget_later`].
    forgetting: AbortHandle,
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
        let task = forget_later(name.into(), slot.clone(), Arc::downgrade(&self.table));
        // The task must not look for its entry before that exists.
        let mut table = lock(&self.table);
        let forgetting = runtime.spawn(task).abort_handle();
        let expired = table.insert(name.into(), Entry { slot, forgetting });
        // No guard may be dropped under the mutex (S28).
        drop(table);
        drop(expired);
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
        let table = || lock(&self.table);
        let slot = table().get(name.as_ref()).map(|entry| entry.slot.clone());
        let slot = slot.unwrap_or_default();
        let Some(held) = &mut *slot.lock().await else {
            let (elapsed, report) = Default::default();
            return Err(ExtendError::Lost { elapsed, report });
        };
        let remaining = held.guard.extend(ttl).await?;
        held.forget_at = held.forget_at.max(time_to_forget(&held.guard, ttl));
        Ok(remaining)
    }

    /// Releases the lock, and returns whether this holder had it until now. The call never frees
    /// another holder's lock. See [`Guard::release`] for details and panics.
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
        let Some(entry) = lock(&self.table).remove(name.as_ref()) else {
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

/// Drops the guard of a lock that is never released, and removes its name from the table.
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
    if let Some(table) = table.upgrade() {
        let mut table = lock(&table);
        // The name may have been acquired again, and then has another slot.
        let is_own = |entry: &Entry| Arc::ptr_eq(&entry.slot, &slot);
        if table.get(&name).is_some_and(is_own) {
            table.remove(&name);
        }
    }
}
