//! Lets the tasks of this process share one read of a large semaphore's permits.
//!
//! In a rush on a full semaphore, each request that does not wait must see that no permit is free. It
//! joins a search that is under way, if that began after its own refused attempt did. An earlier
//! search could miss a permit that was free for the whole of the request.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::Masters;
use crate::runtime::mutex::lock;

/// A semaphore's key, and its number of permits.
type Name = (Arc<[u8]>, u16);

/// Gets the free permits, if the search ends with a certain result.
type Outcome = watch::Receiver<Option<Arc<[u16]>>>;

#[derive(Default)]
pub(crate) struct PermitSearches {
    begun: AtomicU64,
    /// The latest search of each semaphore, while it is under way.
    latest: Mutex<BTreeMap<Name, (SearchNumber, Outcome)>>,
}

/// Searches are numbered in the order in which they begin.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(crate) struct SearchNumber(u64);

/// The result of a search.
pub(crate) struct FreePermits {
    pub(crate) numbers: Vec<u16>,
    /// False if the search ran out of time. A request with more time may then find more.
    pub(crate) is_certain: bool,
}

impl SearchNumber {
    pub(crate) fn next(masters: &Masters) -> Self {
        Self(masters.permit_searches.begun.load(Ordering::SeqCst))
    }
}

/// Returns the result of another task's search, if its number is at least `earliest`, or else that
/// of `search`, which is given its time limit. Takes at most the short timeout longer than `limit`.
///
/// The other task may no longer be polled, or its search may only be slow. So after the short
/// timeout one task searches again, and the rest wait for either result for twice as long, and so on.
/// If no result comes in time, any permit may be free.
pub(crate) async fn share<F: Future<Output = FreePermits>>(
    masters: &Masters,
    name: Name,
    mut earliest: SearchNumber,
    limit: Duration,
    search: impl FnOnce(Duration) -> F,
) -> Arc<[u16]> {
    let searches = &masters.permit_searches;
    let latest = || lock(&searches.latest).get(&name).cloned();
    let mut patience = limit.min(masters.short_timeout());
    let deadline = Instant::now() + limit + patience;
    let left = || deadline.saturating_duration_since(Instant::now());
    let mut awaited = FuturesUnordered::new();
    while let Some((number, outcome)) = latest().filter(|(number, _)| *number >= earliest) {
        awaited.push(result_of(outcome));
        if let Ok(Some(Some(numbers))) = timeout(patience.min(left()), awaited.next()).await {
            return numbers;
        } else if left().is_zero() {
            return (0..name.1).collect();
        }
        earliest = SearchNumber(number.0 + 1);
        patience = limit.min(2 * patience);
    }
    let number = SearchNumber(searches.begun.fetch_add(1, Ordering::SeqCst));
    let (sender, outcome) = watch::channel(None);
    lock(&searches.latest).insert(name.clone(), (number, outcome));
    let _entry = Entry {
        masters,
        name,
        number,
    };
    let mut earlier_results = awaited.filter_map(ready);
    let found = tokio::select! {
        biased;
        Some(numbers) = earlier_results.next() => return numbers,
        found = search(limit.min(left())) => found,
    };
    let numbers = Arc::from(found.numbers);
    sender.send_replace(found.is_certain.then(|| Arc::clone(&numbers)));
    numbers
}

/// Waits for the end of a search. `None` if it was dropped, or its result is not certain.
async fn result_of(mut outcome: Outcome) -> Option<Arc<[u16]>> {
    outcome.changed().await.ok()?;
    outcome.borrow().clone()
}

/// Removes a search from the map when it ends or is dropped, unless a later one has replaced it.
struct Entry<'a> {
    masters: &'a Masters,
    name: Name,
    number: SearchNumber,
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        // After a fork, a thread of the parent may have had the map locked.
        if self.masters.is_forked() {
            return;
        }
        let mut latest = lock(&self.masters.permit_searches.latest);
        if latest.get(&self.name).map(|(number, _)| *number) == Some(self.number) {
            latest.remove(&self.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::{MemoryMaster, Redlock};

    #[tokio::test(start_paused = true)]
    async fn only_a_certain_search_from_after_the_attempt_is_shared() {
        let builder = Redlock::builder().memory_masters(&[MemoryMaster::new("a")]);
        let guard = builder.build().unwrap().lock("a").await.unwrap();
        let masters = guard.lease_state().masters();
        let search = |earliest, number, is_certain| {
            let finding = async move {
                sleep(Duration::from_millis(10)).await;
                FreePermits {
                    numbers: vec![number],
                    is_certain,
                }
            };
            let name = (Arc::from(*b"gpu"), 64);
            share(masters, name, earliest, Duration::from_secs(1), |_| finding)
        };
        for (is_after, is_certain, expected) in
            [(true, true, 1), (false, true, 2), (true, false, 2)]
        {
            let before = SearchNumber::next(masters);
            let second = async {
                let now = SearchNumber::next(masters);
                search(if is_after { before } else { now }, 2, true).await
            };
            let (_, found) = tokio::join!(biased; search(before, 1, is_certain), second);
            assert_eq!(*found, [expected]);
            assert!(lock(&masters.permit_searches.latest).is_empty());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_search_is_not_repeated_by_every_task() {
        let builder = Redlock::builder().memory_masters(&[MemoryMaster::new("a")]);
        let guard = builder.build().unwrap().lock("a").await.unwrap();
        let masters = guard.lease_state().masters();
        // The search's time, the limit, how many tasks search, and whether the result comes in time.
        for (millis, limit, expected, is_found) in [
            (40, 1_000, 1, true),
            (60, 1_000, 2, true),
            (300, 1_000, 3, true),
            (900, 1_000, 5, true),
            (300, 50, 2, false),
        ] {
            let (earliest, searches) = (SearchNumber::next(masters), AtomicU64::new(0));
            let find = async |limit| {
                searches.fetch_add(1, Ordering::SeqCst);
                let reading = sleep(Duration::from_millis(millis));
                let is_certain = timeout(limit, reading).await.is_ok();
                FreePermits {
                    numbers: Vec::from_iter(0..if is_certain { 1 } else { 64 }),
                    is_certain,
                }
            };
            let limit = Duration::from_millis(limit);
            let search = |_| share(masters, (Arc::from(*b"gpu"), 64), earliest, limit, find);
            for found in futures::future::join_all((0..64).map(search)).await {
                assert_eq!(found.len() == 1, is_found, "{millis} ms");
            }
            assert_eq!(searches.into_inner(), expected, "{millis} ms");
        }
    }
}
