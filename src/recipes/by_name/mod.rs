//! Locks that are acquired, extended and released by name, without a guard.
//!
//! A [table] leads from each name to its acquisitions, and each call is matched to one of them. One
//! task on the library's thread does the [upkeep] of the locks that are never released.

mod table;
mod upkeep;

use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, mem};

use tokio::task::AbortHandle;

use self::table::{Acquisition, Held, Slot, Table};
use crate::coordinator::Masters;
use crate::core::Moment;
use crate::runtime::mutex::lock;
use crate::runtime::per_process::PerProcess;
use crate::{ExtendError, LockError, Redlock, ReleaseError};

/// Locks that are acquired in one place, and extended or released by name in another. Use this type
/// to [port](crate::guide::migrating) a module that is built on `SET NX EX`. New code is safer with a
/// [`Guard`](crate::Guard) or a [section](crate::Request::run).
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
///
/// # Memory
///
/// A held lock takes about 3 kB. With over 1 000 names, a lock that has not been extended and has a
/// TTL of over 10 s shrinks to about 250 bytes if its name is short, within about 10 s. The metrics then no longer count
/// it as held, and only the next call notices if its key was deleted. A lock does not shrink if the client has
/// set [`survive_failover`](crate::Builder::survive_failover).
#[derive(Clone)]
pub struct NamedLocks(Arc<Shared>);

struct Shared {
    redlock: Redlock,
    /// A forked child starts with no locks, because the parent holds them (S17).
    state: PerProcess<Mutex<State>>,
}

#[derive(Default)]
struct State {
    table: Table,
    /// Is set while the table has any name.
    upkeep: Option<Upkeep>,
}

struct Upkeep {
    task: AbortHandle,
    /// The connections of the first request.
    masters: Arc<Masters>,
}

impl NamedLocks {
    /// Makes a holder that has no locks yet. It uses the connections and settings of `redlock`.
    pub fn new(redlock: &Redlock) -> Self {
        Self(Arc::new(Shared {
            redlock: redlock.clone(),
            state: PerProcess::new(),
        }))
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
        let request = self.0.redlock.lock(name).ttl(ttl).max_hold(Duration::MAX);
        let mut guard = request.fail_if_busy().await?;
        guard.unblock_shutdown();
        let lease = guard.lease_state().clone();
        let acquisition = Acquisition::new(guard, ttl, self.now());
        let mut state = lock(&self.0.state);
        let oldest = state.table.insert(name, acquisition);
        // The task also ends with its runtime, which with in-memory masters is the caller's.
        if state
            .upkeep
            .as_ref()
            .is_none_or(|upkeep| upkeep.task.is_finished())
        {
            let masters = lease.masters().clone();
            let upkeep = upkeep::run(self.0.clone(), masters.clone());
            let task = lease
                .claim()
                .background_runtime()
                .spawn(upkeep)
                .abort_handle();
            state.upkeep = Some(Upkeep { task, masters });
        }
        // No guard may be dropped under the mutex (S28).
        drop(state);
        drop(oldest);
        Ok(())
    }

    /// Extends the lock to `ttl` from now, and returns the time that is then left of its lease. A
    /// `ttl` below the remaining time ends the lease sooner, but unlike with `EXPIRE`, the key keeps
    /// its expiry. See [`Guard::extend`](crate::Guard::extend) for details, panics and cancel safety.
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
        let slot = self.find_slot(name, |table, masters| table.latest(name)?.slot(masters));
        let Held::Guard(guard) = &*slot.lock().await else {
            let (elapsed, report) = Default::default();
            return Err(ExtendError::Lost { elapsed, report });
        };
        let remaining = guard.extend(ttl).await?;
        if let Some(own) = lock(&self.0.state).table.find(name, &slot) {
            own.record_lease(ttl, self.now());
        }
        Ok(remaining)
    }

    /// Releases the lock, and returns whether this holder had it until now. A release that may be that
    /// of a [former holder](Self) frees nothing, and returns `false`. See [`Guard::release`](crate::Guard::release) for details and panics.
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
        let (name, now) = (name.as_ref(), self.now());
        let slot = self.find_slot(name, |table, masters| {
            table.take_released(name, now)?.slot(masters)
        });
        let Held::Guard(guard) = mem::take(&mut *slot.lock().await) else {
            return Ok(false);
        };
        match guard.release().await {
            Ok(_) => Ok(true),
            Err(ReleaseError::NotHeld { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The slot that `find` takes from the table, or else an empty one. Wakes a dormant lock.
    fn find_slot(
        &self,
        name: &[u8],
        find: impl FnOnce(&mut Table, &Arc<Masters>) -> Option<Arc<Slot>>,
    ) -> Arc<Slot> {
        let mut state = lock(&self.0.state);
        let State { table, upkeep } = &mut *state;
        let slot = upkeep
            .as_ref()
            .and_then(|upkeep| find(table, &upkeep.masters));
        drop(state);
        let slot = slot.unwrap_or_default();
        if let Ok(mut held) = slot.try_lock() {
            held.wake(&self.0.redlock.coordinator, name);
        }
        slot
    }

    fn now(&self) -> Moment {
        self.0.redlock.coordinator.clock.now()
    }
}

impl fmt::Debug for NamedLocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = lock(&self.0.state);
        let (names, dormant) = (state.table.0.len(), state.table.count_dormant());
        drop(state);
        f.debug_struct("NamedLocks")
            .field("names", &names)
            .field("dormant", &dormant)
            .finish_non_exhaustive()
    }
}
