//! The `once` requests that wait for a lock, and leave if their marker is committed meanwhile. The
//! first request for each lock polls on behalf of the others. That is only a shortcut: each request
//! also reads its marker when it gets the lock, or gives up.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use super::Masters;
use super::throttle::Throttle;
use crate::runtime::mutex::lock;

/// The limits of one poll. Requests beyond them are covered when earlier requests have left.
const MOST_MARKERS_PER_POLL: usize = 32;
const MOST_REQUESTS_PER_POLL: usize = 1_024;

/// The key of a lock, and a position among its waiters.
type Position = (Arc<[u8]>, u64);

#[derive(Default)]
pub(crate) struct MarkerWaiters {
    entries: Mutex<BTreeMap<Position, Arc<WaitingRequest>>>,
    pub(crate) read_throttle: Throttle,
}

pub(crate) struct WaitingRequest {
    /// Returns the key of the request's marker, which changes when a period is over.
    marker: Box<dyn Fn() -> Arc<[u8]> + Send + Sync>,
    /// Notified when a poll finds the marker committed.
    pub(crate) committed: Notify,
    became_first: Notify,
}

/// A request's entry, which is removed when this is dropped.
pub(crate) struct MarkerWaiter<'a> {
    masters: &'a Masters,
    position: Position,
    pub(crate) request: Arc<WaitingRequest>,
}

fn positions(lock: &Arc<[u8]>) -> RangeInclusive<Position> {
    (lock.clone(), 0)..=(lock.clone(), u64::MAX)
}

impl<'a> MarkerWaiter<'a> {
    pub(crate) fn enter(
        masters: &'a Masters,
        key: Arc<[u8]>,
        marker: impl Fn() -> Arc<[u8]> + Send + Sync + 'static,
    ) -> Self {
        let request = Arc::new(WaitingRequest {
            marker: Box::new(marker),
            committed: Notify::new(),
            became_first: Notify::new(),
        });
        let mut entries = lock(&masters.marker_waiters.entries);
        let last = entries.range(positions(&key)).next_back();
        if last.is_none() {
            request.became_first.notify_one();
        }
        let position = (key, last.map_or(0, |((_, last), _)| last + 1));
        entries.insert(position.clone(), request.clone());
        Self {
            masters,
            position,
            request,
        }
    }

    /// Waits until it is this request's job to poll.
    pub(crate) async fn until_first(&self) {
        self.request.became_first.notified().await;
    }

    /// The requests that the next poll is for, each with the key of its marker.
    pub(crate) fn next_poll_batch(&self) -> Vec<(Arc<[u8]>, Arc<WaitingRequest>)> {
        let entries = lock(&self.masters.marker_waiters.entries);
        let mut markers = BTreeSet::new();
        let first = entries.range(positions(&self.position.0));
        let first = first.map(|(_, request)| ((request.marker)(), request.clone()));
        let fits = |(marker, _): &(Arc<[u8]>, _)| {
            markers.insert(marker.clone());
            markers.len() <= MOST_MARKERS_PER_POLL
        };
        first
            .take(MOST_REQUESTS_PER_POLL)
            .take_while(fits)
            .collect()
    }
}

impl Drop for MarkerWaiter<'_> {
    fn drop(&mut self) {
        // After a fork, a thread of the parent may have had the entries locked.
        if self.masters.is_forked() {
            return;
        }
        let mut entries = lock(&self.masters.marker_waiters.entries);
        entries.remove(&self.position);
        if let Some((_, first)) = entries.range(positions(&self.position.0)).next() {
            first.became_first.notify_one();
        }
    }
}
