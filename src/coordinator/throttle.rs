//! A bound on the commands that waiters have in flight.
//!
//! Without it, 50 000 waiters that wake together would time out behind one another's commands, and
//! all retry.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use crate::settings::timing::POLL_INTERVAL;

/// The number of slots. A master answers this many commands within a few milliseconds.
const MOST_IN_FLIGHT: usize = 128;

pub(crate) struct Throttle {
    slots: Semaphore,
    slots_granted: AtomicUsize,
}

impl Default for Throttle {
    fn default() -> Self {
        Self {
            slots: Semaphore::new(MOST_IN_FLIGHT),
            slots_granted: AtomicUsize::new(0),
        }
    }
}

impl Throttle {
    /// Waits for a slot, in order of arrival. If nobody gets one for a whole poll interval, the
    /// slots belong to futures that are not being polled, and the caller goes on without one.
    pub(crate) async fn acquire_slot(&self) -> Option<SemaphorePermit<'_>> {
        let mut slot = pin!(self.slots.acquire());
        loop {
            let before = self.slots_granted.load(Ordering::Relaxed);
            if let Ok(slot) = timeout(POLL_INTERVAL, &mut slot).await {
                self.slots_granted.fetch_add(1, Ordering::Relaxed);
                return slot.ok();
            }
            if self.slots_granted.load(Ordering::Relaxed) == before {
                return None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn s19_slots_that_are_never_returned_delay_others_by_one_poll() {
        let throttle = Throttle::default();
        let mut stuck = Vec::new();
        for _ in 0..MOST_IN_FLIGHT {
            stuck.push(throttle.acquire_slot().await.unwrap());
        }
        let began = Instant::now();
        assert!(throttle.acquire_slot().await.is_none());
        assert_eq!(began.elapsed(), POLL_INTERVAL);
    }
}
