//! Locks that are acquired, renewed and released by name, behind a trait. As with `SET NX EX`, a
//! lock that is never released stays until it expires, also after the process has ended.

use std::collections::HashMap;
use std::future::Future;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Result;
use redquorum::{ExtendError, Guard, Redlock, ReleaseError};

/// Your own trait.
pub trait Locks {
    /// Returns false if the lock is held, also by this process.
    fn acquire(&self, name: &str, ttl: Duration) -> impl Future<Output = Result<bool>> + Send;
    /// Returns false if this process no longer holds the lock. After an error, try again.
    fn renew(&self, name: &str, ttl: Duration) -> impl Future<Output = Result<bool>> + Send;
    /// Does nothing unless this process holds the lock. After an error, the release goes on in the
    /// background.
    fn release(&self, name: &str) -> impl Future<Output = Result<()>> + Send;
}

pub struct NamedLocks {
    redlock: Redlock,
    guards: Mutex<HashMap<String, Arc<Guard>>>,
}

impl NamedLocks {
    /// Use the builder for work that can't be stopped, with the longest of your TTLs.
    pub fn new(redlock: Redlock) -> Self {
        let guards = Mutex::default();
        Self { redlock, guards }
    }

    /// Leaves the locks that are still held to expire. Call it after your last other call and before
    /// `drain`, which would wait for their guards, and fail.
    pub async fn close(&self) -> Result<()> {
        let names: Vec<String> = self.guards().keys().cloned().collect();
        for name in names {
            let Some(guard) = self.take(&name) else {
                continue;
            };
            let left = guard.remaining();
            if left > Duration::from_millis(10) {
                // Nobody resumes the ticket, so the key expires.
                let _ticket = guard.detach(left).await?;
            }
        }
        Ok(())
    }

    /// If a renewal is using the guard, this returns `None`, and the lock is released when that
    /// renewal ends.
    fn take(&self, name: &str) -> Option<Guard> {
        let guard = self.guards().remove(name)?;
        Arc::into_inner(guard)
    }

    fn guards(&self) -> MutexGuard<'_, HashMap<String, Arc<Guard>>> {
        self.guards.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Locks for NamedLocks {
    async fn acquire(&self, name: &str, ttl: Duration) -> Result<bool> {
        let guard = match self.redlock.lock(name).ttl(ttl).try_once().await {
            Ok(guard) => guard,
            Err(error) if error.is_busy() => return Ok(false),
            Err(error) => return Err(error.into()),
        };
        let mut guards = self.guards();
        // Before the map grows, forget the locks that have expired.
        if guards.len() == guards.capacity() {
            guards.retain(|_, guard| guard.is_valid());
        }
        guards.insert(name.to_owned(), Arc::new(guard));
        Ok(true)
    }

    async fn renew(&self, name: &str, ttl: Duration) -> Result<bool> {
        let Some(guard) = self.guards().get(name).cloned() else {
            return Ok(false);
        };
        match guard.extend(ttl).await {
            Ok(_) => Ok(true),
            Err(ExtendError::Lost { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    async fn release(&self, name: &str) -> Result<()> {
        let Some(guard) = self.take(name) else {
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
    /// Dropping the guards would release their locks.
    fn drop(&mut self) {
        mem::forget(mem::take(&mut *self.guards()));
    }
}
