//! Locks that are acquired, renewed and released by name, behind a trait.
//!
//! Between two calls a lock is a ticket: like the key of `SET NX EX`, it stays until it expires,
//! whatever becomes of this process. A map of guards would free its locks when it is dropped, and a
//! caller that never releases would make `drain` fail.

use std::collections::HashMap;
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use redquorum::{Guard, LockError, Redlock, Ticket};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

/// Your own trait.
pub trait Locks {
    /// Returns false if the lock is held, also by this process.
    fn acquire(&self, name: &str, ttl: Duration) -> impl Future<Output = Result<bool>> + Send;
    /// Returns false if this process no longer holds the lock. After an error, try again.
    fn renew(&self, name: &str, ttl: Duration) -> impl Future<Output = Result<bool>> + Send;
    /// Does nothing unless this process holds the lock. Call it before `drain`, not after.
    fn release(&self, name: &str) -> impl Future<Output = Result<()>> + Send;
}

pub struct TicketLocks {
    redlock: Redlock,
    /// Each name has its own mutex, because a ticket can be resumed only once.
    slots: Mutex<HashMap<String, Arc<tokio::sync::Mutex<Option<Held>>>>>,
}

struct Held {
    ticket: Ticket,
    expires: Instant,
}

impl TicketLocks {
    /// Leave the TTL of `redlock` at its default. A long one would block renewals for as long after
    /// the server starts.
    pub fn new(redlock: Redlock) -> Self {
        let slots = Mutex::default();
        Self { redlock, slots }
    }

    async fn slot(&self, name: &str) -> OwnedMutexGuard<Option<Held>> {
        let slot = {
            let mut slots = self.slots.lock().expect("no panic under this mutex");
            // Before the map grows, forget the locks that were released or have expired.
            if slots.len() == slots.capacity() {
                let is_live = |held: &Held| held.expires > Instant::now();
                slots.retain(|_, slot| match Arc::get_mut(slot) {
                    Some(unused) => unused.get_mut().as_ref().is_some_and(is_live),
                    None => true,
                });
            }
            slots.entry(name.to_owned()).or_default().clone()
        };
        slot.lock_owned().await
    }
}

impl Locks for TicketLocks {
    async fn acquire(&self, name: &str, ttl: Duration) -> Result<bool> {
        let guard = match self.redlock.lock(name).try_once().await {
            Ok(guard) => guard,
            Err(error) if error.is_busy() => return Ok(false),
            Err(error) => return Err(error.into()),
        };
        let held = detach(guard, ttl).await?;
        *self.slot(name).await = Some(held);
        Ok(true)
    }

    async fn renew(&self, name: &str, ttl: Duration) -> Result<bool> {
        let mut slot = self.slot(name).await;
        let redlock = self.redlock.clone();
        // In a task, because a caller's timeout between the two steps would release the lock.
        let renewing = tokio::spawn(async move {
            if let Some(guard) = resume(&redlock, &mut slot).await? {
                *slot = Some(detach(guard, ttl).await?);
            }
            Ok(slot.is_some())
        });
        renewing.await?
    }

    async fn release(&self, name: &str) -> Result<()> {
        let mut slot = self.slot(name).await;
        if let Some(guard) = resume(&self.redlock, &mut slot).await? {
            guard.release().await?;
        }
        Ok(())
    }
}

async fn detach(guard: Guard, ttl: Duration) -> Result<Held> {
    let ticket = guard.detach(ttl).await?;
    let expires = Instant::now() + ttl;
    Ok(Held { ticket, expires })
}

/// Takes the lock out of its slot. After an error the ticket stays there, and is still good.
async fn resume(redlock: &Redlock, slot: &mut Option<Held>) -> Result<Option<Guard>> {
    let Some(held) = slot else { return Ok(None) };
    let guard = match redlock.resume(&held.ticket).await {
        Ok(guard) => Some(guard),
        Err(LockError::TicketGone { .. }) => None,
        Err(error) => return Err(error.into()),
    };
    *slot = None;
    Ok(guard)
}
