//! Bounds on the commands that waiting requests send.
//!
//! Without them, 50 000 waiters that wake together would time out behind one another's commands, and
//! all retry.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};

use crate::settings::timing::{POLL_INTERVAL, SHORT_TIMEOUT};

/// The number of slots. A master answers this many commands within a few milliseconds.
const MOST_IN_FLIGHT: usize = 128;

pub(crate) struct Throttle {
    slots: Semaphore,
    slots_granted: AtomicUsize,
}

impl Default for Throttle {
    fn default() -> Self {
        Self::new(MOST_IN_FLIGHT)
    }
}

impl Throttle {
    fn new(slots: usize) -> Self {
        Self {
            slots: Semaphore::new(slots),
            slots_granted: AtomicUsize::new(0),
        }
    }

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

/// Spaces the retries of `fail_if_busy` requests in an outage. One retry shows all of them whether
/// the outage is over.
pub(crate) struct OutageRetries {
    turns: Throttle,
    outage_ended: Notify,
}

impl Default for OutageRetries {
    fn default() -> Self {
        Self {
            turns: Throttle::new(1),
            outage_ended: Notify::new(),
        }
    }
}

impl OutageRetries {
    /// Waits until each earlier request has had its turn, or the outage has ended.
    pub(crate) async fn until_turn(&self) {
        let turn = async {
            let _turn = self.turns.acquire_slot().await;
            sleep(SHORT_TIMEOUT).await;
        };
        tokio::select! {
            biased;
            () = self.outage_ended.notified() => {}
            () = turn => {}
        }
    }

    pub(crate) fn wake_all(&self) {
        self.outage_ended.notify_waiters();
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
