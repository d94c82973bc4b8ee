//! Locks that are acquired, renewed and released by name, behind a trait. As with `SET NX EX`, a
//! lock that is never released stays until it expires, also after the process has ended.

use std::collections::HashMap;
use std::future::Future;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use redquorum::{Builder, ExtendError, Guard, Redlock, ReleaseError};
use tokio::time::Instant;

/// Your own trait.
pub trait Locks {
    /// Returns false if the lock is held, also by this process.
    fn acquire(&self, name: &str, ttl: Duration) -> impl Future<Output = Result<bool>> + Send;
    /// Returns false if this process no longer holds the lock. After an error the lock is held until
    /// its old deadline, so try again before then. A TTL that is shorter than what is left ends
    /// the lock then, but unlike with `EXPIRE`, its key can stay until the old deadline.
    fn renew(&self, name: &str, ttl: Duration) -> impl Future<Output = Result<bool>> + Send;
    /// Does nothing unless this process holds the lock. After an error, the release goes on in the
    /// background.
    fn release(&self, name: &str) -> impl Future<Output = Result<()>> + Send;
}

/// A guard, and when to forget it. Until then, a renewal or release that comes too late is logged as
/// a loss. The mutex makes a release wait for a renewal that is under way.
type Slot = Arc<tokio::sync::Mutex<Option<(Guard, Instant)>>>;

pub struct NamedLocks {
    /// Nobody else has this client, so no `drain` waits for a lock that is never released.
    redlock: Redlock,
    slots: Mutex<HashMap<String, Slot>>,
}

impl NamedLocks {
    /// Pass the recipe's builder, which sets `max_pause`.
    pub async fn connect(builder: Builder) -> Result<Self> {
        let redlock = builder.connect().await?;
        let slots = Mutex::default();
        Ok(Self { redlock, slots })
    }

    /// Call this instead of `drain` before the process exits. It lets the releases finish that were
    /// sent, so await your calls of `release` first.
    pub async fn settled(&self) {
        self.redlock.settled().await;
    }

    fn slots(&self) -> MutexGuard<'_, HashMap<String, Slot>> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Locks for NamedLocks {
    async fn acquire(&self, name: &str, ttl: Duration) -> Result<bool> {
        // With this `max_hold`, a lock may be renewed for days or left to expire, without an alert.
        let request = self.redlock.lock(name).ttl(ttl).max_hold(Duration::MAX);
        let guard = match request.fail_if_busy().await {
            Ok(guard) => guard,
            Err(error) if error.is_busy() => return Ok(false),
            Err(error) => return Err(error.into()),
        };
        let mut slots = self.slots();
        // Before the map grows, forget the locks that expired a TTL ago.
        if slots.len() == slots.capacity() {
            slots.retain(|_, slot| match slot.try_lock() {
                Ok(held) => held
                    .as_ref()
                    .is_some_and(|(_, until)| Instant::now() < *until),
                Err(_in_use) => true,
            });
        }
        let held = (guard, Instant::now() + 2 * ttl);
        slots.insert(name.to_owned(), Arc::new(Some(held).into()));
        Ok(true)
    }

    async fn renew(&self, name: &str, ttl: Duration) -> Result<bool> {
        let slot = self.slots().get(name).cloned().unwrap_or_default();
        let Some((guard, until)) = &mut *slot.lock().await else {
            return Ok(false);
        };
        *until = (Instant::now() + 2 * ttl).max(*until);
        match guard.extend(ttl).await {
            Ok(_) => Ok(true),
            Err(ExtendError::Lost { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    async fn release(&self, name: &str) -> Result<()> {
        let slot = self.slots().remove(name).unwrap_or_default();
        let Some((guard, _)) = slot.lock().await.take() else {
            return Ok(());
        };
        match guard.release().await {
            // The library has logged the loss.
            Ok(_) | Err(ReleaseError::NotHeld { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

impl Drop for NamedLocks {
    /// Dropping the guards now would release their locks, so a thread keeps them until the locks
    /// have expired. The client's connections close then. The thread doesn't delay the exit.
    fn drop(&mut self) {
        let slots = mem::take(&mut *self.slots());
        let until = |slot: &Slot| Some(slot.try_lock().ok()?.as_ref()?.1);
        if let Some(last) = slots.values().filter_map(until).max() {
            let left = last.saturating_duration_since(Instant::now());
            thread::spawn(move || {
                thread::sleep(left);
                drop(slots);
            });
        }
    }
}
