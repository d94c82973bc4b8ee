//! Long leases that nobody extends or watches. They outlast the default quarantine of other clients, so they must be reclaimed
//! after a restart (S20), which takes a monitor task.

use std::mem;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::time::sleep;

use super::LeaseState;
use crate::runtime::mutex::lock;
use crate::timing::{DEFAULT_TTL, LONG_LEASE_DELAY};

/// The long leases that were granted lately, and get a monitor if they are still held after the delay.
#[derive(Default)]
pub(super) struct Unmonitored(Mutex<Vec<Weak<LeaseState>>>);

impl LeaseState {
    /// Has the lock reclaimed after restarts if this TTL is longer than the default.
    pub(crate) fn monitor_if_long(self: &Arc<Self>, ttl: Duration) {
        if ttl <= DEFAULT_TTL || !self.masters().settings.restart_quarantine {
            return;
        }
        let watches = &self.masters().watches();
        let mut leases = lock(&watches.unmonitored.0);
        leases.push(Arc::downgrade(self));
        if leases.len() == 1 {
            let watches = watches.clone();
            self.spawn(async move {
                sleep(LONG_LEASE_DELAY).await;
                let leases = mem::take(&mut *lock(&watches.unmonitored.0));
                leases
                    .iter()
                    .filter_map(Weak::upgrade)
                    .for_each(|lease| lease.monitor());
            });
        }
    }
}
